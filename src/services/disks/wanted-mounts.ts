/** Finds the mount points that a host mounts at each boot. systemd takes them from /etc/fstab and from `.mount` units. */
import { join, resolve } from 'node:path';
import { namesIn, orElse, readOrEmpty } from '../../base/files.ts';
import { resolveLinks } from '../../base/resolve-links.ts';
import { unescaped } from './file-systems.ts';

function readFstab(etc: string): string[] {
  const rows = orElse(() => readOrEmpty(join(etc, 'fstab')) ?? '', '').split('\n');
  return rows.flatMap((row) => /^\s*[^#\s]\S*\s+(\/\S*)/.exec(row)?.[1] ?? []).map(unescaped);
}

/** The name of such a unit is its mount point: `/` becomes `-`, and each other special byte `\xNN`. */
function pathOfUnit(name: string): string {
  const bytes = name
    .replaceAll('-', '/')
    .replace(/\\x([0-9a-f]{2})/g, (_, hex) => String.fromCharCode(Number.parseInt(hex, 16)));
  return `/${Buffer.from(bytes, 'latin1').toString()}`;
}

/** An enabled unit has a link in the directory of the unit that wants it. */
function readEnabledUnits(etc: string): string[] {
  const list = (dir: string): string[] => orElse(() => namesIn(dir), []);
  const units = join(etc, 'systemd/system');
  return list(units)
    .filter((name) => /\.(wants|requires)$/.test(name))
    .flatMap((name) => list(join(units, name)))
    .flatMap((name) => /^(.+)\.(?:auto)?mount$/.exec(name)?.[1] ?? [])
    .map(pathOfUnit);
}

/**
 * Returns them without links, the shortest first. Never throws.
 * @param etc the host's /etc
 */
export const readWantedMounts = (etc: string): string[] =>
  [...readFstab(etc), ...readEnabledUnits(etc)]
    .map((path) => resolveLinks(resolve(path)))
    .sort((one, two) => one.length - two.length);
