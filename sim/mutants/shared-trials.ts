/** Safeguards of shared trials. These mutants run in the seeds of the simulation of services that have such trials. */
import type { Mutant } from './list.ts';
import { mutant } from './services.ts';

const hold = 'agent/services/commands/hold.ts';
const sharedTrials = 'agent/services/commands/shared-trials.ts';
const overlap = 'deploy/2-preflight/overlap.ts';

const mutants = [
  mutant('a failure in a shared trial blocks its release', 'shared trial', [
    'services/blame/causes.ts',
    "'shared-trial', findSharedFailure,",
    "'shared-trial', () => false,",
  ]),
  mutant('a daemon that restarts forgets the shared trials', 'shared trial', [
    sharedTrials,
    'writeJsonAtomic(this.file, Object.fromEntries(entries));',
    '',
  ]),
  mutant('a shared trial excuses the later ones of its service', 'P10', [
    sharedTrials,
    'entry?.updateId === updateId ?',
    'entry !== undefined ?',
  ]),
  mutant('a release shares again after it has failed in a shared trial', 'one disruption', [
    overlap,
    ' && !hasFailedBefore(input);',
    ';',
  ]),
  mutant(
    'a blocked release gets a shared trial',
    'one disruption',
    [overlap, 'return blocked === null && ', 'return '],
    ['deploy/5-record/next-definition.ts', '(deployment.blocked && deployment.overlap) || ', ''],
  ),
  mutant('a shared trial joins one that must run alone', 'one disruption', [
    hold,
    '...present.map(needOf), ',
    '...present.map(() => 0), ',
  ]),
  mutant(
    'a shared trial restarts workers',
    'one disruption',
    [overlap, 'if (target.settings.processes !== undefined) return false;', ''],
    [sharedTrials, ' || hasProcesses(beside.spec) || (spec && hasProcesses(spec))', ''],
  ),
  mutant('a shared trial may be a rollback or a catch-up', 'one disruption', [
    overlap,
    ' || !isUsersDeploy(input) || ',
    ' || ',
  ]),
  mutant('a shared trial may be a revert', 'one disruption', [
    'deploy/model/task-rules.ts',
    "sharesHosts === true && task.direction === 'forward'",
    'sharesHosts === true',
  ]),
  mutant('a shared trial needs no spare memory', 'spare memory', [
    hold,
    ' && shared.hasSpareMemory(service, sum(needs))',
    '',
  ]),
  mutant('a shared trial passes a disruption that waits', 'no starvation', [
    hold,
    'waiting.slice(0, waiting.findIndex(([name]) => name === service) + 1)',
    'waiting.filter(([name]) => name === service)',
  ]),
  mutant("a shared trial keeps claudecluster's update waiting", 'no starvation', [
    hold,
    ' || deps.ownUpdate() !== null',
    '',
  ]),
];

export const sharedTrialMutants: Mutant[] = mutants.map((one) => ({ ...one, feature: 'sharedTrials' }));
