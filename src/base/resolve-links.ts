import { readlinkSync, realpathSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { orElse } from './files.ts';

const linksMax = 40;

/** Like `realpath`, but also for a path that does not exist, and through a link that leads nowhere. Never throws. */
export function resolveLinks(path: string, linksLeft = linksMax): string {
  const real = orElse(() => realpathSync.native(path), null);
  if (real !== null || path === dirname(path)) return real ?? path;
  const own = join(resolveLinks(dirname(path), linksLeft), basename(path));
  const target = linksLeft === 0 ? null : orElse(() => readlinkSync(own), null);
  return target === null ? own : resolveLinks(resolve(dirname(own), target), linksLeft - 1);
}
