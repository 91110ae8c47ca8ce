/** `service-build.js` runs in the sandbox of a build, and serves the one connection of the daemon. */
import { createServer } from 'node:net';
import { dirname, join } from 'node:path';
import { errorLine } from '../../base/process-output.ts';
import { ClusterError } from '../../errors.ts';
import { buildPath } from '../../services/build-protocol.ts';
import { readEnvFile } from '../../services/env-file.ts';
import { installedPath } from '../../services/environment.ts';
import { writeFrame } from '../../services/one-off-protocol.ts';
import { readCredential } from '../../systemd/credentials.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { buildCachePath } from '../../systemd/service-paths.ts';
import { serveBuild } from '../build/serve.ts';
import { acceptDaemon } from '../one-off/serve.ts';

async function main(credentials = '/nonexistent'): Promise<unknown> {
  const socket = await acceptDaemon(createServer().listen({ fd: 3 }));
  if (socket === null) throw new Error('the daemon did not send the build');
  // The path of systemd's copy would mislead the user.
  const { values, problem } = readEnvFile(join(credentials, 'env'), '');
  if (problem !== '') {
    const detail = { seen: problem, next: 'correct the file on that host' };
    await writeFrame(
      socket,
      'failed',
      errorLine(new ClusterError('refused', '/etc/claudecluster/build.env is invalid', detail)),
    );
    // Closing first could discard the frame, because the daemon's order is still unread.
    return new Promise((resolve) => socket.resume().once('close', resolve));
  }
  const env = { PATH: installedPath(hostPaths().package), ...values };
  const { secrets = {} } = readCredential(credentials);
  return serveBuild(socket, {
    workDir: buildPath,
    cacheDir: buildCachePath,
    cacheBesideWork: dirname(buildPath),
    spoolDir: '/tmp',
    secrets,
    env,
  });
}

// The daemon has the result, and a failed script is no failure of the unit.
main(process.env.CREDENTIALS_DIRECTORY).then(
  () => process.exit(0),
  (thrown: Error) => process.stderr.write(`${thrown.message}\n`, () => process.exit(1)),
);
