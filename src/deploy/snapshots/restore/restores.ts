/**
 * Restores a service from a snapshot on the leader (design/snapshots.md). This file accepts the requests.
 * - gather.ts: asks the store, the host and the repository for input.ts
 * - choose.ts, plan-restore.ts, notes.ts: host and snapshot; release and refusals; what the plan says (pure)
 * - moment.ts, unreplayable.ts: a moment of the rounds in the place of a snapshot (pure)
 * - newest-secrets.ts, saves.ts: the secrets of the last snapshot or round
 * - local-copy.ts: the same for a local copy of the databases
 * - state.ts: the record in the definition, and what it excludes (pure)
 * - phases.ts: the record after each outcome (pure)
 * - restorer.ts: carries the phases out, also those that a former leader began
 * - take-over.ts: secrets, certificates and settings from the snapshot
 * - copied-data.ts, rename.ts: what another service's data may start; what a rename needs (pure)
 * - resume.ts, other-clusters.ts: the end of the waits, and the signs that the old server is alive
 * - replaced.ts: the return to replaced data, and its deletion
 */

import { refusedBy } from '../../../base/refusal.ts';
import { generationOfEpoch } from '../../../cluster/complete-recovery.ts';
import { asClusterError, ClusterError } from '../../../errors.ts';
import { publicNames } from '../../../release/parts.ts';
import { createStallLogger } from '../../../rollout/stalls.ts';
import { postgres, redis } from '../../../services/databases.ts';
import { ownEpoch } from '../../builds/builds.ts';
import { namesOf } from '../../domains/rules.ts';
import { type Definition, definitionOp, newDefinition, readDefinition, unlessRemoved } from '../../model/definition.ts';
import type { RestoreView, SnapshotCalls, SnapshotRequest } from '../api.ts';
import { discardDatabase, listLeftDatabases } from '../left-databases.ts';
import { discardCopies, listCopies } from '../move/copies.ts';
import { policyOf } from '../pruning.ts';
import { throwFirst } from '../rules.ts';
import { beginRunAt } from '../run-at.ts';
import { copiedBy } from './copied-data.ts';
import { type Described, existing, existingOrRemoved, type Gathered, gatherPlan } from './gather.ts';
import { additionsOf, restoredEngines } from './input.ts';
import { gatherLocalPlan, type LocalPlan } from './local-copy.ts';
import { secretsSourceOf } from './newest-secrets.ts';
import { lastingNotes } from './notes.ts';
import type { Restoring } from './phases.ts';
import { refuseBusy } from './plan-restore.ts';
import { discard, listReplaced, planUndo } from './replaced.ts';
import { continueRestore, type RestoreDeps, recordOutcome, type Watch } from './restorer.ts';
import { createClusterWatch, resume } from './resume.ts';
import { awaitedStart, isRestoring, type Restore, type Source } from './state.ts';

type RestoreAction =
  | 'runAt'
  | 'planRestore'
  | 'restore'
  | 'restoreStatus'
  | 'planUndo'
  | 'undo'
  | 'replacedData'
  | 'discard'
  | 'discardDatabase'
  | 'resume';

export interface LeaderRestores {
  /** They throw ClusterError. */
  calls: { [A in RestoreAction]: (request: SnapshotRequest<A>) => Promise<SnapshotCalls[A]['result']> };
  /** Continues the running restores in the background, and watches resumed services. It reads nothing without them (P12). */
  tend(definitions: Definition[], epoch: number, signal: AbortSignal): void;
}

export function createRestores(deps: RestoreDeps): LeaderRestores {
  const watches = new Map<string, Watch & { isBusy?: boolean }>();
  const stalls = createStallLogger(deps.logger, 'deployment');
  const watchClusters = createClusterWatch(deps);
  /** Spares a confirmed restore two tasks. A snapshot never changes, and the fetch checks keys and space again. */
  let lastPlanned: Described | undefined;
  const statusOf = async (service: string): Promise<RestoreView | null> => {
    const definition = unlessRemoved((await readDefinition(deps.store, service)).definition);
    if (definition?.restore === undefined) return null;
    const { latest, asides } = definition.restore;
    const { id, nodeId, snapshot, phase, why, next, notes, aside, to, copyOf, noStart, coverage } = latest;
    const hasStartedSince = noStart && phase === 'restored' && definition.restore.unstarted === undefined;
    const replaced = asides.some((one) => one.id === aside) ? latest.replaced : null;
    const progress = watches.get(service)?.progress;
    return {
      id,
      nodeId,
      snapshot,
      phase,
      why,
      next: hasStartedSince ? '' : next,
      replaced,
      notes,
      replacedData: listReplaced(definition),
      ...(copyOf && { copyOf }),
      ...(latest.moment && { moment: latest.moment }),
      ...(latest.isRename && { isRename: true }),
      ...(noStart && { noStart }),
      ...(coverage && { coverage }),
      ...(latest.domains && { domains: publicNames(latest.domains) }),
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
        const local = await gatherLocalPlan(deps, request);
        if (local !== null) return local.plan;
        const { plan, input } = await gatherPlan(deps, request, await ownEpoch(deps));
        lastPlanned = plan.refusals.length === 0 ? input : undefined;
        return plan;
      },
      restore: (request) => once(request, (epoch) => beginRestore(deps, request, epoch, lastPlanned)),
      runAt: (request) => beginRunAt(deps, request),
      planUndo: async (request) => (await planUndo(deps, await existing(deps, request.service), request)).plan,
      undo: (request) => once(request, (epoch) => beginUndo(deps, request, epoch)),
      restoreStatus: ({ service }) => statusOf(service),
      async replacedData({ service }) {
        const definition = await existingOrRemoved(deps, service);
        const databases = await listLeftDatabases(deps, definition);
        const all = [...listReplaced(definition), ...listCopies(definition)];
        return {
          all: all.sort((one, two) => (two.at ?? '').localeCompare(one.at ?? '')),
          ...(databases.length > 0 && { databases }),
        };
      },
      async discard(request) {
        const epoch = await ownEpoch(deps);
        const { paths } = await discard(deps, request, epoch);
        const ofMoves = await discardCopies(deps, await existingOrRemoved(deps, request.service), request.only, epoch);
        return { paths: [...paths, ...ofMoves] };
      },
      async discardDatabase({ service, id }) {
        const epoch = await ownEpoch(deps);
        return { paths: await discardDatabase(deps, await existingOrRemoved(deps, service), id, epoch) };
      },
      resume: async (request) => resume(deps, request, await ownEpoch(deps)).finally(deps.wake),
    },
    tend(definitions, epoch, signal) {
      watchClusters(definitions, epoch);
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

const askedMajorOf = ({ postgresMajor }: SnapshotRequest<'restore'>) => postgresMajor && { postgresMajor };

async function beginRestore(
  deps: RestoreDeps,
  request: SnapshotRequest<'restore'>,
  epoch: number,
  known?: Described,
): Promise<void> {
  const local = await gatherLocalPlan(deps, request);
  if (local !== null) return beginLocalRestore(deps, request, epoch, local);
  const gathered = await gatherPlan(deps, request, epoch, known);
  const { plan, input, choice } = gathered;
  if (plan.refusals.length > 0) throw refusedBy(plan);
  const { nodeId, snapshot, isNew, excluded, copyOf, coverage } = plan;
  const release = plan.release?.buildHash ?? null;
  await begin(deps, request, epoch, input.definition, {
    nodeId,
    snapshot,
    release,
    excluded,
    copied: copiedBy(input),
    phase: 'fetching',
    to: 'restored',
    aside: request.id,
    why: release === null ? choice.why : '',
    source: { ...sourceOf(gathered), ...(request.skipFailed && { skipFailed: true }), ...askedMajorOf(request) },
    ...(copyOf && { copyOf }),
    ...(plan.moment && { moment: plan.moment }),
    notes: [...(plan.loss ? [`${plan.loss}.`] : []), ...lastingNotes(input)],
    ...(input.isRename && { isRename: true }),
    ...(coverage && { coverage }),
    ...(isNew && !copyOf && namesOf(input.contents.settings)),
  });
}

async function beginLocalRestore(
  deps: RestoreDeps,
  request: SnapshotRequest<'restore'>,
  epoch: number,
  { plan, definition, why }: LocalPlan,
): Promise<void> {
  if (plan.refusals.length > 0) throw refusedBy(plan);
  const { nodeId, snapshot, release, coverage } = plan;
  await begin(deps, request, epoch, definition, {
    nodeId,
    snapshot,
    release: release?.buildHash ?? null,
    phase: 'fetching',
    to: 'restored',
    aside: request.id,
    why: release === null ? why : '',
    // The files stay, and may be another service's.
    copied: definition.restore?.copied,
    excluded: [],
    localSource: { skipFailed: request.skipFailed === true, ...askedMajorOf(request) },
    ...(coverage && { coverage }),
  });
}

function sourceOf({ plan: { release, isNew, copyOf }, input, access, staged }: Gathered): Source {
  const { settings } = input.contents;
  const restored = restoredEngines(input);
  const withRelease = release?.from === 'snapshot' && !staged.includes(release.buildHash);
  const secretsFrom = secretsSourceOf(input.laterSecrets);
  const source = {
    access,
    ...(input.sources && { sources: input.sources }),
    ...(secretsFrom && { secretsFrom, secretsAt: input.laterSecrets?.at ?? '' }),
    withRelease,
    known: input.known,
    hasDatabase: restored.includes(postgres),
    ...(restored.includes(redis) && { hasRedis: true }),
  };
  const { secrets, variables, withheld, setsUp } = additionsOf(input);
  if (isNew && !copyOf) return { ...source, settings };
  if (isNew) {
    const pausedSchedules = input.isRename ? settings.pausedSchedules : [];
    return {
      ...source,
      // The minimum version belongs to the data, so a copy gets it too.
      settings: { ...settings, domains: [], blocked: [], pausedSchedules },
      withheld: { secrets: withheld, variables: withheld.filter((name) => input.contents.variables.includes(name)) },
    };
  }
  return {
    ...source,
    ...(secrets.length + variables.length > 0 && { adds: { secrets, without: withheld } }),
    ...(setsUp && { setsUp: policyOf(settings) }),
  };
}

async function beginUndo(deps: RestoreDeps, request: SnapshotRequest<'undo'>, epoch: number): Promise<void> {
  const { service, by, data } = request;
  const definition = await existing(deps, service);
  if (definition.restore?.latest.phase === 'fetching' && data === undefined) {
    const next = `nothing has changed; \`claudecluster snapshots restore ${service}\` begins again`;
    const why = `${by} cancelled it`;
    return recordOutcome(deps, definition as Restoring, epoch, { kind: 'failed', why, next, isAborted: true });
  }
  const { plan, aside } = await planUndo(deps, definition, request);
  await begin(deps, request, epoch, definition, {
    nodeId: aside.nodeId,
    snapshot: (aside.undo ?? (definition as Restoring).restore.latest).snapshot,
    release: plan.release?.buildHash ?? null,
    excluded: aside.held?.excluded,
    copied: aside.held?.copied,
    aside: aside.id,
    why: plan.why,
    phase: aside.undo && (definition.stopped || definition.current === null) ? 'stopping' : 'fetching',
    to: 'replaced',
    // A new service takes its domains only when it starts.
    ...(definition.current === null && awaitedStart(definition) && namesOf((definition as Restoring).restore.latest)),
  });
}

/** Writes the record, unless the service has changed since `planned` was read. */
async function begin(
  { store, clock, journalOf, logger }: RestoreDeps,
  { service, id, by, noStart }: SnapshotRequest<'restore' | 'undo'>,
  epoch: number,
  planned: Definition | null,
  parts: Partial<Restore> & Pick<Restore, 'nodeId' | 'snapshot' | 'release' | 'phase' | 'to' | 'aside' | 'why'>,
): Promise<void> {
  const { definition: stored, unchanged } = await readDefinition(store, service);
  if (stored?.restore?.latest.id === id) return;
  throwFirst(refuseBusy(stored));
  const definition = unlessRemoved(stored) ?? newDefinition(service, by, stored);
  const { restore, current, stopped } = definition;
  const latest: Restore = {
    ...parts,
    ...(noStart && { noStart }),
    id,
    by,
    startedAt: clock.wallIso(),
    generation: generationOfEpoch(epoch),
    releaseBefore: awaitedStart(definition)?.release ?? (restore?.unstarted ? restore.unstarted.release : current),
    wasStopped: stopped || current === null,
    attempt: 0,
    task: id,
    deployment: null,
    next: '',
    replaced: null,
    notes: parts.notes ?? [],
  };
  const versionOf = (one: Definition | null): string => JSON.stringify([one?.last?.id, one?.restore]);
  const dataFrom = restore?.latest.snapshot.at ?? '';
  const op = definitionOp({ ...definition, restore: { asides: [], dataFrom, ...restore, latest } });
  const isAsPlanned = versionOf(planned) === versionOf(unlessRemoved(stored));
  if (!isAsPlanned || (await store.txn([await journalOf(service).fence(epoch), unchanged], [op])) === 0)
    throw new ClusterError('conflict', `${service} has just changed`, { next: 'run the command again' });
  logger.info({ service, restoreId: id, nodeId: parts.nodeId, epoch, by, to: parts.to }, 'restore has begun');
}
