/** The disk as root writes it on an installed host: the daemon reads what it says of trials, and owns none of it. */
import { mkdirSync } from 'node:fs';
import { createDisk, type Disk } from '../../../base/files.ts';

/** Creates files that belong to root and are world-readable, so that the daemon can read the trial state. */
export function createHostDisk(): Disk {
  const disk = createDisk();
  return {
    ...disk,
    create: (path, text) => disk.create(path, text, 0o644),
    mkdir: (path) => void mkdirSync(path, { recursive: true, mode: 0o755 }),
  };
}
