/**
 * The leader appends notifications about deployments and instances to the outbox. The same transaction records what
 * was reported, in one key per service.
 */

import { createHash } from 'node:crypto';
import { z } from 'zod';
import { parseOrNull } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import type { Journal } from '../../cluster/journal/journal.ts';
import { behindMs } from '../../cluster/notifications/conditions.ts';
import type { NotificationDraft } from '../../cluster/notifications/notification.ts';
import { append, readState } from '../../cluster/notifications/outbox.ts';
import { isDueToReboot, rebootingNode } from '../../cluster/reboot/expected.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import { asClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Condition, ConditionCode } from '../../ports/conditions.ts';
import type { Logger } from '../../ports/logger.ts';
import type { KeyValue, Store } from '../../ports/store.ts';
import { awaitsApproval } from '../4-plan/plan-one-way.ts';
import type { ServiceJournal } from '../5-record/service-journal.ts';
import { readFormerHosts } from '../7-reconcile/former-hosts.ts';
import type { InstanceView, ServiceControl, ServiceView } from '../service-api.ts';
import { serviceConditions } from '../views/conditions.ts';
import { endedByRemoval, readConditions } from './conditions.ts';
import { readQuorum } from './quorum.ts';
import {
  automaticRollback,
  crashLoopBegan,
  deploymentEnded,
  deploymentPaused,
  deploymentStarted,
  guardBypassed,
  healthChanged,
  releaseDamaged,
} from './service-drafts.ts';
import { readSingletons } from './singletons.ts';
import { readSnapshots } from './snapshots.ts';

export interface ServiceGatherDeps {
  store: Pick<Store, 'get' | 'list' | 'txn'>;
  deployments: { control: Pick<ServiceControl, 'list'>; journalOf(name: string): Pick<ServiceJournal, 'list' | 'get'> };
  /** That of claudecluster's own updates, for a running reboot. */
  journal: Pick<Journal, 'current'>;
  clock: Clock;
  logger: Pick<Logger, 'info'>;
}

const reportedSchema = z.object({
  /** The deployment whose start was reported but not its end; '' if there is none. */
  running: z.string(),
  /** The latest deployments whose end was reported. Ids of one second or of two leaders' clocks have no order. */
  ended: z.array(z.string()),
  /** The nodes whose instance was reported as unhealthy. */
  unhealthy: z.array(z.string()),
  /** The deployment whose current pause was reported. */
  paused: z.string().optional(),
  /** The nodes whose bypassed guard was reported, each with a digest of the reason. */
  bypassed: z.array(z.tuple([z.string(), z.string()])).optional(),
  /** The release whose crash loop was reported. */
  crashLoop: z.string().optional(),
  /** The nodes whose damaged release was reported. */
  damaged: z.array(z.string()).optional(),
  /** The singletons whose unknown state was reported. */
  unknown: z.array(z.string()).optional(),
  /** The loss of its quorum was reported. */
  quorumLost: z.literal(true).optional(),
  /** The former hosts that were reported. */
  unplaced: z.array(z.string()).optional(),
  /** The types of the reported problems of its snapshots. */
  snapshots: z.array(z.string()).optional(),
  /** The reported conditions of conditions.ts. */
  conditions: z.record(z.string(), z.string()).optional(),
});
type Reported = z.infer<typeof reportedSchema>;

/** No more deployments of one service end between two polls. Their notifications fit into one transaction. */
const recentDeployments = 8;
/** How long a change of health must last before it is reported, ms. This hides restarts, elections and brief recoveries. */
const holdsMs = {
  unhealthy: 60_000,
  recovered: 30_000,
  unknown: 30_000,
  lost: 30_000,
  back: 10_000,
  unplaced: 60_000,
  found: 0,
  behind: behindMs,
};

function parseReported(stored: KeyValue | undefined): Reported {
  return parseOrNull(stored?.value, reportedSchema) ?? { running: '', ended: [], unhealthy: [] };
}

function instancesWith({ nodes }: ServiceView, conditions: Condition[], code: ConditionCode): InstanceView[] {
  const nodeIds = new Set(conditions.find((one) => one.code === code)?.nodeIds);
  return nodes.filter(({ nodeId }) => nodeIds.has(nodeId));
}

const isReported = ({ deployment }: ServiceView, { running, ended }: Reported): boolean =>
  deployment === null ||
  (deployment.endedAt === '' && deployment.id === running) ||
  (running === '' && ended.includes(deployment.id));

/** A bypassed guard is reported once for each reason. */
function readBypasses({ name, nodes }: ServiceView, bypassed: InstanceView[], before: Reported['bypassed']) {
  const reported = new Map(before);
  const now = new Map<string, string>();
  for (const { nodeId, adopted } of nodes) {
    // A node that is offline or has just started says nothing about its unit.
    const digest =
      adopted === undefined
        ? reported.get(nodeId)
        : adopted.bypassed && createHash('sha256').update(adopted.bypassed).digest('hex').slice(0, 8);
    if (digest) now.set(nodeId, digest);
  }
  const changed = bypassed.filter(({ nodeId }) => now.get(nodeId) !== reported.get(nodeId));
  return { bypassed: now.size === 0 ? undefined : [...now].sort(), drafts: guardBypassed(name, changed) };
}

/** A crash loop is reported once for all hosts, and again only after its release has run without recent crashes. */
function readCrashLoop(view: ServiceView, looping: InstanceView[], before: Reported['crashLoop']) {
  if (view.nodes.some(({ restarts, release }) => restarts !== undefined && release?.buildHash === before))
    return { release: before, drafts: [] };
  return { release: looping[0]?.release?.buildHash, drafts: crashLoopBegan(view.name, looping) };
}

/** Damage is reported once for each node, and again only after a repair. An offline node says nothing about it. */
function readDamage({ name, nodes }: ServiceView, damaged: InstanceView[], before: Reported['damaged']) {
  const reported = new Set(before);
  const now = [...damaged, ...nodes.filter(({ nodeId, state }) => state === 'offline' && reported.has(nodeId))];
  const changed = now.filter(({ nodeId }) => !reported.has(nodeId));
  const nodeIds = now.length === 0 ? undefined : now.map(({ nodeId }) => nodeId).sort();
  return { nodeIds, drafts: releaseDamaged(name, changed) };
}

/** Reads the deployments that began or ended since `before`. @param latest the id in the list of services, or '' */
async function readDeployments(journal: Pick<ServiceJournal, 'list' | 'get'>, before: Reported, latest: string) {
  const recent = (await journal.list(recentDeployments)).map(({ id }) => id).toReversed();
  const ids = [...new Set([before.running, ...recent, latest])].filter((id) => id !== '');
  const drafts: NotificationDraft[] = [];
  let running = '';
  for (const id of ids.filter((one) => !before.ended.includes(one))) {
    const record = await journal.get(id).catch((thrown: unknown) => {
      if (asClusterError(thrown).code === 'unavailable') throw thrown;
      return null; // An unreadable record must not hold up later notifications.
    });
    if (record === null) continue;
    if (id !== before.running) drafts.push(...automaticRollback(record), deploymentStarted(record));
    if (record.outcome === null) running = id;
    else drafts.push(...deploymentEnded(record));
  }
  const ended = [...before.ended.filter((id) => !ids.includes(id)), ...ids.filter((id) => id !== running)];
  return { drafts, running, ended: ended.slice(-2 * recentDeployments), hasHistory: recent.length > 0 };
}

/**
 * Returns a poll function, which throws ClusterError 'unavailable'. While nothing changes, a poll reads a few lists and
 * the running deployments, and writes nothing.
 */
export function createServiceGatherer(deps: ServiceGatherDeps): () => Promise<void> {
  const { store, deployments, clock, logger } = deps;
  /** As of this poll. */
  let update: UpdateRecord | null = null;
  /** When each unreported change of health began, by service and then by node or singleton, and direction. */
  const since = new Map<string, Map<string, number>>();
  /** Removed services whose last deployment this leader has reported. */
  const removed = new Set<string>();

  const readHealth = (view: ServiceView, conditions: Condition[], before: Reported) => {
    const nowMs = clock.nowMs();
    const reported = new Set(before.unhealthy);
    const [earlier, timers] = [since.get(view.name), new Map<string, number>()];
    since.set(view.name, timers);
    const hasLasted = (change: keyof typeof holdsMs, name: string): boolean => {
      const fromMs = earlier?.get(`${name} ${change}`) ?? nowMs;
      timers.set(`${name} ${change}`, fromMs);
      return nowMs - fromMs >= holdsMs[change];
    };
    const expected = conditions.filter((one) => isDueToReboot(one, update, view.nodes));
    const isExpected = (code: string, process?: string): boolean =>
      expected.some((one) => one.code === code && one.values.process === process);
    const known = view.nodes.filter(({ nodeId }) => reported.has(nodeId));
    const failing = instancesWith(view, conditions, 'service.unhealthy').filter(
      ({ nodeId }) => !reported.has(nodeId) && nodeId !== rebootingNode(update) && hasLasted('unhealthy', nodeId),
    );
    const recovered = new Set(known.filter((node) => node.healthy && hasLasted('recovered', node.nodeId)));
    const singletons = readSingletons(
      view,
      conditions,
      before.unknown,
      (name) => !isExpected('service.singleton-unknown', name) && hasLasted('unknown', name),
    );
    const quorum = readQuorum(
      view,
      conditions,
      before.quorumLost,
      (state) => !isExpected('service.quorum-lost') && hasLasted(state, ''),
    );
    const wallMs = Date.parse(clock.wallIso());
    const former = readFormerHosts(
      view,
      instancesWith(view, conditions, 'service.unplaced'),
      before.unplaced,
      wallMs,
      (nodeId) => hasLasted('unplaced', nodeId),
    );
    const snapshots = readSnapshots(view, conditions, before.snapshots, (type) => hasLasted('recovered', `/${type}`));
    const others = readConditions(
      view,
      conditions,
      before.conditions,
      (change, code) => !isExpected(code) && hasLasted(change, `/${code}`),
    );
    return {
      conditions: others.reported,
      snapshots: snapshots.reported,
      unplaced: former.reported,
      unknown: singletons.unknown,
      quorumLost: quorum.isLost,
      unhealthy: [...known.filter((node) => !recovered.has(node)), ...failing].map(({ nodeId }) => nodeId).sort(),
      drafts: [
        ...healthChanged('service.unhealthy', view, failing),
        ...healthChanged('service.recovered', view, [...recovered]),
        ...singletons.drafts,
        ...quorum.drafts,
        ...former.drafts,
        ...snapshots.drafts,
        ...others.drafts,
      ],
    };
  };

  /** Returns false if another node wrote first. With `after` null, it deletes the service's key. */
  const save = async (name: string, modRevision: number, after: Reported | null, drafts: NotificationDraft[]) => {
    const outbox = await readState(store);
    if (outbox === null) return false;
    for (const { type, text, data } of drafts) logger.info({ notice: type, ...data }, text);
    const key = `${keys.notices.services}${name}`;
    const op = after === null ? { remove: key } : { put: key, value: JSON.stringify(after) };
    const also = { compares: [{ key, modRevision }], ops: [op] };
    return (await append(store, outbox, outbox.state, drafts, clock.wallIso(), also)) !== null;
  };

  const pollService = async (view: ServiceView, stored: KeyValue | undefined): Promise<void> => {
    removed.delete(view.name);
    const before = parseReported(stored);
    const { running, ended, drafts } = isReported(view, before)
      ? { ...before, drafts: [] }
      : await readDeployments(deployments.journalOf(view.name), before, view.deployment?.id ?? '');
    const conditions = serviceConditions(view);
    const health = readHealth(view, conditions, before);
    const record = running === '' ? null : await deployments.journalOf(view.name).get(running);
    const pause = record && deploymentPaused(record);
    // An approval may follow a canary between two polls.
    const paused = record && awaitsApproval(record) ? `${running} approval` : pause?.subject;
    const newPause = pause !== null && before.paused !== paused ? [pause] : [];
    const guards = readBypasses(view, instancesWith(view, conditions, 'service.guard-bypassed'), before.bypassed);
    const loop = readCrashLoop(view, instancesWith(view, conditions, 'service.crash-loop'), before.crashLoop);
    const damage = readDamage(view, instancesWith(view, conditions, 'service.damaged'), before.damaged);
    const after = {
      running,
      ended,
      unhealthy: health.unhealthy,
      paused,
      bypassed: guards.bypassed,
      crashLoop: loop.release,
      damaged: damage.nodeIds,
      unknown: health.unknown,
      quorumLost: health.quorumLost,
      unplaced: health.unplaced,
      snapshots: health.snapshots,
      conditions: health.conditions,
    };
    if (JSON.stringify(after) === JSON.stringify(before)) return;
    await save(view.name, stored?.modRevision ?? 0, after, [
      ...drafts,
      ...newPause,
      ...health.drafts,
      ...guards.drafts,
      ...loop.drafts,
      ...damage.drafts,
    ]);
  };

  const pollRemoved = async (name: string, stored: KeyValue): Promise<void> => {
    since.delete(name);
    const journal = deployments.journalOf(name);
    const before = parseReported(stored);
    const { running, ended, drafts, hasHistory } = await readDeployments(journal, before, '');
    drafts.push(...endedByRemoval(name, before.conditions));
    // The key stays as long as the history, or a new service of this name would report that history again.
    const after = hasHistory ? { running, ended, unhealthy: [] } : null;
    const isSaved = JSON.stringify(after) === stored.value || (await save(name, stored.modRevision, after, drafts));
    if (isSaved && hasHistory && running === '') removed.add(name);
  };

  return async () => {
    const [views, values, running] = await Promise.all([
      deployments.control.list(),
      store.list(keys.notices.services),
      deps.journal.current().catch(() => null),
    ]);
    update = running;
    const stored = new Map(values.map((value) => [value.key.slice(keys.notices.services.length), value]));
    for (const view of views) {
      await pollService(view, stored.get(view.name));
      stored.delete(view.name);
    }
    for (const [name, value] of stored) if (!removed.has(name)) await pollRemoved(name, value);
  };
}
