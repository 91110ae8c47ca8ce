/** The status of the cluster, from the replicated store and from each node's own answer. */
import { quotaBytes } from '../../base/store-limits.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { readCaProgress } from '../../members/ca-steps.ts';
import type { ClientPool, LiveWait } from '../../ports/agent.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Membership, NodeInfo } from '../../ports/membership.ts';
import type { Raft } from '../../ports/raft.ts';
import type { Store } from '../../ports/store.ts';
import { readBackupNews } from '../aftercare/backups.ts';
import type { Journal } from '../journal/journal.ts';
import { lagOf } from '../lag.ts';
import { quorumWithout } from '../update/quorum.ts';
import type { UpdateRecord } from '../update/record.ts';
import { etcdWarnings } from '../voters/etcd-versions.ts';
import { withGap } from '../write-gaps.ts';
import { lookAtNodes } from './look-at-nodes.ts';
import type { ClusterStatus, NodeStatusView } from './status.ts';

interface StatusDeps {
  clusterId: string;
  journal: Journal;
  membership: Membership;
  raft: Raft;
  clientPool: ClientPool;
  store: Pick<Store, 'get' | 'list'>;
  clock: Pick<Clock, 'wallIso'>;
}

/** Throws ClusterError 'unavailable'. */
export async function readStatus(deps: StatusDeps): Promise<ClusterStatus> {
  const infosAndLooks = async () => {
    const infos = await deps.membership.getAllNodes();
    return { infos, checks: await lookAtNodes(deps.clientPool, infos.filter(needsAsking)) };
  };
  const [{ infos, checks }, peers, term, leadership, update, release, byHand, backup, cas] = await Promise.all([
    infosAndLooks(),
    deps.raft.getPeers(),
    deps.raft.term(),
    deps.raft.leadership(),
    deps.journal
      .current()
      .then((record) => (record === null ? null : withGap(deps.store, record)))
      .catch(problemOf),
    deps.journal.committedRelease(),
    deps.journal.byHand(),
    readBackupNews(deps.store),
    readCaProgress(deps.store),
  ]);
  const nowMs = Date.parse(deps.clock.wallIso());
  const nodes = infos.map((info): NodeStatusView => {
    const look = checks.get(info.nodeId);
    const lag = lagOf(info.nodeId, peers);
    const warnings = etcdWarnings(info.nodeId, look?.health?.nextEtcd, peers);
    const known = {
      ...viewOf(info, nowMs),
      ...(lag === null ? {} : { lag }),
      ...(warnings.length === 0 ? {} : { warnings }),
    };
    if (look === undefined) return known;
    const { health, error } = look;
    return {
      ...known,
      release: health?.release ?? info.release,
      trial: health?.trial ?? null,
      incarnation: health?.incarnation ?? info.incarnation,
      healthy: health?.healthy ?? false,
      reasons: health?.reasons ?? [`no answer: ${error}`],
    };
  });
  const quorum = quorumWithout({ peers, nodes: infos }, null);
  const bytes = Math.max(0, ...peers.map(({ storeBytes = 0 }) => storeBytes));
  return {
    cluster: {
      id: deps.clusterId,
      leader: leadership.leader,
      epoch: leadership.epoch,
      raftLeader: peers.find((peer) => peer.isRaftLeader)?.nodeId ?? null,
      term,
      voters: quorum.voters,
      healthyVoters: quorum.healthyOthers,
      quorum: quorum.quorum,
      ...(bytes === 0 ? {} : { store: { bytes, quotaBytes } }),
    },
    nodes,
    ...(update instanceof ClusterError
      ? { update: null, updateProblem: update.toJSON() }
      : { update: withLiveWait(update, checks.get(leadership.leader ?? '')?.health?.waitsFor) }),
    ...(byHand === null ? {} : { byHand: { nodeId: byHand.nodeId, updateId: byHand.updateId, at: byHand.at } }),
    ...(cas === null ? {} : { cas }),
    ...(backup.last === null && backup.problem === null ? {} : { backup }),
    release: release?.buildHash ?? null,
  };
}

/** Skips workers whose record shows them healthy: there may be 1,000, and clients poll every second (P12). */
function needsAsking({ role, status, healthy, trial }: NodeInfo): boolean {
  return role !== 'worker' || status !== 'active' || healthy !== true || trial !== null;
}

/** The status of a node according to its record. */
function viewOf(info: NodeInfo, nowMs: number): NodeStatusView {
  const { nodeId, role, status, address, release, incarnation, lastSeenMsAgo, via, host, clockAheadMs } = info;
  const known = { nodeId, role, status, address, release, incarnation, lastSeenMsAgo };
  const more = {
    ...(via === undefined ? {} : { via }),
    ...(host === undefined ? {} : { host }),
    ...endOf(info, nowMs),
    ...(clockAheadMs === undefined ? {} : { clockAheadMs }),
  };
  return { ...known, ...more, trial: null, healthy: info.healthy === true, reasons: [] };
}

/** The expiry of the certificate, rounded down to a tenth of a day. */
function endOf({ certificate }: NodeInfo, nowMs: number): Pick<NodeStatusView, 'certificate'> {
  if (certificate === undefined) return {};
  const { until, cas } = certificate;
  const word = cas === undefined ? {} : { cas };
  return { certificate: { ...word, until, daysLeft: Math.floor((Date.parse(until) - nowMs) / 8_640_000) / 10 } };
}

/** Uses the wait that the leader reports now. The one in the record is a few seconds old. */
function withLiveWait(update: UpdateRecord | null, wait: LiveWait | undefined): UpdateRecord | null {
  if (update === null || wait?.updateId !== update.id) return update;
  const { updateId: _, ...waiting } = wait;
  return { ...update, waiting };
}

/** An unreadable update record is shown as a problem, and does not hide the rest of the status. */
function problemOf(thrown: unknown): ClusterError {
  const error = asClusterError(thrown);
  if (error.code !== 'operator-needed') throw error;
  return error;
}
