/** Safeguards of deployments. These mutants run in the simulation of services. */
import type { Mutant } from './list.ts';

type Change = [file: string, old: string, fresh: string];

const mutant = (name: string, promise: string, ...changes: Change[]): Mutant => ({
  name: `services: ${name}`,
  promise,
  services: true,
  changes: changes.map(([file, old, fresh]) => ({ file: `src/${file}`, old, new: fresh })),
});

const planHost = 'cluster/deployments/plan-host.ts';
const commands = 'services/agent/commands.ts';

export const serviceMutants: Mutant[] = [
  mutant('dist is removed before the switch', 'P2', ['trial/arm.ts', 'disk.fsyncDir(releases);', 'disk.unlink(dist);']),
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
    'cluster/deployments/service-journal.ts',
    'const quarantine = reasonToBlock(record);',
    'const quarantine = null;',
  ]),
  mutant(
    'a blocked release is deployed',
    'P10',
    ['cluster/journal/journal.ts', 'keys.byHand, keys.quarantined(buildHash)]', 'keys.byHand]'],
    ['cluster/deployments/gather.ts', 'await journal.quarantine(found.target.version.buildHash)', 'null'],
  ),
  mutant('the leader ignores excuses', 'blame', [planHost, 'last.excuse === null ||', 'true ||']),
  mutant("claudecluster's update does not see the host hold", 'one disruption', [
    'services/agent/node.ts',
    'heldBy: hold.deployment,',
    'heldBy: () => null,',
  ]),
  mutant('stragglers are not brought up to date', 'convergence', [
    'cluster/deployments/drift.ts',
    "catchUp('deploy', isBehind) ??",
    '',
  ]),
];
