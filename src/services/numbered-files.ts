/** A directory of JSON files that keeps the newest ones. Each file has a serial number, so the clock does not matter. */
import { existsSync, readdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { type Disk, quietly, readOrEmpty, removeDurable, removeStrayTmp, writeJsonAtomic } from '../base/files.ts';
import { fieldsOf, isCount } from '../base/strict-fields.ts';

export interface NumberedFile {
  /** Hex digits. */
  id: string;
  serial: number;
  /** A corrupt file has none. */
  fields: Record<string, unknown>;
}

const pathOf = (dir: string, id: string): string => join(dir, `${id}.json`);

/** Returns null if the file is missing. Never throws. */
export function readNumbered(dir: string, id: string): NumberedFile | null {
  const text = readOrEmpty(pathOf(dir, id));
  if (text === null) return null;
  const fields = fieldsOf(text) ?? {};
  return { id, serial: isCount(fields.serial) ? fields.serial : 0, fields };
}

/** Returns the newest file first. Throws errno errors. */
export function listNumbered(dir: string): NumberedFile[] {
  return (existsSync(dir) ? readdirSync(dir) : [])
    .flatMap((name) => /^([0-9a-f]+)\.json$/.exec(name)?.[1] ?? [])
    .flatMap((id) => readNumbered(dir, id) ?? [])
    .sort((one, two) => two.serial - one.serial);
}

/** Durably writes the newest file. An existing file keeps its place with `fields.serial`. Throws errno errors. */
export function writeNumbered(dir: string, id: string, fields: object, disk: Disk): void {
  disk.mkdir(dir);
  disk.fsyncDir(dirname(dir));
  writeJsonAtomic(pathOf(dir, id), { v: 1, serial: (listNumbered(dir)[0]?.serial ?? 0) + 1, ...fields }, disk);
}

/** Keeps the newest `count` files and those in `protect`. Never throws. */
export function pruneNumbered(dir: string, count: number, protect: string[], disk: Disk): void {
  removeStrayTmp(dir);
  quietly(() => {
    for (const { id } of listNumbered(dir).slice(count))
      if (!protect.includes(id)) removeDurable(pathOf(dir, id), disk);
  });
}
