/** Safeguards of deployments. These mutants run in the simulation of services. */
import type { Mutant } from './list.ts';

type Change = [file: string, old: string, fresh: string];

const mutant = (name: string, promise: string, ...changes: Change[]): Mutant => ({
  name: `services: ${name}`,
  promise,
  services: true,
  changes: changes.map(([file, old, fresh]) => ({ file: `src/${file}`, old, new: fresh })),
});

const planHost = 'deploy/plan-host.ts';
const planRotation = 'deploy/plan-rotation.ts';
const jobs = 'services/guard/jobs.ts';
const verify = 'services/guard/verify.ts';
const commands = 'services/agent/commands.ts';

export const serviceMutants: Mutant[] = [
  mutant('dist is removed before the switch', 'P2', [
    'host/trial/arm.ts',
    'disk.fsyncDir(releases);',
    'disk.unlink(dist);',
  ]),
  mutant('a trial has no watcher', 'P3', [
    'services/guard/requests.ts',
    'armTrial: () => unit.watch(),',
    'armTrial: async () => {},',
  ]),
  mutant(
    'neither leader nor node waits for the soak',
    'P4',
    [planHost, ' && report.healthyForMs >= timing.soakMs', ''],
    [commands, ' && healthyForMs >= soakMs', ''],
  ),
  mutant('a failed release is not blocked', 'P10', [
    'deploy/change.ts',
    'const quarantine = reasonToBlock(record);',
    'const quarantine = null;',
  ]),
  mutant(
    'a blocked release is deployed',
    'P10',
    ['rollout/journal/journal.ts', ', keys.quarantined(buildHash)];', '];'],
    ['deploy/gather.ts', 'await journal.quarantine(found.target.version.buildHash)', 'null'],
  ),
  mutant('the leader ignores excuses', 'blame', [planHost, 'if (last.excuse === null)', 'if (true)']),
  mutant("claudecluster's update does not see the host hold", 'one disruption', [
    'services/agent/node.ts',
    'heldBy: hold.deployment,',
    'heldBy: () => null,',
  ]),
  mutant('stragglers are not brought up to date', 'convergence', ['deploy/drift.ts', 'deploy(isBehind) ??', '']),
  mutant('an instance stops before its drain has ended', 'drain', [planRotation, ' && rotation.forMs >= drainMs', '']),
  mutant('the next host does not wait for the previous one to settle', 'settle', [
    planRotation,
    'fresh === undefined ||',
    'true ||',
  ]),
  mutant(
    'atOnce takes out the last host in rotation',
    'minimum in rotation',
    ['deploy/preflight.ts', 'Math.min(wanted, placed - 1)', 'wanted'],
    ['deploy/plan-deployment.ts', ' || isLastInRotation(observation, record, task)', ''],
  ),
  mutant('the leader names no last resort', 'convergence', ['deploy/last-resort.ts', 'await set(chosen, true);', ';']),
  mutant('a repeated command starts a job again', 'job once', [
    jobs,
    'if (readNumbered(dirOf(deps.base), id) !== null) return;',
    '',
  ]),
  mutant('an unknown result needs no answer', 'job once', ['deploy/refusals.ts', '...refuseUnanswered(input),', '']),
  mutant('a job that a shutdown ends with code 0 has succeeded', 'job order', [
    jobs,
    "'by-hand') return { state: 'unknown'",
    "'by-hand') return { state: 'succeeded'",
  ]),
  mutant('atOnce begins a host before the releaseCommand', 'job order', [
    'deploy/plan-deployment.ts',
    "jobsDue?.includes('releaseCommand') &&",
    'false &&',
  ]),
  mutant('a change of labels retires the last host', 'last host', [
    'deploy/drift.ts',
    'othersServe && has(node)',
    'has(node)',
  ]),
  mutant('a failed release is blamed before it is hashed', 'blame', [
    planHost,
    'report.lastRollback?.verifying &&',
    'false &&',
  ]),
  mutant('a release excuses itself by writing into its files', 'P10', [
    'services/guard/run.ts',
    '!readOnlyReleases ||',
    '',
  ]),
  mutant('lstat overrules a known damage', 'P7', [verify, 'if (isSuspect && deps.readOnlyReleases)', 'if (false)']),
  mutant('a damaged release is not repaired', 'convergence', ['deploy/deployer.ts', 'damaged.length > 0', 'false']),
  mutant('the output of a job is not masked', 'no plain text', [jobs, 'maskedTail(deps, lines, keptLines)', 'lines']),
  mutant('hosts with old secrets are not brought up to date', 'convergence', [
    'deploy/drift.ts',
    ' || lacksSecrets(node)',
    '',
  ]),
];
