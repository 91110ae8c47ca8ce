/**
 * What CLI and MCP can ask of any node. Reads are answered from the replicated store here; for what only the leader can do
 * a node says who that is, and the client goes there with its own certificate (ADR 27). The same interface stands at the
 * other end of the wire (src/grpc/control-client.ts).
 */

import { isBuildHash } from '../../base/build-hash.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { MemberAnswer, MemberRequest } from '../../members/member-request.ts';
import type { Opener, SessionAnswer, SessionRequest } from '../../members/page-session.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Membership } from '../../ports/membership.ts';
import type { Raft } from '../../ports/raft.ts';
import type { VersionInfo } from '../../ports/releases.ts';
import type { Store } from '../../ports/store.ts';
import type { Journal } from '../journal/journal.ts';
import { lastLetters } from '../notices/outbox.ts';
import type { NoticeAnswer, NoticeRequest } from '../notices/request.ts';
import type { EventDraft } from '../update/event.ts';
import type { UpdateRecord } from '../update/record.ts';
import type { UpdatePlan } from '../update/update-plan.ts';
import type { RollingUpdater } from '../updater.ts';
import { withGap, withGaps } from '../write-gaps.ts';
import type { Control, ControlAction, StartRequest } from './control-api.ts';
import { refuseLongStory } from './long-story.ts';
import { explainSilence, type LostQuorumDeps } from './lost-quorum.ts';
import { readStatus } from './read-status.ts';
import { listReleases } from './release-rows.ts';
import { getUpdate, resolveId, watchUpdate } from './watch-update.ts';

export interface ControlDeps extends LostQuorumDeps {
  clusterId: string;
  store: Store;
  journal: Journal;
  membership: Membership;
  raft: Raft;
  clock: Clock;
  updater: RollingUpdater;
  heartbeatMs: number;
  /**
   * Connects to the leader to forward one request; the connection is closed afterwards. Only 0.1.0 clients need this,
   * because they do not contact the leader themselves. null: requests are not forwarded.
   */
  controlAt: ((leader: { nodeId: string; address: string }) => Control & { close(): void }) | null;
  /** Reads version.json of a release on this node; null if the node does not have it. */
  describeRelease(buildHash: string): Promise<VersionInfo | null>;
  approveMember(nodeId: string): Promise<void>;
  changeMembers(request: MemberRequest, by: string): Promise<MemberAnswer>;
  changeNotices(request: NoticeRequest, by: string): Promise<NoticeAnswer>;
  openSession(request: SessionRequest, opener: Opener): Promise<SessionAnswer>;
  checkCertificate: Control['checkCertificate'];
}

export function createControl(deps: ControlDeps): Control {
  const { journal, updater } = deps;

  const plan = (request: StartRequest): Promise<UpdatePlan> =>
    atLeader(
      deps,
      () => updater.preflight(request),
      (leader) => leader.plan(request),
    );

  const start = (request: StartRequest): Promise<UpdateRecord> =>
    atLeader(
      deps,
      async () => (await updater.start(request)).record,
      (leader) => leader.start(request),
    );

  const controlUpdate = async (id: string, action: ControlAction, by: string, why: string): Promise<UpdateRecord> => {
    const update = await resolveId(journal, id);
    const asked = journal.request(update, (now) => {
      const resumes = action === 'resume';
      const requested = resumes ? null : action;
      refuseLongStory(now, requested);
      const text = `${by} asked to ${action}${why === '' ? '' : `: ${why}`}`;
      const event: EventDraft = { kind: 'step', nodeId: null, text };
      return {
        record: { ...now, requested, canaryPassed: now.canaryPassed || (resumes && !liftsEarlyPause(now)) },
        events: [event],
        quarantine: null,
      };
    });
    const record = await asked.catch(async (thrown) => {
      throw action === 'revert' ? await revertedLate(journal, update, asClusterError(thrown)) : thrown;
    });
    updater.wake();
    return record;
  };

  return {
    status: () =>
      readStatus(deps).catch(async (thrown) => {
        throw await explainSilence(deps, asClusterError(thrown));
      }),
    plan,
    start,
    watch: (updateId, after, signal) => watchUpdate(deps, updateId, after, signal),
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
    listNotices: (limit) => lastLetters(deps.store, limit),
    changeNotices: (request, by) => deps.changeNotices(request, by),
    openSession: (request, opener) => deps.openSession(request, opener),
    checkCertificate: (request) => deps.checkCertificate(request),
  };
}

/**
 * A finished update accepts no requests. For a revert, the error explains how to return to the previous release (P8).
 */
async function revertedLate(journal: Journal, id: string, error: ClusterError): Promise<ClusterError> {
  const ended = error.code === 'not-found' ? await journal.get(id) : null;
  if (ended === null) return error;
  const updated = ended.tasks.filter((task) => task.direction === 'forward' && task.phase === 'committed');
  const [before, ...others] = new Set(updated.map((task) => task.from?.buildHash));
  const release = before !== undefined && others.length === 0 ? before.slice(0, 12) : 'HASH';
  return new ClusterError('not-found', `update ${id} has ended: only a running update can be reverted`, {
    seen: `it has ended: ${ended.outcome}`,
    wanted: 'a running update',
    next: `update to the previous release: \`claudecluster update ${release}\`; \`claudecluster releases list\` shows what the nodes have`,
  });
}

/** A resume before the first node is updated does not approve the canary, because the operator has not seen it yet. */
function liftsEarlyPause({ requested, tasks }: UpdateRecord): boolean {
  return requested === 'pause' && !tasks.some((task) => task.phase === 'committed');
}

/** Runs `here` on the leader, or forwards with `there`. Throws 'no-leader', or 'not-leader' naming the leader. */
async function atLeader<T>(
  deps: ControlDeps,
  here: () => Promise<T>,
  there: (control: Control) => Promise<T>,
): Promise<T> {
  const { leader } = await deps.raft.leadership();
  if (leader === deps.selfNodeId) return here();
  const info = (await deps.membership.getAllNodes()).find((node) => node.nodeId === leader);
  if (leader === null || info === undefined || info.status === 'offline') {
    throw new ClusterError('no-leader', 'the cluster has no leader right now', {
      seen: leader === null ? 'no node holds the leadership lease' : `${leader} is ${info?.status ?? 'unknown'}`,
      wanted: 'a leader',
      next: 'try again in a few seconds: `claudecluster status`',
    });
  }
  const named = { nodeId: leader, address: info.address };
  if (deps.controlAt === null) throw notLeader(deps.selfNodeId, named);
  const other = deps.controlAt(named);
  try {
    return await there(other);
  } finally {
    other.close();
  }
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
