/** rsync on an installed host: in units that see releases and nothing else. */
import { join } from 'node:path';
import type { RunApart } from '../../../ports/apart.ts';
import { runSandboxed } from '../../sandbox/run.ts';
import { type HostPlaces, type Sandbox, sandboxOf } from './places.ts';

/** The maximum time that a stalled peer can hold a unit. */
const timeoutMs = 3_600_000;

/** Runs rsync in units that can access only releases. */
export function rsyncUnits({ run, package: home }: HostPlaces): { send: RunApart; receive: RunApart; front: string[] } {
  const by =
    (sandbox: Sandbox): RunApart =>
    (argv, cwd, io) =>
      runSandboxed(sandboxOf(run, sandbox), { argv, cwd, env: { LC_ALL: 'C' }, timeoutMs }, io);
  return { send: by('send'), receive: by('receive'), front: [join(home, 'task'), 'to'] };
}
