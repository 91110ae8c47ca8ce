/**
 * RollingUpdater rolls a release out to the cluster, one voter at a time, and rolls back a node that fails its trial.
 * It repeats one cycle: observe, plan, record, act.
 *
 * One update runs through these files, in this order:
 *    1. updater.ts                      accepts the request
 *    2. update/preflight.ts             computes the plan and the initial record (pure)
 *    3. update/refusals.ts              finds every reason not to begin (pure)
 *    4. journal/journal.ts              creates the record in etcd
 *    5. strategy.ts                     hands the files below to the rollout engine, which runs the cycle
 *    6. observe.ts                      gathers the state of the cluster into one plain value
 *    7. update/plan-update.ts           chooses the next step: staging, the next node, or the end (pure)
 *    8. update/gates.ts                 decides whether that node may stop now (pure)
 *    9. update/plan-node.ts             chooses the next step of that node (pure)
 *   10. update/soak.ts                  decides whether it may be committed (pure)
 *   11. update/change.ts                adds the reserved voter and the blame to the record (pure)
 *   12. execute.ts                      runs the step on a node
 *   13. quorum-check.ts                 checks the quorum again, on the node that is about to stop
 *   14. raft.ts                         moves the Raft leader off that node
 *   15. leadership/leadership.ts        hands the leadership over, so that the leader is updated last
 *
 * A node that fails continues in update/plan-rollback.ts. The data that they pass to each other is defined in:
 *   update/record.ts, update/observation.ts, update/options.ts, update/waits.ts, update/features.ts
 *
 * They also use cluster state that outlives the update:
 *   journal/committed-release.ts, journal/agreed-protocol.ts, journal/service-formats.ts,
 *   journal/probation-rollbacks.ts, leadership/leader-state.ts
 *
 * Other subsystems are only consulted (voter-hold.ts, backups.ts, members/, voters/), run between updates (reconcilers/),
 * or reuse the cycle (reboot/).
 */

import { refusedBy } from '../base/refusal.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import type { ClientPool, LiveWait } from '../ports/agent.ts';
import type { Clock } from '../ports/clock.ts';
import type { Logger } from '../ports/logger.ts';
import type { Membership, NodeInfo } from '../ports/membership.ts';
import type { Raft } from '../ports/raft.ts';
import type { LocalReleases } from '../ports/release-info.ts';
import { readsAllFields } from '../release/service-spec.ts';
import { backOffMs, Drive } from '../rollout/drive.ts';
import { currentTask, inFlightPhases } from '../rollout/record.ts';
import { createStallLogger, type StallLogger } from '../rollout/stalls.ts';
import type { Backups } from './backups.ts';
import type { Journal } from './journal/journal.ts';
import { createObserver, type Observer, observeVerified } from './observe.ts';
import { createReboots, type Reboots, type RebootsDeps } from './reboot/reboots.ts';
import { withReboots } from './reboot/strategy.ts';
import { createDrainReconciler } from './reconcilers/drained-nodes.ts';
import { createProtocolReconciler } from './reconcilers/protocol.ts';
import { createStragglerReconciler, type StragglerReconciler } from './reconcilers/stragglers.ts';
import { createUpdateStrategy } from './strategy.ts';
import type { Observation } from './update/observation.ts';
import { defaultOptions, resolveUpdateOptions } from './update/options.ts';
import { newRecord, preflight } from './update/preflight.ts';
import type { NodeTask, UpdateRecord, UpdateStep } from './update/record.ts';
import type { UpdatePlan, UpdateRequest, UpdateResult } from './update/request.ts';
import { judgeNode } from './update/soak.ts';
import { describeVoterHold, voterHoldRemedy } from './voter-hold.ts';

/** The shortest pause between two rounds of `lead`, ms. A request or a change of the leader ends it immediately. */
const pauseMs = 1_000;
/** Polling interval for a node that is not stable yet, ms. */
const soakPollMs = 500;

export interface RollingUpdaterDeps {
  membership: Membership;
  raft: Raft;
  clientPool: ClientPool;
  logger: Logger;
  selfNodeId: string;
  journal: Journal;
  releases: LocalReleases;
  clock: Clock;
  service: string;
  /** The cluster's membership heartbeat, ms. */
  heartbeatMs: number;
  /** Whether the leader updates a node that returns with an earlier release of the cluster. */
  stragglers: 'update' | 'leave';
  /** Default: no backups. */
  backups?: Pick<Backups, 'warning' | 'beforeUpdate'>;
  /** Default: it reboots no hosts. */
  reboots?: RebootsDeps['reboots'];
}

export class RollingUpdater {
  /** A reboot is a kind of update (reboot/reboots.ts). */
  readonly reboots: Reboots | undefined;
  private readonly deps: RollingUpdaterDeps;
  private readonly drive: Drive<UpdateRecord, Observation, UpdateStep>;
  private readonly observer: Observer;
  private readonly stragglers: StragglerReconciler;
  private readonly leftDrained: ReturnType<typeof createDrainReconciler>;
  private readonly agreement: ReturnType<typeof createProtocolReconciler>;
  private readonly stallLogger: StallLogger;
  /** True while this node has no update to drive. No heartbeat can change that. */
  private isIdle = false;

  constructor(deps: RollingUpdaterDeps) {
    this.deps = deps;
    this.observer = createObserver(deps);
    const [{ reboots }, { observer }] = [deps, this];
    const ofUpdates = createUpdateStrategy(deps, observer);
    const strategy = reboots ? withReboots(ofUpdates, { ...deps, reboots }, observer) : ofUpdates;
    this.drive = new Drive({ ...deps, leadership: deps.raft, strategy });
    this.reboots = reboots && createReboots({ ...deps, reboots, observer, wake: () => this.wake() });
    this.stallLogger = createStallLogger(deps.logger, 'update');
    this.leftDrained = createDrainReconciler(deps);
    this.agreement = createProtocolReconciler(deps);
    this.stragglers = createStragglerReconciler({ ...deps, start: (request) => this.start(request) });
  }

  /**
   * Phases 0 to 4. Returns when the update has ended or the leadership was handed over. After a hand-over the record
   * has no outcome yet, and the next leader continues from it.
   * @throws ClusterError 'refused', 'update-running', 'stale-epoch', 'unavailable', 'operator-needed'
   */
  async execute(request: UpdateRequest = {}): Promise<UpdateResult> {
    if (request.dryRun === true) return { plan: await this.preflight(request), record: null };
    const started = await this.start(request);
    return { plan: started.plan, record: await this.driveUntil(started.record.id, () => false) };
  }

  /** Phase 0: returns what the update would do, and every reason why it cannot begin. Changes nothing. */
  async preflight(request: UpdateRequest = {}): Promise<UpdatePlan> {
    const [{ observation, unverified }, release, running, leadership, held, cas, warning] = await Promise.all([
      observeVerified(this.observer, this.deps.clientPool),
      this.deps.releases.inspect(request.buildHash),
      this.deps.journal.current(),
      this.deps.raft.leadership(),
      this.deps.journal.voterHold(),
      this.deps.journal.caStep(),
      this.deps.backups?.warning() ?? null,
    ]);
    const quarantine = 'invalid' in release ? null : await this.deps.journal.quarantine(release.version.buildHash);
    const workers = observation.nodes.filter(({ role }) => role === 'worker').length;
    const isOlder = !('invalid' in release) && !readsAllFields(release.version.protocol.max);
    return preflight({
      formats: isOlder
        ? await this.deps.journal.refuseFormats(release.version, await this.deps.membership.getAllNodes())
        : [],
      observation,
      unverified,
      options: resolveUpdateOptions(request.options ?? {}, workers),
      release,
      running,
      quarantine,
      voterHold:
        held === null ? null : { nodeId: held.nodeId, seen: describeVoterHold(held), next: voterHoldRemedy(held) },
      cas,
      leader: leadership.leader,
      planHash: request.planHash ?? null,
      notes: warning === null ? [] : [warning],
    });
  }

  /** Writes the record of a new update, which `lead` then drives. @throws ClusterError 'refused', 'update-running' */
  async start(request: UpdateRequest): Promise<{ plan: UpdatePlan; record: UpdateRecord }> {
    const { clock, journal, raft, selfNodeId } = this.deps;
    const updatePlan = await this.preflight(request);
    if (updatePlan.refusals.length > 0) throw refusedBy(updatePlan);
    // A straggler only gets the release that the other nodes run, so its update needs no backup.
    if (request.kind !== 'straggler' && this.deps.backups !== undefined) {
      await this.deps.backups.beforeUpdate();
      // A CA rotation may have begun during the backup. It is the only conflict that `create` does not check.
      if ((await journal.caStep()) !== null) throw refusedBy(await this.preflight(request));
    }
    const { epoch, leader } = await raft.leadership();
    // The leader may have changed since preflight. An update must not begin with another leader's epoch (P6).
    if (leader !== selfNodeId) throw notLeaderError(selfNodeId, leader);
    const workers = updatePlan.order.filter(({ role }) => role === 'worker').length;
    const record = newRecord(updatePlan, resolveUpdateOptions(request.options ?? {}, workers), {
      service: this.deps.service,
      startedAt: clock.wallIso(),
      suffix: clock.randomId(3),
      by: request.by ?? 'unknown',
      kind: request.kind ?? 'update',
      leader: selfNodeId,
      epoch,
    });
    const nodes = updatePlan.order.filter((one) => !one.skip).map((one) => one.nodeId);
    const text = `update to ${updatePlan.target.version} ${updatePlan.target.buildHash.slice(0, 12)}: ${nodes.join(', ')}`;
    const created = await journal.create(record, text);
    this.deps.logger.info({ updateId: created.id, epoch, by: record.startedBy }, text);
    this.wake();
    return { plan: updatePlan, record: created };
  }

  /**
   * Phases 1 to 3 for one node of the running update. Returns when its task has ended, or null if no update is running.
   * @throws ClusterError 'not-found' if the update does not include the node
   */
  async upgradeFollower({ nodeId }: Pick<NodeInfo, 'nodeId'>): Promise<UpdateRecord | null> {
    const running = await this.deps.journal.current();
    if (running !== null) requireTask(running, nodeId);
    return this.drive.until((record) => {
      // A later update may not include the node. Do not throw here, because that would count as an internal error.
      const phase = record.tasks.findLast((task) => task.nodeId === nodeId)?.phase;
      if (phase === undefined) return true;
      return phase !== 'pending' && phase !== 'staged' && !inFlightPhases.includes(phase);
    });
  }

  /** Phase 4: continues until the update ends or the leadership is handed over. The next leader updates this node. */
  async upgradeLeader(): Promise<UpdateRecord | null> {
    return this.drive.until(() => false);
  }

  /**
   * Rolls a node in flight back to its known-good release and stops the update. Returns when the rollback has ended.
   * @throws ClusterError 'not-found' if the update does not include the node
   */
  async rollbackNode(node: Pick<NodeInfo, 'nodeId'>): Promise<UpdateRecord | null> {
    const { journal } = this.deps;
    const record = await journal.current();
    if (record === null || !inFlightPhases.includes(requireTask(record, node.nodeId).phase)) return record;
    await journal.request(record.id, (now) => ({
      record: { ...now, requested: 'abort' },
      events: [],
      quarantine: null,
    }));
    this.wake();
    return this.driveUntil(record.id, (now) => !inFlightPhases.includes(currentTask(now, node.nodeId).phase));
  }

  /**
   * Waits until the node is stable on its current release, by the same rules as an update (P4).
   * @throws ClusterError 'not-found', or 'refused' with the unmet condition after `timeoutMs`
   */
  async waitForStabilization({ nodeId }: Pick<NodeInfo, 'nodeId'>, timeoutMs: number): Promise<void> {
    const { clock } = this.deps;
    const startMs = clock.nowMs();
    let incarnation = '';
    for (;;) {
      const observation = await this.observer.observe({});
      const seen = observation.nodes.find((one) => one.nodeId === nodeId);
      if (seen === undefined)
        throw new ClusterError('not-found', `${nodeId} is not a node of this cluster`, { nodeId });
      incarnation ||= seen.health?.incarnation ?? '';
      const runs = seen.health?.release.buildHash ?? '';
      const verdict = judgeNode(observation, seen, incarnation, runs, defaultOptions);
      if (verdict.stable) return;
      if (clock.nowMs() - startMs >= timeoutMs) {
        throw new ClusterError('refused', `${nodeId} is not stable after ${timeoutMs} ms`, {
          nodeId,
          seen: verdict.seen,
          wanted: 'a stable node',
          next: `see the log of ${nodeId}`,
        });
      }
      await this.drive.sleep(soakPollMs);
    }
  }

  /** The daemon's loop. While this node is the leader, it drives any running update, including another leader's. */
  async lead(signal: AbortSignal): Promise<void> {
    signal.addEventListener('abort', () => this.wake(), { once: true });
    while (!signal.aborted) {
      let isIdle = false;
      try {
        const leads = (): boolean => this.deps.raft.isLeader() && !signal.aborted;
        // A new update begins only through `start`, which wakes this loop.
        isIdle = !leads() || (await this.drive.until(() => signal.aborted)) === null;
        if (leads()) await this.leftDrained.reconcile();
        if (leads()) await this.stragglers.reconcile();
        if (leads()) await this.agreement.reconcile();
        if (leads()) await this.reboots?.reconcile();
        this.stallLogger.reset();
      } catch (thrown) {
        this.stallLogger.report(asClusterError(thrown));
        await this.deps.clock.sleep(backOffMs, signal);
      }
      this.isIdle = isIdle;
      if (!signal.aborted) await this.drive.sleep(Math.max(pauseMs, isIdle ? this.deps.heartbeatMs : 0), 'poll');
      this.isIdle = false;
    }
  }

  /** Returns what this leader's update is waiting for, or null. */
  waitsFor(): LiveWait | null {
    return this.deps.raft.isLeader() ? this.drive.waitsFor() : null;
  }

  /** Makes the loop poll immediately, for example after an operator's request. */
  wake(): void {
    this.drive.wake();
  }

  /** Reports heartbeats of these nodes, or of unknown ones. A running update may be waiting for them. */
  hear(nodeIds?: string[]): void {
    if (!this.isIdle) this.drive.hear(nodeIds);
  }

  /** Drives this update until `done`. Returns its record, even if another call has ended it in the meantime. */
  private async driveUntil(id: string, done: (record: UpdateRecord) => boolean): Promise<UpdateRecord | null> {
    const record = await this.drive.until((now) => now.id !== id || done(now));
    return record?.id === id ? record : this.deps.journal.get(id);
  }
}

/** Returns the task of a node that the caller named. @throws ClusterError 'not-found' */
function requireTask(record: UpdateRecord, nodeId: string): NodeTask {
  if (record.tasks.some((task) => task.nodeId === nodeId)) return currentTask(record, nodeId);
  throw new ClusterError('not-found', `update ${record.id} does not include ${nodeId}`, {
    nodeId,
    seen: record.tasks.map((task) => task.nodeId).join(', '),
    wanted: 'a node of this update',
    next: `\`claudecluster updates show ${record.id}\``,
  });
}

function notLeaderError(selfNodeId: string, leader: string | null): ClusterError {
  return new ClusterError('not-leader', `${selfNodeId} is no longer the leader`, {
    nodeId: selfNodeId,
    seen: leader === null ? 'no leader' : `the leader is ${leader}`,
    wanted: `${selfNodeId} to be the leader`,
    next: leader === null ? 'try again in a few seconds' : `send the request to ${leader}`,
  });
}
