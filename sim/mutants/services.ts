/** Safeguards of deployments, processes, schedules, domains, quorums and one-way upgrades. These mutants run in the simulation of services. */
import type { Mutant } from './list.ts';

type Edit = [file: string, old: string, fresh: string];

export const mutant = (name: string, promise: string, ...changes: Edit[]): Mutant => ({
  name: `services: ${name}`,
  promise,
  services: true,
  changes: changes.map(([file, old, fresh]) => ({ file: `src/${file}`, old, new: fresh })),
});

const planRotation = 'deploy/4-plan/plan-rotation.ts';
const jobs = 'guard/service/requests/jobs.ts';
const verify = 'guard/service/releases/verify.ts';
const commands = 'agent/services/commands/commands.ts';

const deploymentMutants: Mutant[] = [
  mutant('dist is removed before the switch', 'P2', [
    'guard/trial/arm.ts',
    'disk.fsyncDir(releases);',
    'disk.unlink(dist);',
  ]),
  mutant('a trial has no watcher', 'P3', [
    'guard/service/requests/trial-commands.ts',
    'armTrial: () => unit.watch(),',
    'armTrial: async () => {},',
  ]),
  mutant(
    'neither leader nor node waits for the soak',
    'P4',
    ['deploy/4-plan/plan-soak.ts', ' && facts.healthyForMs >= facts.soakMs', ''],
    [commands, ' && healthyForMs >= soakMs', ''],
  ),
  mutant('a failed release is not blocked', 'P10', [
    'deploy/5-record/change.ts',
    'const quarantine = reasonToBlock(record);',
    'const quarantine = null;',
  ]),
  mutant(
    'a blocked release is deployed',
    'P10',
    ['rollout/journal/journal.ts', ', keys.quarantined(buildHash)];', '];'],
    ['deploy/1-gather/gather.ts', 'await journal.quarantine(found.target.version.buildHash)', 'null'],
  ),
  mutant("the guard ignores the proxy's checks", 'no failed request', [
    'guard/service/verdict/watch.ts',
    'proxyVerdict.poll();',
    '',
  ]),
  mutant('requests wait for only a minute', 'no failed request', [
    'guard/proxy/wait-script.ts',
    'waitMs = 290_000',
    'waitMs = 60_000',
  ]),
  mutant('the leader ignores excuses', 'blame', [
    'deploy/4-plan/blame.ts',
    '{ ...ofHost,',
    '{ damage: ofHost.damage, held: ofHost.held,',
  ]),
  mutant("claudecluster's update does not see the host hold", 'one disruption', [
    'agent/services/node.ts',
    'heldBy: hold.deployment,',
    'heldBy: () => null,',
  ]),
  mutant('stragglers are not brought up to date', 'convergence', [
    'deploy/7-reconcile/drift.ts',
    'deploy(isBehind) ??',
    '',
  ]),
  mutant('an instance stops before its drain has ended', 'drain', [planRotation, ' && rotation.forMs >= drainMs', '']),
  mutant('the next host does not wait for the previous one to settle', 'settle', [
    planRotation,
    'fresh === undefined ||',
    'true ||',
  ]),
  mutant(
    'atOnce takes out the last host in rotation',
    'minimum in rotation',
    ['deploy/2-preflight/preflight.ts', 'Math.min(wanted, placed - 1)', 'wanted'],
    ['deploy/4-plan/plan-next-host.ts', 'facts.isLastInRotation || ', ''],
  ),
  mutant('the leader names no last resort', 'convergence', [
    'deploy/7-reconcile/last-resort.ts',
    'await set(chosen, true);',
    ';',
  ]),
  mutant('a repeated command starts a job again', 'job once', [jobs, 'if (marks.read(deps, id) !== null) return;', '']),
  mutant('an unknown result needs no answer', 'job once', [
    'deploy/2-preflight/refusals.ts',
    '...refuseUnanswered(input),',
    '',
  ]),
  mutant('a job that a shutdown ends with code 0 has succeeded', 'job order', [
    jobs,
    "'by-hand') return { state: 'unknown'",
    "'by-hand') return { state: 'succeeded'",
  ]),
  mutant('atOnce begins a host before the releaseCommand', 'job order', [
    'deploy/4-plan/plan-next-host.ts',
    'if (facts.lacksFirstJob)',
    'if (false)',
  ]),
  mutant('a migration does not wait for its snapshot', 'job order', [
    'deploy/snapshots/plan-migration.ts',
    'if (awaited[0] === undefined)',
    'if (awaited.every(({ begun }) => begun))',
  ]),
  mutant('a service without snapshots gets no local copy', 'job order', [
    'deploy/snapshots/plan-migration.ts',
    'return plannedLocalCopies(input, order, jobs);',
    'return {};',
  ]),
  mutant('the afterCommand has no snapshot', 'job order', [
    'deploy/4-plan/plan-job.ts',
    "planSnapshots(observation, record, 'snapshotsAfter') ??",
    '',
  ]),
  mutant('the afterCommand reuses the snapshot of the migration', 'job order', [
    'deploy/snapshots/migration.ts',
    "list === 'snapshots' ? id :",
    'true ? id :',
  ]),
  mutant('a removal deletes after a failed snapshot', 'last copy', [
    'deploy/snapshots/removal.ts',
    '(id === undefined ? [] : nodeId)',
    'nodeId',
  ]),
  mutant('a host that returns after a removal deletes without a snapshot', 'last copy', [
    'deploy/5-record/next-definition.ts',
    'Object.assign(next, keptDataOf(record.deployment));',
    '',
  ]),
  mutant('a change of labels retires the last host', 'last host', [
    'deploy/7-reconcile/drift.ts',
    'othersServe && has(node)',
    'has(node)',
  ]),
  mutant('a failed release is blamed before it is hashed', 'blame', [
    'deploy/4-plan/plan-rollback.ts',
    'trial.isHashing &&',
    'false &&',
  ]),
  mutant('a release excuses itself by writing into its files', 'P10', [
    'guard/service/verdict/run.ts',
    '!readOnlyReleases ||',
    '',
  ]),
  mutant('lstat overrules a known damage', 'P7', [verify, 'if (isSuspect && deps.readOnlyReleases)', 'if (false)']),
  mutant('a damaged release is not repaired', 'convergence', ['deploy/deployer.ts', 'damaged.length > 0', 'false']),
  mutant('the output of a job is not masked', 'no plain text', [jobs, 'maskedTail(deps, lines, keptLines)', 'lines']),
  mutant('hosts with old secrets are not brought up to date', 'convergence', [
    'deploy/7-reconcile/drift.ts',
    ' || lacksSecrets(node)',
    '',
  ]),
];

const replicas = 'guard/service/replicas.ts';

const processMutants: Mutant[] = [
  mutant('verdict: an unhealthy worker excuses a failure', 'P10', [
    'deploy/4-plan/plan-errors.ts',
    "webBefore !== 'healthy' && ",
    '',
  ]),
  mutant('a singleton moves before its stop is confirmed', 'one singleton', [
    'deploy/assignments/plan-assignments.ts',
    'if (rivals.some(mayHold)) continue;',
    '',
  ]),
  mutant('a host confirms the stop of a singleton that still runs', 'one singleton', [
    replicas,
    '...recorded.map(processOf)',
    '',
  ]),
  mutant('a recovered store knows where a singleton runs', 'one singleton', [
    'deploy/assignments/hosts.ts',
    'const isInDoubt =',
    'const isInDoubt = false; const unused =',
  ]),
  mutant('a crashing worker does not fail the trial', 'one trial', [
    'guard/service/verdict/run.ts',
    'if (crashes >= trial.bootsMax)',
    'if (false)',
  ]),
  mutant('a commit does not wait for the soak of a worker', 'one trial', [
    'agent/services/health/replica-status.ts',
    '...series.map(provedMs)',
    'Infinity',
  ]),
  mutant('a rollback leaves the workers on the failed release', 'one trial', [
    'guard/service/requests/replica-requests.ts',
    'if (web?.series === undefined) return [];',
    "if (web?.series === undefined || (web.trialId === '' && recordedReplicas(deps).length > 0)) return [];",
  ]),
  mutant('the soak of a replica begins before its program runs', 'one trial', [
    'agent/services/health/confirm-program.ts',
    '!host.isStartingOrEnding?.(name, replica)',
    'host',
  ]),
  mutant('a replica that has just got the release restarts again', 'one start', [
    'guard/service/requests/replica-requests.ts',
    'restartReplicas?.(names, findDue)',
    'restartReplicas?.(names)',
  ]),
];

const planSchedule = 'deploy/schedules/plan-schedule.ts';
const scheduler = 'deploy/schedules/scheduler.ts';
const runs = 'guard/service/requests/runs.ts';

const scheduleMutants: Mutant[] = [
  mutant('a repeated command starts a run again', 'at most once', [
    runs,
    'if (marks.read(deps, id) !== null) return;',
    '',
  ]),
  mutant('a run starts before it is recorded', 'at most once', [
    scheduler,
    'const plan = planSchedule(record, input);',
    'const plan = planSchedule(record, input); for (const run of plan.start) await own.runs.start(run, members);',
  ]),
  mutant('a recovered store catches up', 'at most once', [
    planSchedule,
    'const never = isRecovered',
    'const never = false',
  ]),
  mutant('the due times of an outage are not reported', 'never silently missed', [
    planSchedule,
    'if (earlier > 0) pass(',
    'if (false) pass(',
  ]),
  mutant('a problem of a schedule causes no notification', 'convergence', [
    planSchedule,
    'else addProblem(record, state, why, nodeId, times);',
    '',
  ]),
  mutant('a run on a silent host counts as ended', 'no overlap', [
    'deploy/schedules/hosts.ts',
    'const isOverdue =',
    'const isOverdue = answer === null ||',
  ]),
  mutant('a run starts in the release on trial', 'run release', [
    'guard/service/data/unstarted.ts',
    'openTrial(base)?.knownGood ??',
    '',
  ]),
  mutant('a deployment may delete the release of a run', 'run release', [
    'guard/service/requests/trial-commands.ts',
    '...unfinishedRuns(deps)',
    '...[]',
  ]),
];

const planOverlap = 'deploy/4-plan/plan-overlap.ts';
const planOldProcesses = 'deploy/4-plan/plan-old-processes.ts';
const slotRequests = 'guard/service/slots/slot-requests.ts';
const traffic = 'guard/service/slots/traffic.ts';

const rollbackMutants: Mutant[] = [
  mutant('an urgent rollback takes one host first', 'urgent rollback', [
    planOverlap,
    'hasCommit || deployment.urgent',
    'hasCommit',
  ]),
  mutant('an urgent rollback switches while a host still starts', 'healthy everywhere', [
    planOverlap,
    '? starting : (silent',
    '? undefined : (silent',
  ]),
];

const domainMutants: Mutant[] = [
  mutant('a slot gets requests before any check', 'only healthy', [
    traffic,
    'record.incarnation === choice.checked',
    'true',
  ]),
  mutant('a host switches before the release is healthy on all', 'healthy everywhere', [
    planOverlap,
    '(record.revertBegun || beside?.healthyAfterMs !== undefined)',
    'true',
  ]),
  mutant('all hosts switch together with the first', 'one host first', [
    planOverlap,
    ' && (hasCommit || deployment.urgent)',
    '',
  ]),
  mutant('hosts switch together despite atOnce', 'atOnce', [
    planOverlap,
    'active.length < options.maxUnavailableWorkers',
    'true',
  ]),
  mutant('the old process stops with open requests', 'requests finish', [
    slotRequests,
    'if (isDrained || ',
    'if (true || ',
  ]),
  mutant('a retiring process is stored as one that no revert can recall', 'slot states', [
    'guard/service/slots/stored-slots.ts',
    'stored.mayReturn = true',
    '{}',
  ]),
  mutant('a rollback restarts the old release instead of moving the traffic', 'old process', [
    'guard/service/slots/slot-choice.ts',
    'if (former === null || !isSameVersion(former, target)) return inPlace;',
    'return inPlace;',
  ]),
  mutant('a process that lacks a port of the old one gets the traffic', 'inner port', [
    'deploy/4-plan/plan-overlap.ts',
    ' || lackedPortsOf(task, report).length > 0',
    '',
  ]),
  mutant('a random port that opens late ends the overlap', 'inner port', [
    'deploy/4-plan/plan-port-collision.ts',
    'innerServerMs = 10_000',
    'innerServerMs = 1',
  ]),
  mutant('a release is blamed for the port of the old process', 'blame', [
    'deploy/4-plan/plan-overlap.ts',
    'if (mayHaveCollided(host, lastBeside))',
    'if (false)',
  ]),
  mutant('the afterCommand starts beside the old process', 'job order', [
    planOldProcesses,
    'else if (report.beside === undefined) continue;',
    'else if (true) continue;',
  ]),
  mutant('old exit: a deployment ends before the old process is told to stop', 'old exit', [
    planOldProcesses,
    ' && isTold(observation, nodeId)',
    '',
  ]),
  mutant('old exit: a deployment waits for the exit of the old process', 'old exit', [
    planOldProcesses,
    "goal === 'told' && ",
    'false && ',
  ]),
  mutant('old exit: the next deployment begins while the old process exits', 'old exit', [
    planOldProcesses,
    'if (hosts.length === 0) return null;',
    'return null;',
  ]),
  mutant('old exit: an old process is killed without a report', 'old exit', [
    'guard/service/slots/old-process.ts',
    "if (end === 'killed')",
    'if (false)',
  ]),
  mutant('a trial that has switched continues after a reboot', 'reboot', [
    'guard/service/verdict/run.ts',
    'if (spec !== null && overlaps(spec)) return',
    'if (false) return',
  ]),
];

const errorMutants: Mutant[] = [
  mutant('a process is healthy before its smoke test has passed', 'smoke', [
    'agent/services/pages/smoke.ts',
    'if (!passed && test.running === undefined) return null;',
    'if (test.running !== undefined) return null;',
  ]),
  mutant('an old process that the migration broke excuses the new one', 'smoke', [
    'agent/services/pages/smoke.ts',
    'worked ?? askOld()',
    'askOld()',
  ]),
  mutant('a site that the migration broke calls for no operator', 'smoke', [
    'deploy/4-plan/plan-deployment.ts',
    'withBreakageAdvice(record, withFloorAdvice(record, step))',
    'withFloorAdvice(record, step)',
  ]),
  mutant('visitors do not wait for a smoke test in place', 'smoke', [
    'guard/service/slots/traffic.ts',
    'if (awaitsSmoke(deps) && isOnTrial(deps, target)) return true;',
    '',
  ]),
  mutant('failed requests do not fail a trial', 'errors', [
    'guard/service/verdict/run.ts',
    'trial === null ? undefined : findErrors(deps, trial)',
    'undefined',
  ]),
  mutant('a release inherits the counts of its slot', 'blame', [
    'guard/service/verdict/counting.ts',
    'before.incarnation === incarnation ? addTallies',
    'true ? addTallies',
  ]),
  mutant('verdict: cancelled requests fail a trial', 'blame', [
    'guard/service/verdict/counting.ts',
    'unconfirmed: change.abandoned ?? 0',
    'unconfirmed: 0',
  ]),
  mutant('verdict: cancelled requests fail a watched release', 'blame', [
    'agent/services/traffic/traffic-hangs.ts',
    'const { abandoned = 0, waiting } = counted;',
    'if (counted) return counted;\n    const { abandoned = 0, waiting } = counted;',
  ]),
  mutant('verdict: the streams confirm no hang', 'watch', ['services/hangs.ts', '!open.has(id)', 'false']),
  mutant('verdict: a restart of the old web turns it off', 'errors', [
    'deploy/4-plan/plan-errors.ts',
    'webWasHealthy || ',
    '',
  ]),
  mutant('--ignore-errors is ignored', 'no false verdict', [
    'deploy/1-gather/input.ts',
    ' && options?.ignoreErrors !== true',
    '',
  ]),
  mutant('watch ignores failed requests', 'watch', [
    'deploy/watch/watcher.ts',
    'if (found === null) return null;',
    'return null;',
  ]),
];

/** These only show after a fault. */
const watchMutants: Mutant[] = [
  mutant('recovered: a watch runs out during a fault', 'watch', [
    'deploy/watch/watcher.ts',
    'hasSeenEnough(definition, watch, snapshot)',
    'true',
  ]),
  mutant('recovered: a refused automatic rollback is not retried', 'watch', [
    'deploy/watch/watcher.ts',
    '{ ...ending, retry: { verdict, since, at: since } }',
    'ending',
  ]),
  mutant('recovered: a failed automatic rollback is not retried', 'watch', [
    'deploy/watch/state.ts',
    'failed || isCancelled',
    'true',
  ]),
];

const migrationMutants: Mutant[] = [
  mutant(
    'a power cut erases the page that a migration broke',
    'blame',
    ['agent/services/pages/smoke.ts', 'if (testOf(name) === test)', 'if (false)'],
    ['deploy/4-plan/blame.ts', ' ?? task.failure?.lostPage', ''],
  ),
  mutant('recovered: a fault of the host hides a broken migration', 'smoke', [
    'deploy/4-plan/blame.ts',
    'Object.assign(failure, lostPageOf(host));',
    'if (last.excuse === null) Object.assign(failure, lostPageOf(host));',
  ]),
];

const gate = 'deploy/quorum/gate.ts';
const members = 'deploy/quorum/members.ts';

const quorumMutants: Mutant[] = [
  mutant('a member stops although the others have no quorum', 'quorum', [
    members,
    'if (!safe) return',
    'if (false) return',
  ]),
  mutant('the quorum is not checked again before the stop', 'quorum', [
    gate,
    'waitAtGate(observation, record, task, members) ??',
    "(step.kind === 'drain' ? waitAtGate(observation, record, task, members) : null) ??",
  ]),
  mutant('mayStop is ignored', 'quorum', [members, 'objects: mayStop === false', 'objects: false']),
  mutant('an election counts as an outage', 'quorum', [members, 'neverCaughtUp || behindForMs >= electionMs', 'true']),
  mutant("the service's leader does not go last", 'one change of leader', [
    members,
    'return turns.leader;',
    'return turns.follower;',
  ]),
  mutant("the service's leader stops without a hand-over", 'hand-over', [
    gate,
    'planStepDown(observation, record, task, members) ??',
    '',
  ]),
  mutant('members without a quorum change one at a time', 'progress', [
    'deploy/quorum/together.ts',
    'members === undefined || record',
    'true || record',
  ]),
  mutant(
    'a member is committed before it has caught up',
    'caught up',
    ['deploy/quorum/verdict.ts', 'if (!mustCatchUp(record, task))', 'if (true)'],
    [commands, 'requireCaughtUp(nodeId, service, now);', ''],
  ),
];

const planOneWay = 'deploy/4-plan/plan-one-way.ts';

const oneWayMutants: Mutant[] = [
  mutant('a one-way upgrade does not pause', 'approval', [
    planOneWay,
    'if (oneWay.approvedBy === undefined)',
    'if (false)',
  ]),
  mutant('only the hosts that change get the floor', 'never back', [
    'deploy/6-execute/floors.ts',
    'await pMap(hosts, ask, { concurrency })',
    '[]',
  ]),
  mutant('a host starts a release below its floor', 'never back', [
    'guard/service/start/start.ts',
    'const forbidden = whyForbidden(deps, release);',
    "const forbidden = '';",
  ]),
  mutant('the guard rolls back below the floor', 'never back', [
    'guard/service/start/floor.ts',
    'return isBelow(version, floor) ?',
    'return false ?',
  ]),
];

const status = 'agent/services/health/instance-status.ts';
const recycling = 'guard/service/start/recycling.ts';

const busyMutants: Mutant[] = [
  mutant('busy: one timeout fails a trial', 'blame', [status, '< checkSilenceMs)', '< 0)']),
  mutant('busy: timeouts never fail a trial', 'P4', [status, '< checkSilenceMs)', '< Infinity)']),
  mutant('busy: a commit needs no passed check after a timeout', 'P4', [commands, ' && unanswered === undefined', '']),
  mutant('busy: a worker that recycles has crashed', 'blame', [recycling, "how !== 'itself' ||", 'true ||']),
  mutant('busy: a worker may exit with 0 at once', 'one trial', [recycling, ' || ranMs < minWorkMs', '']),
  mutant('busy: a worker may exit with any code', 'one trial', [recycling, ' || exitCode !== 0', '']),
];

const assetMutants: Mutant[] = [
  mutant('assets: a switch waits for no other host', 'assets first', [
    'deploy/4-plan/plan-deployment.ts',
    'lackAssets.length === 0',
    'true',
  ]),
];

const surroundingMutants = [
  mutant('an outage of its own database blocks a release', 'blame', [
    'services/blame/causes.ts',
    'outage !== undefined',
    'false',
  ]),
  mutant('an outage of its own database blocks a watched release', 'blame', [
    'services/blame/causes.ts',
    "'database-down', findRecentOutage,",
    "'database-down', () => false,",
  ]),
  mutant('a release that uses up the connections is excused', 'P10', [
    'agent/services/findings/database-history.ts',
    'isFull && !this.isStillFull;',
    'false;',
  ]),
  mutant('a host that is too small for two releases blocks one', 'blame', [
    'services/blame/causes.ts',
    "'overlap-memory', findShortage,",
    "'overlap-memory', () => false,",
  ]),
  mutant('a leak is excused', 'P10', ['services/blame/evidence.ts', '!isAbout(ownBytes, oldBytes) ||', '']),
];

export const serviceMutants: Mutant[] = [
  ...deploymentMutants,
  ...processMutants.map((one) => ({ ...one, feature: 'processes' as const })),
  ...busyMutants.map((one) => ({ ...one, feature: 'busy' as const })),
  ...scheduleMutants.map((one) => ({ ...one, feature: 'schedules' as const })),
  ...domainMutants.map((one) => ({ ...one, feature: 'domains' as const })),
  ...rollbackMutants.map((one) => ({ ...one, feature: 'rollback' as const })),
  ...assetMutants.map((one) => ({ ...one, feature: 'assets' as const })),
  ...errorMutants.map((one) => ({ ...one, feature: 'errors' as const })),
  ...watchMutants.map((one) => ({ ...one, feature: 'watch' as const })),
  ...migrationMutants.map((one) => ({ ...one, feature: 'brokenMigration' as const })),
  ...quorumMutants.map((one) => ({ ...one, feature: 'quorum' as const })),
  ...oneWayMutants.map((one) => ({ ...one, feature: 'oneWay' as const })),
  ...surroundingMutants.map((one) => ({ ...one, feature: 'surroundings' as const })),
];
