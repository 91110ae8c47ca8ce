/**
 * `data/holders.json` lists the last known release of other nodes. The daemon writes it, so that the guard, which has
 * no network, can name a node to copy a missing release from (P8). It is parsed without zod, because the guard uses
 * only Node.js builtins.
 */
import { dirname, join } from 'node:path';
import { isBuildHash } from '../../base/build-hash.ts';
import { createDisk, type Disk, readOrEmpty, writeJsonAtomic } from '../../base/files.ts';
import { fieldsOf } from '../../base/strict-fields.ts';

/** Relative to the base. */
export const holdersFile = join('data', 'holders.json');

export interface Holder {
  nodeId: string;
  /** host:port of its daemon. */
  address: string;
  /** buildHash that it ran. */
  release: string;
}

/** These values must be safe in a command that an operator pastes into a root shell. */
const isShellSafe = (value: unknown): value is string =>
  typeof value === 'string' && /^[A-Za-z0-9[][A-Za-z0-9._:%[\]-]{0,299}$/.test(value);

/** Skips invalid entries. Returns [] if the text is malformed. */
export function parseHolders(text: string): Holder[] {
  const { nodes } = fieldsOf(text) ?? {};
  if (!Array.isArray(nodes)) return [];
  return nodes.flatMap((one: Partial<Holder> | null) => {
    const { nodeId, address, release } = one ?? {};
    return isShellSafe(nodeId) && isShellSafe(address) && isBuildHash(release) ? [{ nodeId, address, release }] : [];
  });
}

/** Returns [] if the file is unreadable. Never throws. */
export function readHolders(base: string): Holder[] {
  return parseHolders(readOrEmpty(join(base, holdersFile)) ?? '');
}

/** Writes the list if it has changed. Throws errno errors. */
export function writeHolders(base: string, nodes: Holder[], disk: Disk = createDisk()): void {
  if (JSON.stringify(readHolders(base)) === JSON.stringify(nodes)) return;
  const path = join(base, holdersFile);
  disk.mkdir(dirname(path));
  writeJsonAtomic(path, { v: 1, nodes }, disk);
}
