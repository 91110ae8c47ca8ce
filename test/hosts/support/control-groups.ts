/** Each host has its own control groups. Otherwise hosts would stop each other's services and share their limits. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ownGroup } from '../../../scripts/lib/control-groups.js';

/** The caller's group of version 2. */
export const unifiedGroup = ownGroup('') ?? '';

/** The caller's groups, below which a host gets its own. */
export const parentGroups = ['', 'memory', 'pids'].flatMap((controller) => ownGroup(controller) ?? []);

/** systemd-nspawn repeats a host's path of version 2 in systemd's old hierarchy, and leaves it there. */
const mirrored = join(
  '/sys/fs/cgroup/systemd',
  /^0::(.*)$/m.exec(readFileSync('/proc/self/cgroup', 'utf8'))?.[1] ?? '',
);

/** The directories in which a host leaves groups behind. */
export const groupsToSweep = [...parentGroups, mirrored];

/** Limits a host's memory in bytes, or its tasks; null removes the limit. Throws if its group lacks the controller. */
export function setLimit(machine: string, controller: 'memory' | 'pids', limit: number | null): void {
  const old = ownGroup(controller);
  const [name, none] = old && controller === 'memory' ? ['memory.limit_in_bytes', -1] : [`${controller}.max`, 'max'];
  const file = join(old ?? unifiedGroup, machine, name);
  if (!existsSync(file)) {
    throw new Error(
      `this test limits a host's ${controller}, but ${unifiedGroup} does not pass that controller on. ` +
        'With cgroup v2, only the root group can while it has processes: start the test from there',
    );
  }
  writeFileSync(file, String(limit ?? none));
}
