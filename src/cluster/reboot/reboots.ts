/**
 * Plans and starts rolling reboots, on request or by their schedule. RollingUpdater then drives the record.
 * - api.ts, ../../ports/reboots.ts: the types
 * - preflight.ts: the plan and its refusals (pure)
 * - strategy.ts, plan-reboot.ts: the steps
 * - last.ts: what the next reboot must know
 * - ../../deploy/reboot.ts: the services' part
 */
import pMap from 'p-map';
import { parseOrNull } from '../../base/parse-as.ts';
import { previousRelease } from '../../base/previous-release.ts';
import { refusedBy } from '../../base/refusal.ts';
import { keys } from '../../base/store-keys.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { Logger } from '../../ports/logger.ts';
import { downtimeKey, type RebootPorts } from '../../ports/reboots.ts';
import type { Store } from '../../ports/store.ts';
import { findNode } from '../../rollout/observation.ts';
import { cronProblem, dueTimes } from '../../services/cron.ts';
import type { Journal } from '../journal/journal.ts';
import { append, readState } from '../notifications/outbox.ts';
import type { Observer, ObserverDeps } from '../observe.ts';
import { healthProblemOf, type Observation } from '../update/observation.ts';
import { defaultOptions } from '../update/options.ts';
import { newRecord, unknownVersion } from '../update/preflight.ts';
import type { UpdateRecord } from '../update/record.ts';
import { describeVoterHold, voterHoldRemedy } from '../voter-hold.ts';
import {
  type RebootPlan,
  type RebootRequest,
  type RebootResult,
  type RebootSchedule,
  rebootScheduleSchema,
} from './api.ts';
import { readLastReboot } from './last.ts';
import { lostParts } from './plan-reboot.ts';
import { isNamed, preflightReboot, type RebootInput, selectHosts } from './preflight.ts';

export interface RebootsDeps extends ObserverDeps {
  reboots: RebootPorts & { store: Store };
  journal: Journal;
  logger: Logger;
  service: string;
  observer: Observer;
  wake(): void;
}

export interface Reboots {
  /** On the leader. Throws ClusterError 'refused', 'usage', 'update-running', 'stale-epoch' or 'unavailable'. */
  serve(request: RebootRequest, by: string): Promise<RebootResult>;
  /** Starts a scheduled reboot that is due. The leader calls it while no update is running. */
  reconcile(): Promise<void>;
}

const schedulePollMs = 30_000;
/** A scheduled reboot that cannot begin within this time is skipped, ms. */
const windowMs = 15 * 60_000;

export const readRebootSchedule = async (store: Pick<Store, 'get'>): Promise<RebootSchedule | null> =>
  parseOrNull((await store.get(keys.reboots.schedule))?.value, rebootScheduleSchema);

const nextTime = (at: string, nowIso: string): string => new Date(dueTimes({ at })(Date.parse(nowIso))).toISOString();

export function createReboots(deps: RebootsDeps): Reboots {
  const { clock } = deps;
  const { store } = deps.reboots;
  let pollAtMs = 0;
  return {
    async serve(request, by) {
      const { does, at, nodes, ifNeeded, bootTimeoutMs } = request;
      if (does === 'unschedule') await store.txn([], [{ remove: keys.reboots.schedule }]);
      const known = await readRebootSchedule(store);
      if (does === 'show' || does === 'unschedule') return { schedule: known };
      const wanted = at === undefined ? null : cronProblem(at);
      if (wanted !== null)
        throw new ClusterError('usage', 'the time of the schedule is invalid', { seen: at ?? '', wanted });
      const input = await gather(deps, request);
      const plan = { ...preflightReboot(input), ...(at && { nextAt: nextTime(at, clock.wallIso()) }) };
      if (does === 'start' && plan.refusals.length > 0) throw refusedBy(plan);
      if (does === 'plan' || plan.order.length === 0) return { plan, schedule: known };
      if (at === undefined) return { plan, record: await start(deps, input, plan, by), schedule: known };
      const accepted = plan.downtime.map(downtimeKey);
      const schedule = { at, nodes, ifNeeded, bootTimeoutMs, accepted, by, nextAt: plan.nextAt ?? '' };
      await store.txn([], [{ put: keys.reboots.schedule, value: JSON.stringify(schedule) }]);
      return { plan, schedule };
    },
    async reconcile() {
      if (clock.nowMs() < pollAtMs) return;
      pollAtMs = clock.nowMs() + schedulePollMs;
      await runSchedule(deps);
    },
  };
}

async function gather(deps: RebootsDeps, request: RebootRequest, accepted?: string[]): Promise<RebootInput> {
  const { journal, reboots } = deps;
  const [observation, running, { leader }, held, cas] = await Promise.all([
    deps.observer.observe({}),
    journal.current(),
    deps.raft.leadership(),
    journal.voterHold(),
    journal.caStep(),
  ]);
  const facts: RebootInput['facts'] = new Map();
  const named = observation.nodes.filter((node) => isNamed(request, node) && node.health !== null);
  await pMap(
    named,
    async (node) => {
      const asked = reboots.ask(node, { does: 'inspect', withNeed: true });
      facts.set(node.nodeId, await asked.catch((thrown) => asClusterError(thrown).message));
    },
    { concurrency: 32 },
  );
  const update = {
    ...{ observation, running, leader, cas, quarantine: null, planHash: null },
    // The downtime of the store has its own refusal.
    options: { ...defaultOptions, only: request.nodes, acceptDowntime: true },
    release: { version: unknownVersion, sizeBytes: 0 },
    voterHold: held && { nodeId: held.nodeId, seen: describeVoterHold(held), next: voterHoldRemedy(held) },
  };
  const ofServices = await reboots.downtime(selectHosts(request, observation, facts).map(({ nodeId }) => nodeId));
  return { request, update, facts, accepted, ...ofServices, missing: await findMissing(deps, observation) };
}

async function findMissing({ reboots }: RebootsDeps, observation: Observation): Promise<RebootInput['missing']> {
  const { updateId = '', missing } = (await readLastReboot(reboots.store)) ?? {};
  const node = missing && findNode(observation, missing.nodeId);
  if (missing === undefined || node === undefined) return null;
  const lost = async (): Promise<string> =>
    (await reboots.ask(node, { does: 'inspect' })).requested
      ? 'it is still shutting down'
      : lostParts(missing.healthy, await reboots.instances(node.nodeId, [])).join(', ');
  const seen = healthProblemOf(node) ?? (await lost());
  return seen === '' ? null : { nodeId: node.nodeId, updateId, seen };
}

async function start(
  deps: RebootsDeps,
  input: RebootInput,
  plan: RebootPlan,
  by: string,
  due?: string,
): Promise<UpdateRecord> {
  const { clock, service, selfNodeId: leader } = deps;
  const { observation, options } = input.update;
  const releaseOf = (nodeId: string) => findNode(observation, nodeId)?.health?.release ?? null;
  const { protocol } = previousRelease;
  const target = { ...unknownVersion, ...releaseOf(leader), protocol: { min: protocol, max: protocol } };
  const order = plan.order.map((host) => ({ ...host, from: releaseOf(host.nodeId), skip: false, left: '' }));
  const { tasks, ...head } = newRecord(
    { order, target, protocol, planHash: plan.planHash },
    { ...options, acceptDowntime: plan.downtime.some(({ kind }) => kind === 'store') },
    {
      service,
      startedAt: clock.wallIso(),
      suffix: clock.randomId(3),
      by,
      kind: 'reboot',
      leader,
      epoch: observation.epoch,
    },
  );
  const accepted = input.accepted ?? plan.downtime.map(downtimeKey);
  const record: UpdateRecord = {
    ...head,
    tasks: tasks.map((task) => ({ ...task, to: task.from?.buildHash ?? task.to, phase: 'staged' })),
    reboot: { bootTimeoutMs: input.request.bootTimeoutMs, accepted, ...(due && { due }) },
  };
  const text = `reboot of ${order.map(({ nodeId }) => nodeId).join(', ')}`;
  const created = await deps.journal.create(record, text);
  deps.logger.info({ updateId: created.id, epoch: created.epoch, by }, text);
  deps.wake();
  return created;
}

async function runSchedule(deps: RebootsDeps): Promise<void> {
  const { clock } = deps;
  const { store } = deps.reboots;
  const stored = await store.get(keys.reboots.schedule);
  const schedule = parseOrNull(stored?.value, rebootScheduleSchema);
  if (stored === null || schedule === null || schedule.nextAt > clock.wallIso()) return;
  const why = await runDue(deps, schedule);
  if (why === null) return;
  const nextAt = nextTime(schedule.at, clock.wallIso());
  const compares = [{ key: keys.reboots.schedule, modRevision: stored.modRevision }];
  const ops = [{ put: keys.reboots.schedule, value: JSON.stringify({ ...schedule, nextAt }) }];
  const text = `the reboot that was due at ${schedule.nextAt} was skipped: ${why}. The next one is due at ${nextAt}`;
  const draft = {
    type: 'reboot.skipped',
    subject: schedule.nextAt,
    text,
    data: { due: schedule.nextAt, nextAt },
  } as const;
  if (why !== '') deps.logger.warn({ notice: draft.type }, text);
  const outbox = why === '' ? null : await readState(store);
  await (outbox
    ? append(store, outbox, outbox.state, [draft], clock.wallIso(), { compares, ops })
    : store.txn(compares, ops));
}

/** Returns '' if it has started or was not needed, why it is skipped, or null if it may still start. */
async function runDue(deps: RebootsDeps, schedule: RebootSchedule): Promise<string | null> {
  const { nodes, ifNeeded, bootTimeoutMs, accepted, by, nextAt } = schedule;
  // The leader that started it may have died before it could move the schedule on.
  if ((await readLastReboot(deps.reboots.store))?.due === nextAt) return '';
  const input = await gather(deps, { does: 'start', nodes, ifNeeded, bootTimeoutMs, acceptDowntime: false }, accepted);
  const plan = preflightReboot(input);
  const isLate = Date.parse(deps.clock.wallIso()) - Date.parse(nextAt) > windowMs;
  const [refused] = plan.refusals;
  if (refused !== undefined) {
    const isFinal = isLate || ['downtime', 'not-returned', 'reboot-forbidden', 'unknown-node'].includes(refused.code);
    return isFinal
      ? `${refused.nodeId === null ? '' : `${refused.nodeId}: `}${refused.seen}. Next: ${refused.next}`
      : null;
  }
  if (plan.order.length === 0) return '';
  if (isLate) return 'the cluster was down or busy with an update at that time';
  await start(deps, input, plan, `the schedule of ${by}`, nextAt);
  return '';
}
