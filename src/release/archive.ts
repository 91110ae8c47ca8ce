/** Unpacks an archive into a temporary directory. */
import { execFile } from 'node:child_process';
import { mkdtemp } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { errno } from '../base/files.ts';
import { removeOnTermination } from '../base/termination.ts';
import { ClusterError } from '../errors.ts';
import { removeTree } from './tree.ts';

const run = promisify(execFile);
/** Long enough for a large release on a slow disk, in ms. */
const extractTimeoutMs = 600_000;
/** tar has no exit code for a full disk, only these messages. */
const diskFullPattern = /No space left on device|Disk quota exceeded|Wrote only \d+ of \d+ bytes/;

/**
 * Unpacks a tar or zip file below TMPDIR or /var/tmp. Throws ClusterError 'disk', or 'release-invalid' with `advice`.
 */
export async function unpackArchive(
  file: string,
  advice: { wanted: string; next: string },
  env: NodeJS.ProcessEnv,
): Promise<{ dir: string; remove(): Promise<void> }> {
  const tempRoot = env.TMPDIR || '/var/tmp';
  const dir = await mkdtemp(join(tempRoot, 'claudecluster-release-')).catch((cause: unknown) => {
    const next = 'set TMPDIR to another directory';
    throw new ClusterError(
      'disk',
      `cannot unpack ${file} in ${tempRoot}`,
      { seen: errno(cause) || String(cause), next },
      cause,
    );
  });
  const cancel = removeOnTermination(dir);
  const remove = (): Promise<void> => removeTree(dir).finally(cancel);
  const program = /\.zip$/i.test(file) ? 'unzip' : 'tar';
  try {
    // Modes are part of the build hash; owners are not. Both programs keep all paths inside the directory.
    const tarArguments = ['--extract', '--file', file, '--directory', dir, '--same-permissions', '--no-same-owner'];
    // The empty password keeps unzip from asking for one.
    await run(program, program === 'tar' ? tarArguments : ['-q', '-n', '-P', '', file, '-d', dir], {
      timeout: extractTimeoutMs,
      // The error messages are matched below.
      env: { ...env, LC_ALL: 'C' },
    });
  } catch (cause) {
    await remove();
    const { stderr = '', message } = cause as { stderr?: string; message: string };
    const seen = stderr.trim().split('\n')[0] || message;
    if (diskFullPattern.test(stderr)) {
      const next = 'free disk space there, or set TMPDIR to another directory';
      throw new ClusterError(
        'disk',
        `not enough disk space to unpack ${file} in ${tempRoot}`,
        { seen: diskFullPattern.exec(stderr)?.[0] ?? seen, next },
        cause,
      );
    }
    throw new ClusterError(
      'release-invalid',
      `${file} cannot be unpacked`,
      {
        seen,
        ...advice,
        ...(errno(cause) === 'ENOENT' ? { next: `install ${program}, or unpack the archive yourself` } : {}),
      },
      cause,
    );
  }
  return { dir, remove };
}
