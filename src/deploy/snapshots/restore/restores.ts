/**
 * Restores a service from a snapshot on the leader (design/snapshots.md). This file accepts the requests.
 * - plan-restore.ts: host, snapshot, release and refusals (pure)
 * - state.ts: the record in the definition, and what it excludes (pure)
 * - phases.ts: the record after each outcome (pure)
 * - restorer.ts: carries the phases out, also those that a former leader began
 * - take-over.ts: secrets, certificates and settings of a new service
 */

import { refusedBy } from '../../../base/refusal.ts';
import { generationOfEpoch } from '../../../cluster/complete-recovery.ts';
import { asClusterError, ClusterError } from '../../../errors.ts';
import type { SealedSecret } from '../../../ports/services.ts';
import { webProcess } from '../../../ports/services.ts';
import type { SnapshotInfo, TaskResults } from '../../../ports/snapshots.ts';
import { createStallLogger } from '../../../rollout/stalls.ts';
import { urlVariable } from '../../../services/postgres.ts';
import { amendDefinition } from '../../5-record/amend-definition.ts';
import { ownEpoch } from '../../builds/builds.ts';
import { namesOf } from '../../domains/rules.ts';
import { readMembers, readNodes } from '../../hosts.ts';
import {
  type Definition,
  definitionOp,
  findRelease,
  newDefinition,
  readDefinition,
  unlessRemoved,
} from '../../model/definition.ts';
import { processesOf } from '../../model/processes.ts';
import { readSecrets } from '../../secrets/sets.ts';
import type { RestoreChoice, RestoreView, SnapshotCalls, SnapshotRequest } from '../api.ts';
import type { TaskHost } from '../keys.ts';
import { refuseOutdated, throwFirst, whyUnsupported } from '../rules.ts';
import { orderFor, runTask } from '../tasks.ts';
import type { Restoring } from './phases.ts';
import { chooseHost, chooseRelease, chooseSnapshot, planRestore, refuseBusy, whyBarred } from './plan-restore.ts';
import { continueRestore, onlineNode, type RestoreDeps, recordOutcome, type Watch } from './restorer.ts';
import { awaitsResume, isRestoring, type Restore, refuseDuringRestore } from './state.ts';

type RestoreAction = 'planRestore' | 'restore' | 'restoreStatus' | 'undo' | 'discard' | 'resume';

export interface LeaderRestores {
  /** They throw ClusterError. */
  calls: { [A in RestoreAction]: (request: SnapshotRequest<A>) => Promise<SnapshotCalls[A]['result']> };
  /** Continues the running restores in the background. It reads nothing without one (P12). */
  tend(definitions: Definition[], epoch: number, signal: AbortSignal): void;
}

/** A client waits for these tasks in one call. */
const awaited = { timeoutMs: 120_000 };

export function createRestores(deps: RestoreDeps): LeaderRestores {
  const watches = new Map<string, Watch & { isBusy?: boolean }>();
  const stalls = createStallLogger(deps.logger, 'deployment');
  /** Spares a confirmed restore two tasks. A snapshot never changes, and the fetch checks keys and space again. */
  let lastPlanned: Described | undefined;
  const statusOf = async (service: string): Promise<RestoreView | null> => {
    const { latest, asides } = (await read(deps, service))?.restore ?? {};
    if (latest === undefined) return null;
    const { id, nodeId, snapshot, phase, why, next, notes, aside, to } = latest;
    const replaced = asides?.some((one) => one.id === aside) ? latest.replaced : null;
    const progress = watches.get(service)?.progress;
    return {
      id,
      nodeId,
      snapshot,
      phase,
      why,
      next,
      replaced,
      notes,
      ...(progress && { progress }),
      ...(to === 'replaced' && { isUndo: true }),
    };
  };
  /** A repeated request begins nothing. */
  const once = async ({ service, id }: { service: string; id: string }, work: (epoch: number) => Promise<void>) => {
    if ((await statusOf(service))?.id !== id) await work(await ownEpoch(deps)).finally(deps.wake);
    return (await statusOf(service)) as RestoreView;
  };
  return {
    calls: {
      async planRestore(request) {
        const { plan, described } = await gatherPlan(deps, request, await ownEpoch(deps));
        lastPlanned = plan.refusals.length === 0 ? described : undefined;
        return plan;
      },
      restore: (request) => once(request, (epoch) => beginRestore(deps, request, epoch, lastPlanned)),
      undo: (request) => once(request, (epoch) => beginUndo(deps, request, epoch)),
      restoreStatus: ({ service }) => statusOf(service),
      discard: async ({ service }) => discard(deps, service, await ownEpoch(deps)),
      resume: async ({ service }) => resume(deps, service, await ownEpoch(deps)).finally(deps.wake),
    },
    tend(definitions, epoch, signal) {
      const running = definitions.filter(isRestoring).map(({ name }) => name);
      for (const [name, { isBusy }] of watches) if (!isBusy && !running.includes(name)) watches.delete(name);
      for (const name of running) {
        const known = watches.get(name);
        const watch = known?.epoch === epoch ? known : { epoch, isBusy: false };
        watches.set(name, watch);
        if (watch.isBusy) continue;
        watch.isBusy = true;
        void continueRestore(deps, name, watch, signal)
          .then(stalls.reset, (thrown) => stalls.report(asClusterError(thrown)))
          .finally(() => Object.assign(watch, { isBusy: false }));
      }
    },
  };
}

const read = async ({ store }: RestoreDeps, service: string): Promise<Definition | null> =>
  unlessRemoved((await readDefinition(store, service)).definition);

async function existing(deps: RestoreDeps, service: string): Promise<Definition> {
  const definition = await read(deps, service);
  if (definition !== null) return definition;
  const next = '`claudecluster services` lists the services';
  throw new ClusterError('not-found', `there is no service ${service}`, { next });
}

const readBlocked = async ({ journalOf }: RestoreDeps, service: string): Promise<string[]> =>
  (await journalOf(service).quarantined()).map(({ buildHash }) => buildHash);

type Described = TaskResults['describe'] & { nodeId: string; snapshot: SnapshotInfo };

async function describe(deps: RestoreDeps, host: TaskHost, keys: SealedSecret, prefix?: string): Promise<Described> {
  const order = await orderFor(deps, host, keys);
  const { snapshots } = await runTask(deps, host, deps.clock.randomId(8), { ...order, does: 'list' }, awaited);
  const snapshot = chooseSnapshot(snapshots, { ...order, service: host.service, prefix });
  const task = { ...order, does: 'describe', snapshot: snapshot.id } as const;
  return { ...(await runTask(deps, host, deps.clock.randomId(8), task, awaited)), nodeId: order.nodeId, snapshot };
}

async function gatherPlan(
  deps: RestoreDeps,
  request: RestoreChoice & { service: string },
  epoch: number,
  known?: Described,
) {
  const { service } = request;
  const [definition, members] = await Promise.all([read(deps, service), readMembers(deps)]);
  throwFirst([whyUnsupported(definition)]);
  const access = request.access ?? definition?.snapshots;
  if (access === undefined) {
    const next = `name its restore file: \`claudecluster snapshots restore ${service} --from FILE\``;
    throw new ClusterError('refused', `this cluster has no repository for ${service}`, { next });
  }
  const node = chooseHost({ service, definition, members }, request.nodeId);
  await onlineNode(deps, node.nodeId);
  // An older leader would neither continue the restore nor keep deployments out.
  throwFirst(refuseOutdated(members.filter((one) => one === node || one.role === 'voter')));

  const isKnown =
    known?.contents.service === service && known.nodeId === node.nodeId && known.snapshot.id === request.snapshot;
  const described = isKnown ? known : await describe(deps, { service, node, epoch }, access.keys, request.snapshot);
  const others = (await deps.definitions()).filter(({ name }) => name !== service);
  const blocked = await readBlocked(deps, service);
  const input = { ...described, service, definition, members, node, others, blocked };
  const choice = chooseRelease(input);

  const { contents } = described;
  const { secrets } = await readSecrets(deps.store, service, definition?.secrets?.revision ?? '');
  const brought = definition?.current == null ? [...contents.secrets, ...contents.variables] : [];
  const given = new Set([...secrets.map(({ name }) => name), ...brought]);
  if (contents.dumps.postgres || choice.release?.settings.database) given.add(urlVariable);
  const facts = await deps.agents(node).call(service, 'facts', {
    requires: choice.release?.settings.requires.filter((name) => !given.has(name)) ?? [],
    withData: false,
    withProxy: contents.settings.domains.length > 0,
    ...(choice.packages.length > 0 && { packages: choice.packages }),
  });
  const { repository, keys } = access;
  return { plan: planRestore(input, choice, facts), input, choice, described, access: { repository, keys } };
}

async function beginRestore(
  deps: RestoreDeps,
  request: SnapshotRequest<'restore'>,
  epoch: number,
  known?: Described,
): Promise<void> {
  const { plan, input, choice, access } = await gatherPlan(deps, request, epoch, known);
  if (plan.refusals.length > 0) throw refusedBy(plan);
  const { service, nodeId, snapshot, isNew } = plan;
  const release = plan.release?.buildHash ?? null;
  const { staged } = await deps.agents(input.node).call(service, 'report', {});
  const { dumps, settings } = input.contents;
  const withRelease = release !== null && choice.from === 'snapshot' && !staged.includes(release);
  await begin(deps, request, epoch, input.definition, {
    nodeId,
    snapshot,
    release,
    phase: 'fetching',
    to: 'restored',
    aside: request.id,
    why: release === null ? choice.why : '',
    source: { access, withRelease, hasDatabase: dumps.postgres !== undefined, ...(isNew && { settings }) },
    ...(isNew && namesOf(plan)),
  });
}

async function beginUndo(deps: RestoreDeps, request: SnapshotRequest<'undo'>, epoch: number): Promise<void> {
  const { service, by } = request;
  const definition = await existing(deps, service);
  if (definition.restore?.latest.phase === 'fetching') {
    const next = `nothing has changed; \`claudecluster snapshots restore ${service}\` begins again`;
    return recordOutcome(deps, definition as Restoring, epoch, { kind: 'failed', why: `${by} cancelled it`, next });
  }
  throwFirst([...refuseBusy(definition), whyUnsupported(definition)]);
  const { id: aside = '', nodeId = '', undo } = definition.restore?.asides.findLast((one) => one.undo) ?? {};
  if (undo === undefined) {
    const next = `\`claudecluster snapshots list ${service}\` shows the snapshots that you can restore`;
    throw new ClusterError('refused', `${service} has no restore to undo`, { next });
  }
  chooseHost({ service, definition, members: await readMembers(deps) }, nodeId);
  const { staged } = await deps.agents(await onlineNode(deps, nodeId)).call(service, 'report', {});
  const known = staged.includes(undo.release ?? '') ? findRelease(definition, undo.release) : undefined;
  const barred = known ? whyBarred(known, await readBlocked(deps, service), definition.floor) : `is not on ${nodeId}`;
  const release = barred === '' ? undo.release : null;
  const why = barred && `the release that ran on this data ${barred}`;
  const { snapshot } = undo;
  await begin(deps, request, epoch, definition, {
    nodeId,
    snapshot,
    release,
    aside,
    why,
    phase: definition.stopped || definition.current === null ? 'stopping' : 'fetching',
    to: 'replaced',
  });
}

/** Writes the record, unless the service has changed since `planned` was read. */
async function begin(
  { store, clock, journalOf, logger }: RestoreDeps,
  { service, id, by }: { service: string; id: string; by: string },
  epoch: number,
  planned: Definition | null,
  parts: Pick<
    Restore,
    'nodeId' | 'snapshot' | 'release' | 'phase' | 'to' | 'aside' | 'why' | 'source' | 'domains' | 'redirects'
  >,
): Promise<void> {
  const { definition: stored, unchanged } = await readDefinition(store, service);
  if (stored?.restore?.latest.id === id) return;
  throwFirst(refuseBusy(stored));
  const definition = unlessRemoved(stored) ?? newDefinition(service, by, stored);
  const { restore, current, stopped } = definition;
  const latest: Restore = {
    ...parts,
    id,
    by,
    startedAt: clock.wallIso(),
    generation: generationOfEpoch(epoch),
    releaseBefore: restore?.unstarted ? restore.unstarted.release : current,
    wasStopped: stopped || current === null,
    attempt: 0,
    task: id,
    deployment: null,
    next: '',
    replaced: null,
    notes: [],
  };
  const versionOf = (one: Definition | null): string => JSON.stringify([one?.last?.id, one?.restore]);
  const op = definitionOp({ ...definition, restore: { asides: [], ...restore, latest } });
  const isAsPlanned = versionOf(planned) === versionOf(definition);
  if (!isAsPlanned || (await store.txn([await journalOf(service).fence(epoch), unchanged], [op])) === 0)
    throw new ClusterError('conflict', `${service} has just changed`, { next: 'run the command again' });
  logger.info({ service, restoreId: id, nodeId: parts.nodeId, epoch, by, to: parts.to }, 'restore has begun');
}

async function discard(deps: RestoreDeps, service: string, epoch: number): Promise<{ paths: string[] }> {
  const paths: string[] = [];
  for (const { id, nodeId, path } of (await existing(deps, service)).restore?.asides ?? []) {
    const amend = (isDeleted: boolean): Promise<void> =>
      amendDefinition(deps, service, epoch, (stored) => {
        if (!isDeleted) throwFirst(refuseDuringRestore(stored));
        if (stored.restore === undefined) return null;
        const asides = stored.restore.asides.flatMap((one) =>
          one.id !== id ? one : isDeleted ? [] : { id, nodeId, path },
        );
        return { definition: { ...stored, restore: { ...stored.restore, asides } } };
      });
    if ((await readNodes(deps)).some((node) => node.nodeId === nodeId)) {
      const node = await onlineNode(deps, nodeId);
      // No undo may swap in a directory whose deletion has begun.
      await amend(false);
      await runTask(deps, { service, node, epoch }, deps.clock.randomId(8), { does: 'discard', aside: id });
      if (path !== null) paths.push(path);
    }
    await amend(true);
  }
  return { paths };
}

async function resume(deps: RestoreDeps, service: string, epoch: number): Promise<{ resumed: string[] }> {
  const definition = await existing(deps, service);
  throwFirst(refuseDuringRestore(definition));
  if (!awaitsResume(definition)) return { resumed: [] };
  await amendDefinition(deps, service, epoch, ({ restore, ...stored }) =>
    restore ? { definition: { ...stored, restore: { ...restore, resumedAt: deps.clock.wallIso() } } } : null,
  );
  const settings = findRelease(definition, definition.current)?.settings;
  const hasWorkers = processesOf(settings).some(([name]) => name !== webProcess);
  return { resumed: [...(hasWorkers ? ['workers'] : []), ...(settings?.schedule ? ['schedules'] : []), 'pruning'] };
}
