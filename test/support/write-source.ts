/** Writes a packed release to the disk, so that a test can look at its tree. */
import { chmodSync, closeSync, mkdirSync, openSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { contentOf } from '../../src/release/exchange.ts';
import { blockBytes } from '../../src/release/incoming.ts';
import { pathIn, type ReleaseSource } from '../../src/release/list.ts';
import { inSlices, serviceStampFile } from '../../src/release/tree-hash.js';
import { changedDuringUpload } from '../../src/release/upload.ts';

/** Creates `dir` with the tree and its stamp. Throws ClusterError 'refused' if a file has changed, or errno errors. */
export async function writeSource(source: ReleaseSource, dir: string): Promise<void> {
  await source.prepare?.(source.list.entries.filter(({ kind }) => kind === 'file'));
  await inSlices(writeInSteps(source, dir));
}

function* writeInSteps(source: ReleaseSource, dir: string): Generator<unknown, void> {
  const buffer = Buffer.allocUnsafe(blockBytes);
  mkdirSync(dir);
  chmodSync(dir, 0o755);
  for (const entry of source.list.entries) {
    const path = pathIn(dir, entry.path);
    if (entry.kind === 'link') {
      symlinkSync(Buffer.from(entry.content, 'hex'), path);
      continue;
    }
    if (entry.kind === 'dir') mkdirSync(path);
    else {
      const fd = openSync(path, 'wx');
      try {
        for (const piece of contentOf(source, entry, buffer, changedDuringUpload)) yield writeFileSync(fd, piece);
      } finally {
        closeSync(fd);
      }
    }
    chmodSync(path, entry.kind === 'dir' ? 0o755 : entry.mode);
  }
  writeFileSync(join(dir, serviceStampFile), source.list.stamp);
  chmodSync(join(dir, serviceStampFile), 0o444);
}
