/**
 * Reads the status of the cluster and of its releases for clients, from the replicated store and the nodes' health
 * checks. The leader makes its own observations for an update.
 */
import pMap from 'p-map';
import { quotaBytes } from '../../base/store-limits.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { ClientPool, LiveWait, NodeHealth } from '../../ports/agent.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Membership, NodeInfo } from '../../ports/membership.ts';
import type { Raft } from '../../ports/raft.ts';
import type { VersionInfo } from '../../ports/release-info.ts';
import type { Store } from '../../ports/store.ts';
import { readBackupStatus } from '../backups.ts';
import type { Journal } from '../journal/journal.ts';
import { readCaProgress } from '../members/ca-steps.ts';
import { readAudience } from '../notifications/audience.ts';
import { lagOf } from '../observe.ts';
import { readRebootSchedule } from '../reboot/reboots.ts';
import { quorumWithout } from '../update/observation.ts';
import type { UpdateRecord } from '../update/record.ts';
import { etcdWarnings } from '../voters/etcd-versions.ts';
import { withGap } from '../write-gaps.ts';
import type { ReleaseRow } from './control-api.ts';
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
  const readNodes = async () => {
    const infos = await deps.membership.getAllNodes();
    return { infos, checks: await checkNodesHealth(deps.clientPool, infos.filter(needsHealthCheck)) };
  };
  const [{ infos, checks }, peers, term, leadership, update, release, voterHold, backup, cas, audience, schedule] =
    await Promise.all([
      readNodes(),
      deps.raft.getPeers(),
      deps.raft.term(),
      deps.raft.leadership(),
      deps.journal
        .current()
        .then((record) => (record === null ? null : withGap(deps.store, record)))
        .catch(problemOf),
      deps.journal.committedRelease(),
      deps.journal.voterHold(),
      readBackupStatus(deps.store),
      readCaProgress(deps.store),
      readAudience(deps.store),
      readRebootSchedule(deps.store),
    ]);
  const nowMs = Date.parse(deps.clock.wallIso());
  const nodes = infos.map((info): NodeStatusView => {
    const check = checks.get(info.nodeId);
    const lag = lagOf(info.nodeId, peers);
    const warnings = etcdWarnings(info.nodeId, check?.health?.nextEtcd, peers);
    const known = viewOf(info, nowMs);
    if (lag !== null) known.lag = lag;
    if (warnings.length > 0) known.warnings = warnings;
    if (check === undefined) return known;
    const { health, error } = check;
    return {
      ...known,
      release: health?.release ?? info.release,
      trial: health?.trial ?? null,
      incarnation: health?.incarnation ?? info.incarnation,
      healthy: health?.healthy ?? false,
      reasons: health?.reasons ?? [`no answer: ${error}`],
    };
  });
  const leader = checks.get(leadership.leader ?? '')?.health;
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
      : { update: withLiveWait(update, leader?.waitsFor) }),
    ...(voterHold === null
      ? {}
      : { byHand: { nodeId: voterHold.nodeId, updateId: voterHold.updateId, at: voterHold.at } }),
    ...(cas === null ? {} : { cas }),
    ...(schedule && { rebootSchedule: schedule }),
    ...(backup.last === null && backup.problem === null ? {} : { backup }),
    notified: audience(leader?.hasNotificationHook),
    release: release?.buildHash ?? null,
  };
}

/** Skips workers whose record shows them healthy: there may be 1,000, and clients poll every second (P12). */
function needsHealthCheck({ role, status, healthy, trial }: NodeInfo): boolean {
  return role !== 'worker' || status !== 'active' || healthy !== true || trial !== null;
}

/** The status of a node according to its record. */
function viewOf(info: NodeInfo, nowMs: number): NodeStatusView {
  const { nodeId, role, status, address, release, incarnation, lastSeenMsAgo, via, host, clockAheadMs } = info;
  return {
    nodeId,
    role,
    status,
    address,
    release,
    incarnation,
    lastSeenMsAgo,
    ...(via === undefined ? {} : { via }),
    ...(info.publicAddresses && { publicAddresses: info.publicAddresses }),
    ...(host === undefined ? {} : { host }),
    ...expiryOf(info, nowMs),
    ...(clockAheadMs === undefined ? {} : { clockAheadMs }),
    ...(info.lowDisks && { lowDisks: info.lowDisks }),
    ...(info.pressures && { pressures: info.pressures }),
    ...(info.rebootNeed && { rebootNeed: info.rebootNeed }),
    trial: null,
    healthy: info.healthy === true,
    reasons: [],
  };
}

/** The expiry date of the certificate, and the days left, rounded down to a tenth. */
function expiryOf({ certificate }: NodeInfo, nowMs: number): Pick<NodeStatusView, 'certificate'> {
  if (certificate === undefined) return {};
  const { until, cas } = certificate;
  const rotation = cas === undefined ? {} : { cas };
  return { certificate: { ...rotation, until, daysLeft: Math.floor((Date.parse(until) - nowMs) / 8_640_000) / 10 } };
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

interface ReleaseRowsDeps extends Pick<StatusDeps, 'journal' | 'membership' | 'clientPool'> {
  /** Reads version.json of a release on this node; null if the node does not have it. */
  describeRelease(buildHash: string): Promise<VersionInfo | null>;
}

/** Every release that a node has, or that is quarantined or committed; the newest first. */
export async function listReleases(deps: ReleaseRowsDeps): Promise<ReleaseRow[]> {
  const [infos, quarantined, committed] = await Promise.all([
    deps.membership.getAllNodes(),
    deps.journal.quarantined(),
    deps.journal.committedRelease(),
  ]);
  const checks = await checkNodesHealth(deps.clientPool, infos);
  const rows = new Map<string, ReleaseRow>();
  const row = (buildHash: string): ReleaseRow => rows.getOrInsertComputed(buildHash, () => emptyRow(buildHash));
  for (const info of infos) {
    const health = checks.get(info.nodeId)?.health ?? null;
    if (health === null) continue;
    for (const hash of health.staged) row(hash).onNodes.push(info.nodeId);
    const running = row(health.release.buildHash);
    running.runningOn.push(info.nodeId);
    running.version = health.release.version;
    running.gitCommit = health.release.gitCommit;
  }
  for (const entry of quarantined) {
    row(entry.buildHash).quarantine = { why: entry.why, at: entry.at, by: entry.by, evidence: entry.evidence };
  }
  if (committed !== null) row(committed.buildHash).committed = true;
  for (const one of rows.values()) {
    const version = await deps.describeRelease(one.buildHash);
    if (version === null) continue;
    Object.assign(one, { version: version.version, gitCommit: version.gitCommit, builtAt: version.builtAt });
  }
  return [...rows.values()].sort((one, two) => (one.builtAt < two.builtAt ? 1 : -1));
}

function emptyRow(buildHash: string): ReleaseRow {
  return {
    buildHash,
    version: '',
    gitCommit: '',
    builtAt: '',
    onNodes: [],
    runningOn: [],
    committed: false,
    quarantine: null,
  };
}

/** Timeout of one health check, ms. It is short because a user is waiting. */
const healthTimeoutMs = 1_500;
/** How many nodes are checked concurrently. */
const maxConcurrentChecks = 64;

export interface NodeHealthResult {
  health: NodeHealth | null;
  /** Why the health check failed. */
  error: string;
}

/** Checks the health of each node, and returns the results by nodeId. Never throws. */
async function checkNodesHealth(clientPool: ClientPool, nodes: NodeInfo[]): Promise<Map<string, NodeHealthResult>> {
  const check = async ({ nodeId, address }: NodeInfo): Promise<[string, NodeHealthResult]> => {
    try {
      const health = await clientPool.getConnection(address, nodeId).healthCheck(healthTimeoutMs);
      return [nodeId, { health, error: '' }];
    } catch (thrown) {
      return [nodeId, { health: null, error: asClusterError(thrown).message }];
    }
  };
  return new Map(await pMap(nodes, check, { concurrency: maxConcurrentChecks }));
}
