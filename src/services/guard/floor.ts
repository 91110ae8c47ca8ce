/**
 * The floor of a service on this host: no release below it starts (ADR 69). It is the name of an empty file in the base
 * directory, such as `floor-3.5`. So it cannot be half-written, it needs no free block, and the highest one counts.
 */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { errno } from '../../base/files.ts';
import { createServiceBase } from '../base-directory.ts';
import { higherFloor, isFloor } from '../floor.ts';
import type { ServiceGuardDeps } from './ports.ts';

const prefix = 'floor-';

/** Returns undefined without a floor. Throws errno errors. */
export function readFloor(base: string): string | undefined {
  try {
    const floors = readdirSync(base).flatMap((name) => (name.startsWith(prefix) ? name.slice(prefix.length) : []));
    return floors.filter(isFloor).reduce<string | undefined>(higherFloor, undefined);
  } catch (thrown) {
    if (errno(thrown) === 'ENOENT') return undefined;
    throw thrown;
  }
}

/** The floor is durable on return. A lower one changes nothing. Throws errno errors. */
export function raiseFloor({ base, disk }: ServiceGuardDeps, below: string): void {
  createServiceBase(base, disk);
  const floor = readFloor(base);
  if (higherFloor(floor, below) !== floor) disk.create(join(base, prefix + below), '', 0o600);
  // An earlier attempt may have died before this.
  disk.fsyncDir(base);
}
