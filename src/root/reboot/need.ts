/** Finds out why a host needs a reboot. `root` is the root directory, which tests replace. */
import { readFileSync, statSync } from 'node:fs';
import { basename, join } from 'node:path';
import { namesIn, orElse } from '../../base/files.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { findReplacedCode } from '../replaced-code.ts';

const read = (...path: string[]): string => orElse(() => readFileSync(join(...path), 'utf8'), '');
const list = (...path: string[]): string[] => namesIn(join(...path));
const byVersion = (one: string, two: string): number => one.localeCompare(two, 'en', { numeric: true });
/** Viewers read these names. */
const plain = (name: string): string => name.replace(/[^\w.+~-]/g, '?').slice(0, 40);

/** Returns '' if it needs none. @param bootedAtMs by the wall clock */
export function findNeed(root: string, bootedAtMs: number): string {
  const files = replacedFiles(root);
  const more = files.length > 2 ? ` and ${files.length - 2} more` : '';
  const ofFiles = files.length > 0 && `processes still use the old ${files.slice(0, 2).join(', ')}${more}`;
  return [newerKernel(root, bootedAtMs), ofFiles].filter(Boolean).join('; ');
}

/** A kernel that the last boot has passed over does not count, as in a container, or if an operator chose the old one. */
function newerKernel(root: string, bootedAtMs: number): string {
  const running = read(root, 'proc/sys/kernel/osrelease').trim();
  const newest = list(root, 'boot')
    .filter((name) => /^vmlinu[xz]-\d(?!.*\.dpkg-)/.test(name))
    // dpkg keeps the time of modification that a file has in its package.
    .filter((name) => orElse(() => statSync(join(root, 'boot', name)).ctimeMs, 0) > bootedAtMs)
    .map((name) => name.slice('vmlinuz-'.length))
    .sort(byVersion)
    .at(-1);
  if (newest === undefined || byVersion(newest, running) < 0) return '';
  return newest === running
    ? `kernel ${plain(running)} was updated after the boot`
    : `kernel ${plain(newest)} is installed, and ${plain(running)} runs`;
}

function replacedFiles(root: string): string[] {
  const ownNodes = ['node', 'bin/node'].map((path) => join(hostPaths().package, path));
  const sizeOf = (...path: string[]): number => orElse(() => statSync(join(root, ...path)).size, -1);
  const names = new Set<string>();
  for (const { pid, path } of findReplacedCode(root)) {
    // Every upgrade of our package writes its Node.js again, mostly in the same version. That of 0.9.0 is now bin/node.
    const isSame =
      ownNodes.includes(path) && [-1, ...ownNodes.map((one) => sizeOf(one))].includes(sizeOf('proc', pid, 'exe'));
    if (!isSame) names.add(plain(basename(path)));
  }
  return [...names].sort();
}
