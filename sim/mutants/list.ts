/** Each mutant removes one safeguard by replacing exact source text. */
import type { Replacement } from '../replacement.ts';
import type { Features } from '../services/features.ts';

export interface Mutant {
  name: string;
  /** The promise that is expected to break; another one may break first. */
  promise: string;
  changes: Replacement[];
  /** It shows only beside the previous release (sim/mixed/). */
  mixed?: true;
  /** It runs in the simulation of services (sim/services/). */
  services?: true;
  /** It runs in the simulation of reboots (sim/reboots/). */
  reboots?: true;
  /** A search skips the seeds without this feature. */
  feature?: keyof Features;
}

const one = (name: string, promise: string, file: string, old: string, fresh: string): Mutant => ({
  name,
  promise,
  changes: [{ file, old, new: fresh }],
});

const journal = 'src/rollout/journal/journal.ts';
const updateJournal = 'src/cluster/journal/journal.ts';
const journalWrite = 'src/rollout/journal/write-queue.ts';
const drive = 'src/rollout/drive.ts';
const mayFetch = 'src/cluster/may-fetch.ts';
const runningRecord = 'src/rollout/journal/stored-record.ts';
const observe = 'src/cluster/observe.ts';
const soak = 'src/cluster/update/soak.ts';
const planActive = 'src/cluster/update/plan-node.ts';
const gates = 'src/cluster/update/gates.ts';
const activate = 'src/guard/commands/activate.ts';
const quorumCheck = 'src/cluster/quorum-check.ts';
const trial = 'src/guard/trial/decide.ts';

export const mutants: Mutant[] = [
  one(
    'a node takes commands of any epoch',
    'P6',
    'src/guard/epoch.ts',
    'if (epoch === savedEpoch) return;',
    'if (epoch >= 0) return;',
  ),
  one(
    'the epoch seen is not kept',
    'P6',
    'src/guard/epoch.ts',
    '    writeJsonAtomic(path, { epoch: next }, disk);\n',
    '',
  ),
  one(
    'an epoch that the store does not have is accepted',
    'P6',
    'src/guard/epoch.ts',
    '    if (epoch > clusterEpoch) throw unknownEpochError(deps.nodeId, clusterEpoch, epoch);\n',
    '',
  ),
  {
    name: 'the journal is not fenced by the epoch',
    promise: 'P6',
    changes: [
      {
        file: 'src/rollout/journal/fence.ts',
        old: 'if (kv !== null && seen === epoch) {',
        new: 'if (kv !== null) {',
      },
      { file: journalWrite, old: 'const compares = [...fences, {', new: 'const compares = [{' },
    ],
  },
  one(
    'the record is written without compare-and-swap',
    'P5',
    journalWrite,
    'const compares = [...fences, { key: keys.update, modRevision: before.modRevision }];',
    'const compares = fences;',
  ),
  one('an update may begin over another one', 'P5', journal, 'store.txn([fenced, ...free, ', 'store.txn([fenced, '),
  one(
    'a hand-over keeps the epoch',
    'P6',
    'src/cluster/leadership/leadership.ts',
    'const epoch = held.epoch + 1;',
    'const epoch = held.epoch;',
  ),
  one(
    'the step is done before its intent is recorded',
    'P1',
    drive,
    'await journal.change(id, epoch, (now) => recordIntent(now, step, observation));',
    'recordIntent(record, step, observation).record;',
  ),
  one(
    'the leader does not ask for the quorum at the gate',
    'P1',
    gates,
    'if (!view.safe && ',
    'if (view.voters < 0 && ',
  ),
  one(
    'the node does not ask for the quorum itself',
    'P1',
    'src/agent/node/in-cluster.ts',
    'const checkQuorum = () => deps.quorumCheck({ updateId, acceptDowntime: request.acceptDowntime ?? false, epoch });',
    'const checkQuorum = async () => undefined;',
  ),
  one(
    'a manually stopped voter takes no voter hold',
    'P1',
    quorumCheck,
    '      await acquireVoterHold({ store, clock }, nodeId, { trial: updateId });\n',
    '',
  ),
  one(
    'voters that do not respond count towards the quorum',
    'P1',
    quorumCheck,
    'if (noResponse !== null) return { unanswered: noResponse };',
    'if (noResponse !== null && noResponse.code === null) return { unanswered: noResponse };',
  ),
  one(
    'a node releases its voter hold while on trial',
    'P1',
    'src/cluster/self-maintenance.ts',
    'return healthy() && readInstalled(base) === release && !isThere(trial) && !isThere(trialEnding);',
    'return !isThere(trialEnding);',
  ),
  {
    name: 'an update begins despite a voter hold',
    promise: 'P1',
    changes: [
      { file: updateJournal, old: '{ key: keys.voterHold, modRevision: 0 }, ', new: '' },
      {
        file: 'src/cluster/update/refusals.ts',
        old: 'if (voterHold !== null) {',
        new: "if (voterHold?.nodeId === '') {",
      },
    ],
  },
  one(
    'a voter may be far behind while another is stopped',
    'P1',
    gates,
    'if (behind !== undefined) {',
    'if (behind !== undefined && behind.role === null) {',
  ),
  one(
    'the update continues past a node that is unhealthy again',
    'P1',
    gates,
    '  if (unhealthy !== null) return unhealthy;\n',
    '',
  ),
  one(
    'the leader is updated without a hand-over',
    'P5',
    gates,
    // biome-ignore lint/suspicious/noTemplateCurlyInString: text of the code that is replaced
    'if (nextLeader !== null && triesAgain(observation, `handOver:${nextLeader}`, limit))',
    'if (nextLeader !== null && limit < 0)',
  ),
  one(
    'a node on trial does not keep the next one waiting',
    'P3',
    'src/rollout/plan.ts',
    '(task) => inFlightPhases.includes(task.phase) || ',
    "(task) => (inFlightPhases.includes(task.phase) && task.phase !== 'trial') || ",
  ),
  {
    name: 'the incarnation is not checked',
    promise: 'P4',
    changes: [
      {
        file: 'src/guard/commands/commit.ts',
        old: '(incarnation === undefined || marker.incarnation === incarnation)',
        new: "(incarnation === undefined || marker.incarnation !== '')",
      },
      {
        file: soak,
        old: "if (incarnation !== '' && health.incarnation !== incarnation) {",
        new: "if (incarnation === 'none') {",
      },
      {
        file: planActive,
        old: 'health.incarnation !== task.incarnationTrial) {',
        new: "node.health.incarnation === '') {",
      },
    ],
  },
  one(
    'stability does not count heartbeats',
    'P4',
    soak,
    'if (node.heartbeats < options.heartbeats) {',
    'if (node.heartbeats < 0) {',
  ),
  one('heartbeats from before it was healthy count', 'P4', observe, 'Math.max(0, seq - seen.baseSeq)', 'seq'),
  one('stability does not check the lag', 'P4', soak, 'if (node.lag > options.maxLagEntries) {', 'if (node.lag < 0) {'),
  one(
    'the boots of a trial are not limited',
    'P3',
    trial,
    'progress.bootsUsed >= trial.bootsMax',
    'progress.bootsUsed < 0',
  ),
  one('a trial has no deadline for healthy', 'P3', trial, 'if (healthyInMs <= 0 && ', 'if (healthyInMs === null && '),
  one('a trial has no deadline for the commit', 'P3', trial, 'if (commitInMs <= 0) {', 'if (commitInMs === null) {'),
  one(
    "a failed build's trial leaves no quarantine",
    'P10',
    'src/cluster/update/change.ts',
    "return task.direction === 'forward' && releaseFailureKinds.includes(failure.kind) ? failure : null;",
    'return task === null ? failure : null;',
  ),
  one(
    'a release on probation is quarantined for damage on one disk',
    'P10',
    'src/guard/trial/on-probation.ts',
    "const damage = isComplete(input, release) ? input.verified[release] : '';",
    "const damage = isComplete(input, release) ? '' : input.verified[release];",
  ),
  {
    name: 'neither preflight nor the journal looks for a quarantine',
    promise: 'P10',
    changes: [
      {
        file: 'src/cluster/update/refusals.ts',
        old: 'if (quarantine !== null) {',
        new: 'if (quarantine !== null && quarantine.why === null) {',
      },
      { file: journal, old: ', keys.quarantined(buildHash)];', new: '];' },
    ],
  },
  one(
    'the tree is not verified before the switch',
    'P7',
    activate,
    '    await deps.verifyRelease(deps.base, release);\n',
    '',
  ),
  one('a late command may start the same trial again', 'P5', activate, '    refuseFailedBefore(deps, request);\n', ''),
  one(
    'a rollback removes the trial in place of claiming it',
    'P3',
    'src/guard/trial/rollback.ts',
    "      { do: 'write', name: progressFile, value: { ...counted, ending: { cause, why } }, bestEffort: true },\n      { do: 'claim', from: 'trial.json', to: 'trial.ending.json' },",
    "      { do: 'write', name: progressFile, value: { ...counted, ending: { cause, why } }, bestEffort: true },\n      { do: 'remove', name: 'trial.json' },",
  ),
  one(
    'a file is not synced before its rename',
    'P2',
    'src/base/files.ts',
    '    fsyncSync(fd);\n  } finally {',
    '  } finally {',
  ),
  one(
    'the releases directory is not synced before the switch',
    'P2',
    'src/guard/trial/arm.ts',
    '    disk.fsyncDir(releases);\n',
    '',
  ),
  one(
    'dist is switched in two steps',
    'P2',
    'src/base/files.ts',
    '  const tmp = tmpName(linkPath);\n  disk.symlink(target, tmp);\n',
    '  const tmp = tmpName(linkPath);\n  quietly(() => disk.unlink(linkPath));\n  disk.symlink(target, tmp);\n',
  ),
  one(
    'the trial is armed after the switch',
    'P3',
    activate,
    '  armTrial(deps.base, trial, disk);\n  try {\n    await deps.serviceManager.armTrial();\n    switchTo(deps.base, trial.release, disk);\n',
    '  try {\n    switchTo(deps.base, trial.release, disk);\n    armTrial(deps.base, trial, disk);\n    await deps.serviceManager.armTrial();\n',
  ),
  one(
    'the guard does not verify releases',
    'P7',
    'src/guard/trial/guard.ts',
    'this.verified[decision.verify] = findReleaseDamage(this.deps.base, decision.verify);',
    "this.verified[decision.verify] = '';",
  ),
  one(
    'a release that keeps restarting is never verified',
    'liveness',
    'src/guard/trial/decide.ts',
    'value.starts % startsPerVerification === 0',
    'value.starts < 0',
  ),
  one(
    'a commit does not verify its release',
    'P7',
    'src/guard/commands/commit.ts',
    '    await requireIntact(deps, trial);\n',
    '',
  ),
  one(
    'a node that knows that it is damaged goes on leading',
    'P7',
    'src/daemon/release-verifier.ts',
    "          if (damaged() !== '') await stepDown();\n",
    '',
  ),
  one(
    'too many workers are taken out of service',
    'waves',
    'src/rollout/plan.ts',
    ' || active.length >= maxUnavailableWorkers) return null;',
    ') return null;',
  ),
  one(
    'the first voter switches before all voters are staged',
    'staging',
    'src/cluster/update/plan-update.ts',
    "role === 'worker' && nodeId !== self;",
    "role === 'worker' || nodeId !== first.nodeId;",
  ),
  one(
    'the update goes on however many workers fail',
    'waves',
    'src/cluster/update/change.ts',
    'return failedWorkers(record).filter((one) => one !== nodeId).length < maxFailed;',
    'return failedWorkers(record).length < 1_000;',
  ),
  one(
    'an internal error is retried forever',
    'P8',
    drive,
    'const maxInternalErrors = 3;',
    'const maxInternalErrors = 3e9;',
  ),
  one(
    'an unreadable record is treated as a timeout',
    'P8',
    runningRecord,
    "    throw new ClusterError(\n      'operator-needed',\n      `the build on",
    "    throw new ClusterError(\n      'unavailable',\n      `the build on",
  ),
  one(
    'a damaged release is not staged again',
    'liveness',
    'src/cluster/reconcilers/damaged-releases.ts',
    'damaged === true && ',
    "status === 'pending_approval' && ",
  ),
  one(
    'a node whose committed release was damaged stays a straggler',
    'liveness',
    'src/cluster/reconcilers/stragglers.ts',
    "!['probation', 'damaged'].includes(last.cause)",
    "last.cause !== 'probation'",
  ),
  one(
    'a voter left in flight by an internal error gets no voter hold',
    'P1',
    updateJournal,
    ', ...holdForUnfinishedTrial(record)',
    '',
  ),
  {
    name: 'a worker may not fetch the target of its update',
    promise: 'liveness',
    changes: [
      { file: mayFetch, old: ' || release === update?.target.buildHash', new: '' },
      { file: mayFetch, old: 'own.some(({ from, to }) => to === release || ', new: 'own.some(({ from }) => ' },
    ],
  },
];
