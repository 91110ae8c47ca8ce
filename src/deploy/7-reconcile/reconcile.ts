/** Applies the corrections of drift.ts between deployments, at a bounded rate. */

import { keys } from '../../base/store-keys.ts';
import { generationOfEpoch } from '../../cluster/complete-recovery.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { Placement, ServiceSpec } from '../../ports/services.ts';
import type { Compare, Op } from '../../ports/store.ts';
import { createFence } from '../../rollout/journal/fence.ts';
import type { StepOutcome } from '../../rollout/record.ts';
import { enginesOf } from '../../services/databases.ts';
import { matchesAll, matchesPlacement } from '../../services/spec.ts';
import { pinnedTo } from '../1-gather/data-hosts.ts';
import { type GatherDeps, gather, inspectTimeoutMs } from '../1-gather/gather.ts';
import type { DeployInput } from '../1-gather/input.ts';
import { preflight } from '../2-preflight/preflight.ts';
import { followDomains } from '../domains/claims.ts';
import { hasInstance, isOnline, pollReports, readMembers, summaryOf } from '../hosts.ts';
import {
  asKnownRelease,
  type Definition,
  databasesOn,
  definitionOp,
  findRelease,
  maxAttempts,
  newDefinition,
  readDefinition,
  releasesWith,
} from '../model/definition.ts';
import { withRollbacks } from '../model/local-rollbacks.ts';
import type { DeploymentRecord } from '../model/record.ts';
import { currentData } from '../model/recorded-data.ts';
import { cleanForRemoval, cleanHosts } from './clean.ts';
import { type Correction, findCorrection } from './drift.ts';
import { changedAdoptions, recordAdoptions } from './record-adoptions.ts';

/** Delay before a node is checked again, by the number of its failed attempts, ms. */
const retryMs = [10_000, 60_000, 600_000];
/** The records of a removed service stay readable for this long, ms. */
const tombstoneMs = 3_600_000;

export interface Snapshot {
  members: NodeInfo[];
  epoch: number;
  /** There are too many tombstones, and this service has one of the oldest. */
  isSurplus: boolean;
}

export interface Reconciler {
  /** Reads nothing, so that an idle service costs no request (P12). */
  isDue(definition: Definition | null, snapshot: Snapshot): boolean;
  /** Returns the input of a deployment for stragglers, if one should begin. */
  reconcile(snapshot: Snapshot): Promise<DeployInput | null>;
  /** Executes the step 'clean'. `reconcile` later handles the hosts that it has missed. */
  clean(record: DeploymentRecord): Promise<StepOutcome>;
}

export function createReconciler(deps: GatherDeps, name: string): Reconciler {
  const { store, clock, logger } = deps;
  const unknown = newDefinition(name, 'the leader, from its hosts', null);
  /** When each node was last tried, by the monotonic clock. The key '' stands for the definition. */
  const triedMs = new Map<string, number>();
  let lastWarning = '';
  /** The nodes whose adoption was checked last, and when. Other nodes need not wait. */
  let checked = { nodes: '', atMs: Number.NEGATIVE_INFINITY };

  const hasRested = (key: string, failures: number): boolean => {
    if (failures > 0 && !triedMs.has(key)) triedMs.set(key, clock.nowMs());
    return (
      failures < maxAttempts &&
      clock.nowMs() - (triedMs.get(key) ?? Number.NEGATIVE_INFINITY) >= (retryMs[failures] ?? 0)
    );
  };

  const correctionOf = (definition: Definition, { members, epoch }: Snapshot): Correction | null => {
    const attempts = new Map(definition.attempts);
    const mayTry = ({ nodeId }: NodeInfo): boolean => hasRested(nodeId, attempts.get(nodeId) ?? 0);
    const correction = findCorrection({
      definition,
      isUnknown: definition === unknown,
      members,
      generation: generationOfEpoch(epoch),
      mayTry,
    });
    return correction?.kind === 'follow' && !hasRested('', 0) ? null : correction;
  };

  const adoptionsDue = (definition: Definition, { members }: Snapshot): string | null => {
    const nodes =
      changedAdoptions(definition, members)
        ?.map(({ nodeId }) => nodeId)
        .join() ?? null;
    if (nodes === null) checked.atMs = Number.NEGATIVE_INFINITY;
    return nodes === checked.nodes && clock.nowMs() - checked.atMs < (retryMs[0] ?? 0) ? null : nodes;
  };

  const isExpired = (
    { removedAt, missed, dataOn = [], databaseOn, unusedDatabases = [], restore, move }: Definition,
    { members, isSurplus }: Snapshot,
  ): boolean => {
    if (removedAt === null || members.some((node) => hasInstance(node, name))) return false;
    // A later deployment, and `snapshots discard`, must find the data that the removal has kept.
    const aside = [...(restore?.asides ?? []), ...(move?.copies ?? []), ...unusedDatabases];
    const keptOn = [...dataOn, databaseOn, ...aside.map(({ nodeId }) => nodeId)];
    const isNeeded = members.some(
      (node) => keptOn.includes(node.nodeId) || (!isOnline(node) && missed.includes(node.nodeId)),
    );
    return isSurplus || (!isNeeded && Date.parse(clock.wallIso()) - Date.parse(removedAt) > tombstoneMs);
  };

  const write = async (epoch: number, unchanged: Compare | Compare[], ops: Op[]): Promise<void> => {
    // Only the leader of the latest epoch may act (P6).
    await store.txn([await createFence(store, deps.selfNodeId).read(epoch), unchanged].flat(), ops);
  };

  /** A host that preflight refuses is left out, so that it does not delay the others. */
  const prepare = async ({ action, nodes }: Extract<Correction, { kind: 'catch-up' }>): Promise<DeployInput | null> => {
    const request = { service: name, action, by: 'the leader, for a straggler', isOperator: true };
    const all = await gather(deps, request, new Set(nodes.map(({ nodeId }) => nodeId)));
    const { order, refusals: found } = preflight(all);
    const refusals = found.filter(({ code }) => code !== 'already-at-target');
    if (refusals.length > 0 && JSON.stringify(refusals) !== lastWarning)
      logger.warn({ service: name, refusals }, 'hosts not brought up to date');
    lastWarning = JSON.stringify(refusals);
    const ready = order.filter(
      ({ nodeId, does }) =>
        (does === 'change' || does === 'retire') && !refusals.some((one) => (one.nodeId ?? nodeId) === nodeId),
    );
    return ready.length === 0 ? null : { ...all, stragglers: new Set(ready.map(({ nodeId }) => nodeId)) };
  };

  return {
    isDue: (definition, snapshot) =>
      adoptionsDue(definition ?? unknown, snapshot) !== null ||
      correctionOf(definition ?? unknown, snapshot) !== null ||
      isExpired(definition ?? unknown, snapshot),

    async clean(record) {
      // An old heartbeat must not cause a second deletion, which could hit the next upload.
      for (const { nodeId } of await cleanForRemoval(deps, record)) triedMs.set(nodeId, clock.nowMs());
      return { kind: 'ok', ms: 0 };
    },

    async reconcile(snapshot) {
      const { epoch, members } = snapshot;
      const { definition: stored, unchanged } = await readDefinition(store, name);
      const definition = stored ?? unknown;
      if (definition.running !== null) return null;
      const adoptions = adoptionsDue(definition, snapshot);
      if (adoptions !== null) {
        checked = { nodes: adoptions, atMs: clock.nowMs() };
        await recordAdoptions(deps, name, members);
        return null;
      }
      if (isExpired(definition, snapshot)) {
        await write(epoch, unchanged, [
          { remove: keys.definition(name) },
          { removeAll: keys.service(name) },
          { removeAll: keys.secretSets(name) },
          { removeAll: keys.schedulesOf(name) },
          { remove: keys.assignmentsOf(name) },
        ]);
        return null;
      }
      const correction = correctionOf(definition, snapshot);
      if (correction === null) return null;
      if (correction.kind === 'follow') {
        triedMs.set('', clock.nowMs());
        const next = await followHosts(deps, definition, correction, await readMembers(deps));
        if (next === null) return null;
        const claim = await followDomains(store, definition, next);
        await write(epoch, [unchanged, ...claim.compares], [definitionOp(claim.definition), ...claim.ops]);
        logger.warn(
          { service: name, release: next.current },
          'service is managed with the release on most of its hosts',
        );
        return null;
      }
      if (correction.kind === 'record') {
        // Each node waits for its next turn, so that none can keep the leader writing.
        for (const { nodeId } of correction.localRollbacks) triedMs.set(nodeId, clock.nowMs());
        const localRollbacks = withRollbacks(definition.localRollbacks, correction.localRollbacks);
        await write(epoch, unchanged, [definitionOp({ ...definition, localRollbacks })]);
        logger.warn({ service: name, hosts: correction.localRollbacks }, 'hosts were rolled back locally');
        return null;
      }
      for (const { nodeId } of correction.nodes) triedMs.set(nodeId, clock.nowMs());
      if (correction.kind === 'catch-up') return prepare(correction);
      // A tombstone from a backup may be older than the data.
      const kept = definition.generation === generationOfEpoch(epoch) ? definition : { keepData: true as const };
      await cleanHosts(deps, correction.nodes, { service: name, epoch, kept });
      return null;
    },
  };
}

/** Returns the placement for a release that the store has lost. One with `data` must not spread to further hosts. */
function placementOfFound(
  definition: Definition,
  spec: ServiceSpec,
  confirmed: NodeInfo[],
  members: NodeInfo[],
): Placement {
  const { name, hosts } = definition;
  if (!spec.data?.length || !matchesAll(spec.hosts) || spec.unit !== undefined) return spec.hosts;
  if (hosts.byData && confirmed.some((node) => matchesPlacement(hosts, node))) return hosts;
  // With a domain, record-data-hosts.ts follows. Without one, 0.9.0 has placed such a service on all nodes.
  if (spec.domain !== undefined || (matchesAll(hosts) && currentData(definition) === 'some')) return spec.hosts;
  return pinnedTo(members.filter((node) => hasInstance(node, name)).map(({ nodeId }) => nodeId));
}

/** Returns a definition that includes every host that runs the service, or null if the heartbeats were out of date. */
async function followHosts(
  deps: GatherDeps,
  definition: Definition,
  { release, nodes }: Extract<Correction, { kind: 'follow' }>,
  members: NodeInfo[],
): Promise<Definition | null> {
  const { name, current, previous } = definition;
  const { reports } = await pollReports(deps, name, nodes);
  const confirmed = nodes.filter(({ nodeId }) => reports.get(nodeId)?.installed === release);
  const source = confirmed.find(({ role }) => role === 'voter') ?? confirmed[0];
  if (source === undefined) return null;
  let known = findRelease(definition, release);
  let { hosts } = definition;
  if (known === undefined) {
    const found = await deps.agents(source).call(name, 'inspect', { release }, { timeoutMs: inspectTimeoutMs });
    known = { ...asKnownRelease(found), ...(source.role === 'voter' ? {} : { fromWorkers: true }) };
    hosts = placementOfFound(definition, found.spec, confirmed, members);
  }
  if (enginesOf(known.settings).length > 0) hosts = pinnedTo([source.nodeId]);
  const unplaced = members.filter((node) => !hosts.byData && hasInstance(node, name) && !matchesPlacement(hosts, node));
  return {
    ...definition,
    ...databasesOn(source.nodeId, enginesOf(known.settings)),
    current: release,
    previous: release === current ? previous : current,
    releases: releasesWith(definition, known),
    hosts: { ...hosts, names: [...hosts.names, ...unplaced.map(({ nodeId }) => nodeId)] },
    stopped: nodes.every((node) => summaryOf(node, name)?.state === 'stopped'),
    removedAt: null,
    missed: [],
    installedOn: [
      ...new Set([
        ...(definition.installedOn ?? []),
        ...members.filter((node) => hasInstance(node, name)).map(({ nodeId }) => nodeId),
      ]),
    ],
    attempts: [],
    generation: null,
    ...(definition.secrets === undefined ? {} : { secrets: { ...definition.secrets, generation: null } }),
  };
}
