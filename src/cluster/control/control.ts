/**
 * Implements the Control API for the CLI and MCP. Any voter serves reads and event streams from the replicated store.
 * For a request that only the leader can serve, it names the leader, and the client connects there with its own
 * certificate (design/access.md). src/api/control-client.ts implements the same interface on the client.
 */

import { isBuildHash } from '../../base/build-hash.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { ClientPool } from '../../ports/agent.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Membership } from '../../ports/membership.ts';
import type { Raft } from '../../ports/raft.ts';
import type { VersionInfo } from '../../ports/release-info.ts';
import type { Store } from '../../ports/store.ts';
import type { EventDraft, Rollout } from '../../rollout/record.ts';
import type { Change } from '../../rollout/strategy.ts';
import type { Journal } from '../journal/journal.ts';
import { lastNotifications } from '../notifications/outbox.ts';
import type { RebootResult } from '../reboot/api.ts';
import type { UpdateRecord } from '../update/record.ts';
import type { RollingUpdater } from '../updater.ts';
import { withGap, withGaps } from '../write-gaps.ts';
import type { Control, ControlAction } from './control-api.ts';
import { endpointsOf } from './endpoints.ts';
import { refuseLatePause } from './late-pause.ts';
import { listReleases, readStatus } from './read-status.ts';
import { readTargets } from './targets.ts';

export interface ControlDeps
  extends Pick<Control, 'changeMembers' | 'changeNotices' | 'openSession' | 'checkCertificate'> {
  selfNodeId: string;
  clientPool: ClientPool;
  clusterId: string;
  store: Store;
  journal: Journal;
  membership: Membership;
  raft: Raft;
  clock: Clock;
  updater: RollingUpdater;
  heartbeatMs: number;
  /** Reads version.json of a release on this node; null if the node does not have it. */
  describeRelease(buildHash: string): Promise<VersionInfo | null>;
  approveMember(nodeId: string): Promise<void>;
}

export function createControl(deps: ControlDeps): Control {
  const { journal, updater } = deps;

  const controlUpdate = async (id: string, action: ControlAction, by: string, why: string): Promise<UpdateRecord> => {
    const update = await resolveId(journal, id);
    const asked = journal.request(update, (now) => {
      const refusal = action === 'pause' ? refuseLatePause(now) : null;
      if (refusal !== null) throw refusal;
      return recordRequest(now, action, by, why);
    });
    const record = await asked.catch(async (thrown) => {
      throw action === 'revert' ? await explainLateRevert(journal, update, asClusterError(thrown)) : thrown;
    });
    updater.wake();
    return record;
  };

  return {
    status: () => readStatus(deps),
    endpoints: async () => {
      const [cluster, nodes] = await Promise.all([deps.raft.leadership(), deps.membership.getAllNodes()]);
      return endpointsOf({ cluster, nodes });
    },
    targets: () => readTargets(deps),
    plan: (request) => atLeader(deps, () => updater.preflight(request)),
    start: (request) => atLeader(deps, async () => (await updater.start(request)).record),
    async *watch(updateId, after, signal) {
      yield* journal.follow((await getUpdate(journal, updateId)).id, after, signal);
    },
    listUpdates: async (limit) => withGaps(deps.store, await journal.list(limit)),
    getUpdate: async (updateId) => withGap(deps.store, await getUpdate(journal, updateId)),
    controlUpdate,
    listReleases: () => listReleases(deps),
    setQuarantine: async (buildHash, quarantined, by, why) => {
      if (!isBuildHash(buildHash)) {
        const next = '`claudecluster releases list` shows the hashes';
        throw new ClusterError('usage', 'the full hash of the release is required', {
          seen: buildHash,
          wanted: '64 hex digits',
          next,
        });
      }
      const at = deps.clock.wallIso();
      await journal.setQuarantine(quarantined ? { buildHash, why, at, by, evidence: null } : { buildHash, lift: true });
    },
    approveNode: (nodeId) => deps.approveMember(nodeId),
    changeMembers: (request, by) => deps.changeMembers(request, by),
    manageReboots(request, by) {
      const serve = (): Promise<RebootResult> => {
        if (updater.reboots === undefined) throw new ClusterError('refused', 'this cluster cannot reboot its hosts');
        return updater.reboots.serve(request, by);
      };
      return atLeader(deps, serve);
    },
    listNotices: (limit) => lastNotifications(deps.store, limit),
    changeNotices: (request, by) => deps.changeNotices(request, by),
    openSession: (request, opener) => deps.openSession(request, opener),
    checkCertificate: (request) => deps.checkCertificate(request),
  };
}

/** '' is the running update, or else the last one. */
async function resolveId(journal: Journal, updateId: string): Promise<string> {
  if (updateId !== '') return updateId;
  const id = (await journal.current())?.id ?? (await journal.list(1))[0]?.id;
  if (id === undefined)
    throw new ClusterError('not-found', 'no update has run yet', { next: '`claudecluster update`' });
  return id;
}

/** Throws 'not-found'. */
async function getUpdate(journal: Journal, updateId: string): Promise<UpdateRecord> {
  const id = await resolveId(journal, updateId);
  const record = await journal.get(id);
  if (record !== null) return record;
  throw new ClusterError('not-found', `there is no update ${id}`, { seen: id, next: '`claudecluster updates list`' });
}

/** Records an operator's request, which the leader acts on at the next safe point. */
export function recordRequest<R extends Rollout>(now: R, action: ControlAction, by: string, why: string): Change<R> {
  const resumes = action === 'resume';
  const requested = resumes ? null : action;
  if (now.kind === 'reboot' && action === 'revert') throw noRevert(now.id);
  refuseBeyondEventLimit(now, requested);
  const text = `${by} asked to ${action}${why === '' ? '' : `: ${why}`}`;
  const event: EventDraft = { kind: 'step', nodeId: null, text };
  return {
    record: { ...now, requested, canaryPassed: now.canaryPassed || (resumes && !liftsEarlyPause(now)) },
    events: [event],
    quarantine: null,
  };
}

/**
 * A finished update accepts no requests. For a revert, the error explains how to return to the previous release (P8).
 */
async function explainLateRevert(journal: Journal, id: string, error: ClusterError): Promise<ClusterError> {
  const ended = error.code === 'not-found' ? await journal.get(id) : null;
  if (ended === null) return error;
  if (ended.kind === 'reboot') return noRevert(id);
  const updated = ended.tasks.filter((task) => task.direction === 'forward' && task.phase === 'committed');
  const [before, ...others] = new Set(updated.map((task) => task.from?.buildHash));
  const release = before !== undefined && others.length === 0 ? before.slice(0, 12) : 'HASH';
  return new ClusterError('not-found', `update ${id} has ended: only a running update can be reverted`, {
    seen: `it has ended: ${ended.outcome}`,
    wanted: 'a running update',
    next: `update to the previous release: \`claudecluster update ${release}\`; \`claudecluster releases list\` shows what the nodes have`,
  });
}

const noRevert = (id: string): ClusterError =>
  new ClusterError('refused', `${id} is a reboot, which cannot be reverted`, {
    next: "`claudecluster updates abort` spares the remaining hosts; boot a previous kernel from the host's console",
  });

/** A resume before the first node is updated does not approve the canary, because the operator has not seen it yet. */
function liftsEarlyPause({ requested, tasks, deployment }: Rollout & Pick<UpdateRecord, 'deployment'>): boolean {
  const hasShare = deployment?.canaryShare !== undefined && deployment.beside?.healthyAfterMs !== undefined;
  return requested === 'pause' && !hasShare && !tasks.some((task) => task.phase === 'committed');
}

/** Runs `work` if this node is the leader. Throws 'no-leader', or 'not-leader' naming the leader. */
export async function atLeader<T>(
  deps: Pick<ControlDeps, 'selfNodeId' | 'membership'> & { raft: Pick<Raft, 'leadership'> },
  work: () => Promise<T>,
): Promise<T> {
  const { leader } = await deps.raft.leadership();
  if (leader === deps.selfNodeId) return work();
  const info = (await deps.membership.getAllNodes()).find((node) => node.nodeId === leader);
  if (leader === null || info === undefined || info.status === 'offline') {
    throw new ClusterError('no-leader', 'the cluster has no leader right now', {
      seen: leader === null ? 'no node holds the leadership lease' : `${leader} is ${info?.status ?? 'unknown'}`,
      wanted: 'a leader',
      next: 'try again in a few seconds: `claudecluster status`',
    });
  }
  throw notLeader(deps.selfNodeId, { nodeId: leader, address: info.address });
}

function notLeader(nodeId: string, leader: { nodeId: string; address: string }): ClusterError {
  return new ClusterError('not-leader', `${nodeId} is not the leader; the leader is ${leader.nodeId}`, {
    nodeId,
    seen: nodeId,
    wanted: leader.nodeId,
    next: `ask ${leader.nodeId} at ${leader.address}`,
    leader,
  });
}

/**
 * Limits the events of an update, so that repeated requests cannot fill the store. An update of 1,300 nodes, the
 * maximum, has about 16,000.
 */
const maxEvents = 50_000;

/**
 * Beyond the event limit, throws ClusterError 'refused' for a pause or a request that changes nothing. An update can
 * always be resumed or ended.
 */
function refuseBeyondEventLimit(
  { id, lastEvent, requested: before }: Rollout,
  request: UpdateRecord['requested'],
): void {
  if (lastEvent < maxEvents || (request !== 'pause' && request !== before)) return;
  throw new ClusterError('refused', `update ${id} has received too many requests`, {
    seen: `${lastEvent} events`,
    wanted: `at most ${maxEvents}`,
    next: 'let it continue, or abort it: `claudecluster updates abort`',
  });
}
