/** The leader's work for one service: it begins deployments, drives them, and reconciles between them. */

import { createQueue } from '../base/queue.ts';
import { refusedBy } from '../base/refusal.ts';
import { generationOfEpoch } from '../cluster/complete-recovery.ts';
import { agreeOn } from '../cluster/journal/agreed-protocol.ts';
import { lowestProtocol, refuseNewerRecord } from '../cluster/update/features.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import { createChanges } from '../rollout/change.ts';
import { Drive } from '../rollout/drive.ts';
import { currentTask, isEnded, isOpen } from '../rollout/record.ts';
import { createStallLogger } from '../rollout/stalls.ts';
import { type GatherDeps, gather } from './1-gather/gather.ts';
import type { DeployInput } from './1-gather/input.ts';
import { newDeployment } from './2-preflight/new-deployment.ts';
import { preflight } from './2-preflight/preflight.ts';
import { createInstanceObserver, idlePollMs, untilDueMs } from './3-observe/observe.ts';
import { deploymentRules } from './4-plan/plan-deployment.ts';
import { noteDeploymentStep, noteDeploymentWait } from './4-plan/waits.ts';
import { deploymentChangeRules } from './5-record/change.ts';
import { withKnownRoles } from './5-record/stored-form.ts';
import { createInstanceExecutor } from './6-execute/execute.ts';
import { rollBackFirstTrials } from './6-execute/first-trials.ts';
import { createFloors } from './6-execute/floors.ts';
import { createLastResortKeeper } from './7-reconcile/last-resort.ts';
import { createLeftoverStopper } from './7-reconcile/leftover-processes.ts';
import { createReconciler, type Snapshot } from './7-reconcile/reconcile.ts';
import { createDataHostRecorder } from './7-reconcile/record-data-hosts.ts';
import { createRepairer } from './7-reconcile/repair.ts';
import { createUnblocker } from './7-reconcile/unblock.ts';
import { createAssigner } from './assignments/assigner.ts';
import { createAssetSpreader } from './domains/assets.ts';
import { forgetFormerTargets, mayForgetFormerTargets } from './domains/former-targets.ts';
import { takersOf } from './domains/move.ts';
import type { Definition } from './model/definition.ts';
import type { DeploymentRecord, DeploymentStep, DeploymentStrategy } from './model/record.ts';
import { besideHosts } from './model/task-rules.ts';
import { createMemberObserver } from './quorum/ask.ts';
import { secretsOp } from './secrets/sets.ts';
import type { DeployRequest, StagingView } from './service-api.ts';
import { isReplacingData } from './snapshots/restore/state.ts';
import { createStagingTracker } from './views/staging.ts';
import { type Automatic, createWatcher } from './watch/watcher.ts';

export interface Deployer {
  /** Writes the record of a user's deployment. Throws 'refused', 'update-running' or 'stale-epoch'. */
  start(request: DeployRequest, beforeWrite?: (id: string) => void): Promise<DeploymentRecord>;
  /** Begins any work that is due, in the background. */
  tend(definition: Definition | null, snapshot: Snapshot, signal: AbortSignal): void;
  staging(): Promise<StagingView | null>;
  isIdle(): boolean;
  wake(): void;
  hear(nodeIds?: string[]): void;
}

const concurrentSteps: readonly DeploymentStep['kind'][] = [
  'stage',
  'drain',
  'activate',
  'trial',
  'commit',
  'rollback',
  'startBeside',
  'failBeside',
  'stopBeside',
  'share',
];

/** When all hosts are in flight together, a round of the loop for the end of each one would take minutes. */
function runsConcurrently(record: DeploymentRecord, step: DeploymentStep): boolean {
  if (step.kind !== 'rolledBack' && step.kind !== 'failed') return concurrentSteps.includes(step.kind);
  return record.deployment.overlap === true && !isOpen(currentTask(record, step.nodeId));
}
const { finish } = createChanges(deploymentChangeRules);

type Work =
  | 'drive'
  | 'floor'
  | 'reconcile'
  | 'last-resort'
  | 'unblock'
  | 'repair'
  | 'assign'
  | 'leftovers'
  | 'watch'
  | 'redirects'
  | 'data';

/** @param onChange called when a deployment has begun or ended */
export function createDeployer(deps: GatherDeps, service: string, onChange: () => void): Deployer {
  const { clock, raft } = deps;
  const journal = deps.journalOf(service);
  const logger = deps.logger.child({ service });
  const staging = createStagingTracker(deps, service);
  const assigner = createAssigner(deps, service);
  const floors = createFloors(deps, service);
  const reconciler = createReconciler(deps, service);
  const execute = staging.following(floors.ahead(createInstanceExecutor(deps, assigner)));
  const strategy: DeploymentStrategy = {
    rules: deploymentRules,
    changes: deploymentChangeRules,
    admit: (record) => refuseNewerRecord(withKnownRoles(record), deps.selfNodeId),
    observe: createInstanceObserver(
      deps,
      service,
      createAssetSpreader(deps, () => drive.wake()),
    ),
    askFurther: createMemberObserver(deps, deploymentRules),
    execute: (step, record, signal) =>
      step.kind === 'clean' ? reconciler.clean(record) : execute(step, record, signal),
    runsConcurrently,
    watchedHosts: besideHosts,
    dueInMs: untilDueMs,
    idlePollMs,
    // A host sends a heartbeat as soon as its instance changes.
    heardPollMs: 1_000,
    noteStep: noteDeploymentStep,
    noteAwait: noteDeploymentWait,
  };
  // A user's deployment ends a straggler's at any moment. The loop then gets the ended record, and stops.
  const change: typeof journal.change = (id, epoch, apply) =>
    journal.change(id, epoch, apply).catch(async (thrown: unknown) => {
      const ended = asClusterError(thrown).code === 'not-found' ? await journal.get(id) : null;
      if (ended === null || !isEnded(ended)) throw thrown;
      return ended;
    });
  const drive = new Drive({ ...deps, journal: { ...journal, change }, leadership: raft, logger, strategy });
  const dataHosts = createDataHostRecorder(deps, service);
  const lastResort = createLastResortKeeper(deps, service);
  const unblocker = createUnblocker(deps, service);
  const repairer = createRepairer(deps, service);
  const leftovers = createLeftoverStopper(deps, service);
  const stalls = createStallLogger(logger, 'deployment');
  const background = new Set<Work>();
  /** Deployments begin one after another, so that no plan is older than the deployment before it. */
  const beginnings = createQueue();
  /** Counts the requests of users. A plan for stragglers that is older than the latest request is dropped. */
  let requests = 0;

  /** Returns the record as it was before, or null if it had ended already. */
  const end = async (id: string, epoch: number, text: string): Promise<DeploymentRecord | null> => {
    let before: DeploymentRecord | null = null;
    try {
      await journal.change(id, epoch, (now) => {
        before = now;
        const ended = finish(now, 'failed', null);
        return { ...ended, events: [{ kind: 'step', nodeId: null, text }, ...ended.events] };
      });
    } catch (thrown) {
      if (asClusterError(thrown).code !== 'not-found') throw thrown;
    }
    return before;
  };

  const begin = async (
    input: DeployInput,
    epoch: number,
    automatic?: Automatic,
    beforeWrite?: (id: string) => void,
  ): Promise<DeploymentRecord> => {
    const plan = preflight(input);
    const [first] = plan.refusals;
    if (first?.code === 'update-running') {
      const { seen, wanted, next } = first;
      throw new ClusterError('update-running', `${service} cannot be changed now: ${seen}`, { seen, wanted, next });
    }
    if (first !== undefined) throw refusedBy(plan);
    // Right after a move, some hosts may still send the visitors here.
    if (input.definition !== null && (plan.action === 'stop' || plan.action === 'remove'))
      for (const taker of takersOf(input.definition, input.others)) await deps.sites.deliver(taker, epoch);
    const { running, request } = input;
    const replaced = running && (await end(running.id, epoch, `replaced by a deployment of ${request.by}`));
    await rollBackFirstTrials(deps, input, { plan, replaced, epoch });
    // From this agreement on, a leader that could not read the newest fields is replaced (leadership/supersede.ts).
    await agreeOn(deps.store, clock, lowestProtocol(input.members), await journal.fence(epoch));
    const startedAt = clock.wallIso();
    // The milliseconds keep the ids of one second in order.
    const suffix = startedAt.slice(20, 23) + clock.randomId(2);
    const record = newDeployment(input, plan, { startedAt, suffix, epoch });
    if (automatic !== undefined) record.deployment.automatic = automatic;
    const hosts = record.tasks.filter(({ phase }) => phase !== 'skipped').map(({ nodeId }) => nodeId);
    const what = plan.action === 'remove' ? service : `${service} ${plan.target.version}`;
    const text = `${plan.action === 'secrets' ? `change the secrets of ${service}` : `${plan.action} ${what}`}: ${hosts.join(', ') || 'no host changes'}${automatic ? `, because ${automatic.why}` : ''}`;
    const writes = plan.action === 'secrets' && input.secrets !== null ? [secretsOp(service, input.secrets)] : [];
    beforeWrite?.(record.id);
    const created = await journal.create(record, text, { liftsQuarantine: input.blocked !== null, writes });
    logger.info({ updateId: created.id, epoch, by: created.startedBy }, text);
    drive.wake();
    onChange();
    return created;
  };

  /** Returns true if the deployment has ended. */
  const run = async (epoch: number, signal: AbortSignal): Promise<boolean> => {
    const record = await journal.current();
    if (record === null) return false;
    if (generationOfEpoch(record.epoch) < generationOfEpoch(epoch)) {
      await end(record.id, epoch, 'the cluster was recovered during this deployment; the release on most hosts counts');
      return true;
    }
    const last = await drive.until(({ id }) => id !== record.id || signal.aborted);
    return last?.id !== record.id || last.outcome !== null;
  };

  const reconcile = async (snapshot: Snapshot): Promise<boolean> => {
    const before = requests;
    const input = await reconciler.reconcile(snapshot);
    if (input !== null && requests === before) await beginnings.run(() => begin(input, snapshot.epoch));
    return false;
  };

  const spawn = async (kind: Work, work: () => Promise<boolean>): Promise<void> => {
    if (background.has(kind)) return;
    background.add(kind);
    try {
      if (await work().finally(() => background.delete(kind))) onChange();
      stalls.reset();
    } catch (thrown) {
      stalls.report(asClusterError(thrown));
    }
  };

  const isIdle = (): boolean => background.size === 0 && beginnings.size() === 0;
  /** A repair may take minutes, and the others may wait for a silent host. None must delay a straggler. */
  const mayReconcile = (): boolean =>
    beginnings.size() === 0 &&
    [...background].every((kind) => ['repair', 'floor', 'assign', 'leftovers', 'watch', 'data'].includes(kind));

  const start = (
    request: DeployRequest,
    automatic?: Automatic,
    beforeWrite?: (id: string) => void,
  ): Promise<DeploymentRecord> => {
    requests += 1;
    return beginnings.run(async () => {
      const { epoch, leader } = await raft.leadership();
      if (leader !== deps.selfNodeId)
        // Only the leader of the latest epoch may act (P6).
        throw new ClusterError('no-leader', 'the leader has just changed', { next: 'try again in a few seconds' });
      return begin(await gather(deps, request, null), epoch, automatic, beforeWrite);
    });
  };
  const watcher = createWatcher(deps, service, start);

  return {
    start: (request, beforeWrite) => start(request, undefined, beforeWrite),
    tend(definition, snapshot, signal) {
      if (floors.isDue(definition, snapshot))
        void spawn('floor', () => floors.apply(definition, snapshot).then(() => false));
      if (definition?.running != null) void spawn('drive', () => run(snapshot.epoch, signal));
      else if (!isReplacingData(definition) && mayReconcile() && reconciler.isDue(definition, snapshot))
        void spawn('reconcile', () => reconcile(snapshot));
      if (dataHosts.isDue(definition, snapshot))
        void spawn('data', () => dataHosts.apply(definition, snapshot).then(() => false));
      if (mayForgetFormerTargets(definition, snapshot.members))
        void spawn('redirects', () => forgetFormerTargets(deps, service, snapshot).then(() => true));
      if (assigner.isDue(definition, snapshot))
        void spawn('assign', () => assigner.apply(snapshot.epoch).then(() => false));
      const change = lastResort.due(definition, snapshot.members);
      if (change !== null) void spawn('last-resort', () => lastResort.apply(change, snapshot.epoch).then(() => false));
      const outages = unblocker.due(definition, snapshot.members);
      if (outages.length > 0) void spawn('unblock', () => unblocker.apply(outages, snapshot.epoch).then(() => false));
      const beside = beginnings.size() === 0 ? leftovers.due(definition, snapshot.members) : [];
      if (beside.length > 0)
        void spawn('leftovers', () => leftovers.apply(definition, beside, snapshot.epoch).then(() => false));
      if (!isReplacingData(definition) && watcher.isDue(definition))
        void spawn('watch', () => watcher.check(definition, snapshot).then(() => false));
      const damaged = repairer.due(definition, snapshot.members);
      if (damaged.length > 0) void spawn('repair', () => repairer.apply(damaged, snapshot.members).then(() => false));
    },
    async staging() {
      const record = await journal.current();
      return record && staging.view(record);
    },
    isIdle,
    wake: () => drive.wake(),
    hear: (nodeIds) => drive.hear(nodeIds),
  };
}
