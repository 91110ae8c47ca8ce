import { chmodSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const created: string[] = [];
process.once('exit', () => {
  for (const dir of created) removeDir(dir);
});

/** Creates a temporary directory, which is removed at the latest when the process exits. */
export function tempDir(name: string): string {
  const dir = mkdtempSync(join(tmpdir(), `claudecluster-${name}-`));
  created.push(dir);
  return dir;
}

/** Removes a directory recursively, including read-only releases. */
export function removeDir(dir: string): void {
  if (process.getuid?.() !== 0) makeRemovable(Buffer.from(dir));
  rmSync(dir, { recursive: true, force: true, maxRetries: 3 });
}

function makeRemovable(dir: Buffer): void {
  try {
    chmodSync(dir, 0o700);
    for (const entry of readdirSync(dir, { withFileTypes: true, encoding: 'buffer' })) {
      if (entry.isDirectory()) makeRemovable(Buffer.concat([dir, Buffer.from('/'), entry.name]));
    }
  } catch {
    // The path is gone or belongs to another user. The removal reports any real error.
  }
}
