/** The one fallback for an overlay that cannot be mounted: a copy of the whole image. */
import { execFile } from 'node:child_process';
import { existsSync, mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { ClusterError } from '../../errors.ts';
import { deleteTrees } from '../../release/trash.ts';
import { syncDirectory } from '../../release/tree.ts';
import { withoutFileNames } from '../written-names.ts';
import { copiedMarkOf, isCopy } from './store.ts';

const run = (program: string, ...args: string[]): Promise<unknown> =>
  promisify(execFile)(program, args, { env: { PATH: '/usr/bin:/bin' } });

/**
 * Turns the overlay in `dir` into a copy, unless it is one, and returns its tree. It keeps the files that the overlay
 * has. Nothing may use the overlay meanwhile. Throws ClusterError 'disk'.
 * @param trees from `imageTreesOf`
 */
export async function copyImage(trees: string[], dir: string): Promise<string> {
  const [upper, partial, copy] = ['upper', 'partial', 'copy'].map((name) => join(dir, name)) as [
    string,
    string,
    string,
  ];
  if (isCopy({ dir })) return copy;
  try {
    await deleteTrees([partial]);
    mkdirSync(partial, { recursive: true });
    // A release shares the inodes of equal files with others, so only `cp` may link within one call.
    for (const tree of trees)
      await run('cp', '-RPT', '--preserve=mode,timestamps', '--reflink=auto', '--', tree, partial);
    await run('find', partial, '-type', 'd', '!', '-perm', '-200', '-exec', 'chmod', 'u+w', '{}', '+');
    writeFileSync(copiedMarkOf({ dir }), '');
    if (existsSync(upper)) {
      await run('cp', '-aT', '--remove-destination', '--', upper, partial);
      // The kernel marks a deleted file with a device.
      await run('find', partial, '-type', 'c', '-delete');
    }
    await run('sync', '--file-system', partial);
    renameSync(partial, copy);
    await syncDirectory(dir);
  } catch (cause) {
    await deleteTrees([partial]);
    const seen = withoutFileNames(((cause as { stderr?: string }).stderr || String(cause)).split('\n')[0] ?? '');
    const next = 'free up disk space on the host, or set `image.readOnly: true`';
    throw new ClusterError('disk', 'cannot copy the image for its overlay', { seen: seen.slice(0, 300), next }, cause);
  }
  await deleteTrees([upper]);
  return copy;
}
