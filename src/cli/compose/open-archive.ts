/** Extracts a release archive into a temporary directory for verification and upload. */
import { execFile } from 'node:child_process';
import { mkdtemp, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { errno } from '../../base/files.ts';
import { ClusterError } from '../../errors.ts';
import { removeTree } from '../../release/tree.ts';

const run = promisify(execFile);
/** Long enough for a large release on a slow disk, in ms. */
const timeoutMs = 600_000;
/** tar has no exit code for a full disk, only these messages. */
const noRoom = /No space left on device|Disk quota exceeded|Wrote only \d+ of \d+ bytes/;

export interface OpenArchive {
  /** The release directory. */
  dir: string;
  /** Directory with the bundled Node.js runtimes (`<sha256>/node`), or null if there are none. */
  runtimes: string | null;
  remove(): Promise<void>;
}

/**
 * Extracts a tar file (plain, gzip or zstd). It contains a release, or one directory with a release and optionally
 * `runtimes` beside it. Uses TMPDIR or /var/tmp, because /tmp is in memory on many hosts.
 * Throws ClusterError 'release-invalid' or 'disk'.
 */
export async function openArchive(file: string, env: NodeJS.ProcessEnv = process.env): Promise<OpenArchive> {
  const place = env.TMPDIR || '/var/tmp';
  const dir = await mkdtemp(join(place, 'claudecluster-release-')).catch((cause: unknown) => {
    const next = 'set TMPDIR to another directory';
    throw new ClusterError(
      'disk',
      `cannot unpack ${file} in ${place}`,
      { seen: errno(cause) || String(cause), next },
      cause,
    );
  });
  const remove = (): Promise<void> => removeTree(dir);
  try {
    // Modes are part of the build hash; owners are not. tar itself keeps all paths inside the directory.
    await run('tar', ['--extract', '--file', file, '--directory', dir, '--same-permissions', '--no-same-owner'], {
      timeout: timeoutMs,
      // The error messages are matched below.
      env: { ...env, LC_ALL: 'C' },
    });
  } catch (cause) {
    await remove();
    const { stderr = '', message } = cause as { stderr?: string; message: string };
    const seen = stderr.trim().split('\n')[0] || message;
    if (noRoom.test(stderr)) {
      const next = 'free disk space there, or set TMPDIR to another directory';
      throw new ClusterError(
        'disk',
        `not enough disk space to unpack ${file} in ${place}`,
        { seen: noRoom.exec(stderr)?.[0] ?? seen, next },
        cause,
      );
    }
    throw new ClusterError(
      'release-invalid',
      `${file} cannot be unpacked`,
      { seen, wanted: 'a release as a tar archive (gzip or zstd)', next: 'create one with `npm run package`' },
      cause,
    );
  }
  const names = await readdir(dir);
  const [only, ...others] = names.filter((name) => name !== 'runtimes');
  const runtimes = names.includes('runtimes') ? join(dir, 'runtimes') : null;
  return { dir: only !== undefined && others.length === 0 ? join(dir, only) : dir, runtimes, remove };
}
