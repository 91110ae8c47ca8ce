/** `service-launch.js NAME` replaces itself with the service's program. Exit code 127: that program cannot be run. */

import { writeSync } from 'node:fs';
import { join } from 'node:path';
import { nodePaths } from '../../base/paths.ts';
import { pruneBytecode } from '../../services/environment.ts';
import { takenPortError } from '../../services/sockets.ts';
import { readCredential } from '../../systemd/credentials.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { portUnit, servicePaths } from '../../systemd/service-paths.ts';
import { siteCommand } from '../files/command.ts';
import { invocationOf } from '../image/enter.ts';
import { keepWritten } from '../keep-written.ts';
import { keepDepsInUnit } from '../keep-written-in-unit.ts';
import { explain, prepareLaunch, requireOverlay, resolveCommand, throughPipe } from '../launch.ts';

async function main(name: string): Promise<void> {
  const { port, isPortTaken } = readCredential(process.env.CREDENTIALS_DIRECTORY ?? '/nonexistent');
  if (isPortTaken) throw takenPortError(port);
  const launch = prepareLaunch(hostPaths(), name);
  const { cwd, spec } = launch;
  requireOverlay(launch);
  await keepWritten(keepDepsInUnit(servicePaths(hostPaths(), name), launch));
  const site = siteCommand(spec, launch.env, [process.execPath, join(hostPaths().package, 'service-files.js')]);
  const { argv, env } = invocationOf(resolveCommand(site?.argv ?? spec.run, launch), launch, 'entrypoint');
  // The script service-launch has moved the socket to standard input.
  const hasSocket = process.env.LISTEN_FDS !== undefined;
  if (spec.socket && !hasSocket)
    throw new Error(`systemd does not hold port ${spec.port}; see journalctl -u ${portUnit(name)}`);
  pruneBytecode(process.env.STATE_DIRECTORY ?? '', nodePaths(servicePaths(hostPaths(), name).base).releases);
  process.chdir(cwd);
  // Node.js aborts if execve fails, as for a binary of another architecture. The shell reports that in one line.
  process.execve?.('/bin/sh', throughPipe(argv, { hasSocket }), site?.env ?? env);
}

main(process.argv[2] ?? '').catch((thrown: unknown) => {
  writeSync(2, `${explain(thrown)}\n`);
  process.exitCode = 127;
});
