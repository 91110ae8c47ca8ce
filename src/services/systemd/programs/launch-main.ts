/** `service-launch.js NAME` replaces itself with the service's program. Exit code 127: that program cannot be run. */
import { writeSync } from 'node:fs';
import { hostPaths } from '../../../host/managers/systemd/host-paths.ts';
import { expandArgv } from '../../spec.ts';
import { readLaunch, whyNotRunnable } from '../launch.ts';

/** The package's Node.js has it; the oldest one that a release supports does not. */
interface Execve {
  execve(file: string, argv: string[], env: Record<string, string>): never;
}

try {
  const { cwd, spec, env } = readLaunch(hostPaths(), process.argv[2] ?? '');
  const argv = expandArgv(spec.run, env);
  const why = whyNotRunnable(argv[0] ?? '', cwd, env.PATH);
  if (why !== '') throw new Error(`cannot run ${spec.run[0]}: ${why}`);
  process.chdir(cwd);
  // Node.js aborts if execve fails, as for a binary of another architecture. The shell reports that in one line.
  (process as unknown as Execve).execve('/bin/sh', ['sh', '-c', 'exec "$@"', 'claudecluster', ...argv], env);
} catch (thrown) {
  writeSync(2, `${(thrown as Error).message}\n`);
  process.exitCode = 127;
}
