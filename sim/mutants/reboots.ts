/** Safeguards of rolling reboots. These mutants run in the simulation of reboots. */
import type { Mutant } from './list.ts';

type Edit = [file: string, old: string, fresh: string];

const mutant = (name: string, promise: string, ...changes: Edit[]): Mutant => ({
  name: `reboots: ${name}`,
  promise,
  reboots: true,
  changes: changes.map(([file, old, fresh]) => ({ file: `src/${file}`, old, new: fresh })),
});

const plan = 'cluster/reboot/plan-reboot.ts';
const host = 'agent/services/commands/reboot.ts';

export const rebootMutants: Mutant[] = [
  mutant('a host obeys the commands for an earlier boot', 'reboot once', [host, ' && command.bootId === bootId', '']),
  mutant('a voter reboots without its own check', 'P1', [
    host,
    'await host?.quorumCheck({ updateId, epoch, acceptDowntime });',
    '',
  ]),
  mutant('the leader skips the gates of an update', 'P5', [plan, 'passVoters(turn) ?? ', '']),
  mutant('a member reboots although the others lack a quorum', 'quorum', [
    'deploy/reboot.ts',
    'const seen = objectionTo(quorum, nodeId);',
    'const seen = null;',
  ]),
  mutant("a service's leader does not step down", 'hand-over', [plan, 'planStepDown(turn, instances) ?? ', '']),
  mutant('a host does not drain', 'drain', [plan, 'held.forMs >= drainMs', 'true']),
  mutant('the services need not return', 'record', [plan, 'lost.length > 0', 'false']),
  mutant('a deployment elsewhere is ignored', 'other work', [
    'cluster/reboot/strategy.ts',
    'await deps.reboots.work()',
    'null',
  ]),
  mutant(
    'a pause does not hold a host that drains',
    'control',
    [plan, "requested !== 'pause'", "requested !== 'pause' || phase !== 'staged'"],
    ['cluster/reboot/strategy.ts', ' || isPaused', ''],
  ),
  mutant('a delayed command drains a host again', 'minimum in rotation', [host, 'event < released.event', 'false']),
  mutant('a missing host is forgotten', 'missing host', ['cluster/reboot/preflight.ts', 'missing !== null', 'false']),
];
