/**
 * The lifecycle of a voter. It starts its etcd member, registers with the cluster, and starts heartbeats, watches and
 * the leader election. On shutdown it hands the leadership and its workers over to other voters.
 */
import { keys } from '../../base/store-keys.ts';
import { answerClusterQueries } from '../../cluster/answer-queries.ts';
import { completeRecovery } from '../../cluster/complete-recovery.ts';
import { keepRaftLeaderHere } from '../../cluster/leadership/keep-raft-leader.ts';
import { checkClusterId, confirmMember, prepareEtcdStart } from '../../cluster/members/bootstrap.ts';
import { isNamed } from '../../cluster/members/bootstrap-files.ts';
import { holdersOf } from '../../cluster/members/news.ts';
import { registerMember } from '../../cluster/members/registration.ts';
import type { NodeConfig } from '../../config/node.ts';
import { asClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { ChangedKey, Store, Watch } from '../../ports/store.ts';
import { ingressOf } from '../ingress.ts';
import { rememberHolders, rememberOtherVoters } from './known-nodes.ts';
import type { RoleLifecycle, VoterParts } from './parts.ts';
import { attemptStep, shutdownStepMs } from './shutdown.ts';

/** Deadline for moving the Raft leader away, in ms. */
const moveAwayMs = 3_000;
/** Time for the workers to switch to other voters, in ms. */
const sendAwayMs = 1_500;

/** The running loops that the shutdown must stop. */
interface RunningLoops {
  hints: Hints;
  stopKeeper(): Promise<void>;
  /** Ends with `ending`. */
  leading: Promise<unknown>;
}

export function createVoterRole(parts: VoterParts): RoleLifecycle {
  const { clock, leadership, journal, heartbeat, membership, member } = parts;
  let loops: RunningLoops | null = null;
  return {
    updateEnded: answerClusterQueries(parts, parts.config.nodeId).updateEnded,
    async runningUpdate() {
      const record = await journal.current();
      return record === null ? null : { id: record.id, target: record.target.buildHash };
    },
    stepDown: leadership.stepDown,
    async start(signal, onUpdate) {
      void parts.repairReleases(signal);
      // This runs concurrently, because the member waits forever without the other voters.
      const mayParticipate = parts.mayParticipate(signal);
      if (!(await startMember(parts, signal)) || !(await mayParticipate) || signal.aborted) return;
      await joinCluster(parts, signal);
      if (!signal.aborted) loops = startLoops(parts, onUpdate);
    },
    async handOver() {
      if (member !== null) await attemptStep(clock, moveAwayMs, moveRaftLeaderAway(parts));
      await attemptStep(clock, shutdownStepMs, Promise.all([loops?.stopKeeper(), loops?.leading]));
      await attemptStep(clock, shutdownStepMs, leadership.resign());
      // Move the workers before their records expire with this lease, so that they never appear offline.
      await attemptStep(clock, sendAwayMs, parts.attached.sendAway(sendAwayMs));
    },
    async leave() {
      const stopping = [leadership.stop(), membership.stop(), loops?.hints.end()];
      await attemptStep(clock, shutdownStepMs, Promise.all([...stopping, heartbeat.stop({ revoke: true })]));
    },
    async close() {
      await member?.stop();
    },
  };
}

function startLoops(parts: VoterParts, onUpdate: () => void): RunningLoops {
  const { clock, logger, raft, journal, updater, leadership, config, membership, ending, workerNews } = parts;
  const { own: base, nodeId } = config;
  parts.heartbeat.start();
  membership.onChange((nodes) => {
    rememberHolders({ base, nodeId, logger }, holdersOf(nodes));
    rememberOtherVoters({ base, nodeId, logger }, nodes);
  });
  membership.start();
  leadership.start();
  parts.state.notReady = '';
  // React to operator requests and heartbeats at once. Polling covers the changes that no watch reports.
  const hints = watchPrefixes(parts, [keys.update, keys.nodes], (prefix, changed) => {
    if (prefix !== keys.update) {
      const nodeIds = changed?.map(({ key }) => key.slice(prefix.length));
      parts.deployments.hear(nodeIds);
      return updater.hear(nodeIds);
    }
    // The leader's own writes tell it nothing new.
    if (changed?.every(({ modRevision }) => journal.wrote(modRevision)) !== true) updater.wake();
    onUpdate();
    workerNews.hint();
  });
  onUpdate();
  leadership.onChange(() => {
    updater.wake();
    parts.deployments.wake();
  });
  const stopKeeper = keepRaftLeaderHere({
    raft,
    clock,
    logger,
    nodeId,
    everyMs: Math.max(10_000, 4 * config.heartbeatMs),
    mayMoveRaftLeader: async () => parts.member !== null && parts.isHealthy() && (await journal.current()) === null,
  });
  for (const each of [
    parts.backups.run,
    parts.notifications,
    parts.upkeep,
    parts.supersede,
    parts.admission,
    workerNews.run,
    parts.attached.run,
  ])
    void each(ending.signal);
  return {
    hints,
    stopKeeper,
    leading: Promise.all([updater.lead(ending.signal), parts.deployments.lead(ending.signal)]),
  };
}

/** Stopping the Raft leader blocks writes for seconds; moving it blocks them for milliseconds. */
export async function moveRaftLeaderAway({ raft, config, logger }: VoterParts): Promise<void> {
  const { nodeId } = config;
  if ((await raft.claimsRaftLeadership(nodeId)) === false) return;
  const peers = await raft.getPeers();
  if (!peers.some((one) => one.nodeId === nodeId && one.isRaftLeader)) return;
  const best = peers
    .filter((one) => one.nodeId !== nodeId && one.kind === 'voter' && one.healthy)
    .sort((one, two) => (two.appliedIndex ?? 0) - (one.appliedIndex ?? 0))[0];
  if (best === undefined) return;
  logger.info({ to: best.nodeId }, 'moving the Raft leader away');
  await raft.moveRaftLeader(best.nodeId);
}

/** Pause between attempts at a startup step, in ms. */
const startRetryMs = 250;

const peerOf = ({ etcd }: NodeConfig): string => (etcd === undefined || 'endpoints' in etcd ? '' : etcd.peer);

/**
 * Starts the etcd member, or reports why it must not start and returns false. A node never creates a cluster on its
 * own.
 */
export async function startMember(parts: VoterParts, signal: AbortSignal): Promise<boolean> {
  const { config, member, boot, state, logger } = parts;
  const { nodeId } = config;
  if (member === null) return true;
  const start = await retryStartStep(parts, signal, 'the Raft member is not started yet', async () => {
    await parts.etcdUsable();
    const planned = prepareEtcdStart(boot, nodeId, peerOf(config));
    if (planned.kind !== 'wait') {
      state.notReady = 'its etcd is not serving yet';
      await member.start();
    }
    return planned;
  });
  if (start === null) return false;
  if (start.kind === 'wait') {
    // No retry: etcd must not start on data that an operator is still restoring.
    state.notReady = `${start.reason}; ${start.next}`;
    logger.error({ reason: start.reason, next: start.next }, 'the Raft member is not started');
    return false;
  }
  await member.ready(signal).catch((thrown: unknown) => {
    if (!signal.aborted) throw thrown;
  });
  if (signal.aborted) return false;
  await retryStartStep(parts, signal, 'cannot record that the etcd member is serving', async () =>
    confirmMember(boot, nodeId),
  );
  state.memberId = await parts.ownMemberId().catch(() => null);
  return true;
}

/** Joins the cluster. While it is unreachable, waits and reports the reason. */
export async function joinCluster(parts: VoterParts, signal: AbortSignal): Promise<void> {
  const clusterId = await retryStartStep(parts, signal, 'waiting for the cluster', async () => {
    const id = await checkClusterId(parts.store, parts.clock, parts.boot);
    await completeRecovery({ ...parts, data: parts.boot.data, nodeId: parts.config.nodeId });
    await registerSelf(parts);
    return id;
  });
  if (clusterId !== null) parts.logger.info({ clusterId }, 'joined');
}

async function registerSelf({ config, boot, store, version, release }: VoterParts): Promise<void> {
  const { nodeId, role, advertise: address } = config;
  const approved = isNamed(boot, nodeId);
  const { protocol } = version;
  const member = { nodeId, address, role, approved, protocol, release: { ...release } };
  await registerMember(store, { ...member, ingress: ingressOf(config) });
}

/**
 * Retries `work` until it succeeds, because exiting would cost a good release one of its starts on trial. The node's
 * health shows the reason meanwhile, and each reason is logged once. Returns null if `signal` aborts first.
 */
async function retryStartStep<T>(
  { state, logger, clock }: VoterParts,
  signal: AbortSignal,
  waiting: string,
  work: () => Promise<T>,
): Promise<T | null> {
  for (let lastError = ''; !signal.aborted;) {
    try {
      return await work();
    } catch (thrown) {
      const error = asClusterError(thrown);
      state.notReady = `${error.message}${error.detail.next === undefined ? '' : `; ${error.detail.next}`}`;
      if (lastError !== error.message) logger.warn({ err: error.toJSON() }, waiting);
      lastError = error.message;
      await clock.sleep(startRetryMs, signal);
    }
  }
  return null;
}

/** Pause between attempts to open a watch, in ms. Polling finds the changes meanwhile. */
const watchRetryMs = 1_000;

export interface HintDeps {
  store: Store;
  clock: Clock;
  logger: Logger;
}

export interface Hints {
  /** Stops the hints, and resolves when every watch is closed. Never rejects. */
  end(): Promise<void>;
}

/**
 * Calls `onHint` when a key below a prefix may have changed. Watches are only hints: a failed one is retried, and never
 * stops or blocks the node.
 */
export function watchPrefixes(
  deps: HintDeps,
  prefixes: readonly string[],
  onHint: (prefix: string, changed?: ChangedKey[]) => void,
): Hints {
  const stopping = new AbortController();
  const watches: Watch[] = [];
  const hint = (prefix: string, changed?: ChangedKey[]): void => {
    if (!stopping.signal.aborted) onHint(prefix, changed);
  };
  const trying = prefixes.map(async (prefix) => {
    const watch = await watchWithRetry(deps, prefix, (changed) => hint(prefix, changed), stopping.signal);
    if (watch === null) return;
    watches.push(watch);
    if (stopping.signal.aborted) await watch.close(); // It came too late for `end`.
  });
  return {
    async end() {
      stopping.abort();
      await Promise.allSettled([...watches.map((watch) => watch.close()), ...trying]);
    },
  };
}

/** Retries until the watch is open. Returns null if `stopping` aborts first. Never rejects. */
async function watchWithRetry(
  { store, clock, logger }: HintDeps,
  prefix: string,
  hint: (changed?: ChangedKey[]) => void,
  stopping: AbortSignal,
): Promise<Watch | null> {
  for (let failed = false; !stopping.aborted; failed = true) {
    try {
      const watch = await store.watch(prefix, hint);
      if (failed) hint(); // Changes before the watch opened were missed.
      return watch;
    } catch (thrown) {
      if (!failed) logger.warn({ err: asClusterError(thrown).toJSON(), prefix }, 'cannot watch the store, retrying');
      await clock.sleep(watchRetryMs, stopping);
    }
  }
  return null;
}
