/** The hourly hash of one service on an installed host. It runs as root, in `claudecluster-verify@NAME.service`. */
import { lstatSync } from 'node:fs';
import { hashNeededReleases } from '../../guard/service/releases/verify.ts';
import { readList } from '../../release/hash.ts';
import type { ReleaseList } from '../../release/list.ts';
import { createLocator, isIntact, matchesList } from '../../release/stored-list.ts';
import { chunkBytes, inSlices } from '../../release/tree-hash.js';
import { verifyRelease } from '../../release/verify.ts';
import { createHostDisk, type RootLog, rootClock } from '../../systemd/program-ports.ts';

export async function verifyService(base: string, log: RootLog): Promise<void> {
  const releases = { hash: createSharedHash(base) };
  for (const line of await hashNeededReleases({ base, releases, clock: rootClock, disk: createHostDisk() })) log(line);
}

/** Returns a `verifyRelease` that reads a file only once, however many releases share it. */
export function createSharedHash(base: string): (hash: string) => Promise<void> {
  const buffer = Buffer.allocUnsafe(chunkBytes);
  /** The digests of the intact files, by inode. */
  const digests = new Map<bigint, string>();

  function* hasContents({ hash, entries }: ReleaseList): Generator<unknown, boolean> {
    const locate = createLocator(base, hash);
    for (const entry of entries.filter(({ kind }) => kind === 'file')) {
      const file = locate(entry.path);
      const { ino } = lstatSync(file, { bigint: true });
      if (digests.get(ino) !== entry.content && !(yield* isIntact(file, entry, buffer))) return false;
      digests.set(ino, entry.content);
    }
    return true;
  }

  return async (hash) => {
    const list = readList(base, hash);
    const matches =
      list !== null &&
      (await matchesList(base, list, 'with-layers')) &&
      (await inSlices(hasContents(list)).catch(() => false));
    // The hash of the whole tree decides, and names the files.
    if (!matches) await verifyRelease(base, hash);
  };
}
