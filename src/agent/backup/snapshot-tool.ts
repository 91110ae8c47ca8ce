/** Finds etcd's snapshot tool: `etcdutl`, or `etcdctl` before 3.6. */

import { execFile } from 'node:child_process';
import { realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { programLimitMs } from '../../base/program-limit.ts';

export const toolEnv = (): NodeJS.ProcessEnv => ({ PATH: process.env.PATH, ETCDCTL_API: '3' });

export interface SnapshotTool {
  /** Name or path. */
  tool: string;
  version: string;
}

/** Returns major.minor as one comparable number (3.5.16 is 3005), or NaN for an invalid version. */
export function minorOf(version: string): number {
  const [major = Number.NaN, minor = Number.NaN] = version.split('.').map((part) => Number.parseInt(part, 10));
  return major * 1000 + minor;
}

/**
 * Returns the newest tool that suits this etcd, or the reason why there is none. A tool newer than the etcd that will
 * read its output is the last resort. Never rejects.
 * @param etcd the voter's etcd binary, and its version if known. Its directory is searched first. Default: only PATH
 */
export async function snapshotTool(etcd?: {
  path: string;
  version: string | null;
}): Promise<SnapshotTool | { none: string }> {
  const names = ['etcdutl', 'etcdctl'];
  // If etcd is a symlink, also search the directory of its target.
  const dirs = etcd === undefined ? [] : [...new Set([etcd.path, realPath(etcd.path)].map((path) => dirname(path)))];
  const beside = dirs.flatMap((dir) => names.map((name) => join(dir, name)));
  const probed = await Promise.all([...beside, ...names].map(readToolVersion));
  const found = probed.flatMap((one) => (one === null ? [] : [one]));
  if (found.length === 0) return { none: 'neither etcdutl nor etcdctl is installed on this host' };
  // Since 3.6, etcdctl prints its help for these commands and exits with code 0.
  const capable = found.filter(({ tool, version }) => !tool.endsWith('etcdctl') || !(minorOf(version) >= 3006));
  const [first] = capable;
  if (first === undefined) {
    return { none: `etcdctl ${found[0]?.version} no longer handles snapshot files, and etcdutl is not installed` };
  }
  const own = minorOf(etcd?.version ?? '');
  const fits = capable.filter(({ version }) => !(minorOf(version) > own));
  const newest = (one: SnapshotTool, other: SnapshotTool): SnapshotTool =>
    minorOf(other.version) > minorOf(one.version) ? other : one;
  const oldest = (one: SnapshotTool, other: SnapshotTool): SnapshotTool =>
    minorOf(other.version) < minorOf(one.version) ? other : one;
  return fits.length > 0 ? fits.reduce(newest) : capable.reduce(oldest);
}

function realPath(path: string): string {
  try {
    return realpathSync(path);
  } catch {
    return path;
  }
}

async function readToolVersion(tool: string): Promise<SnapshotTool | null> {
  const probed = promisify(execFile)(tool, ['version'], { env: toolEnv(), cwd: '/', timeout: programLimitMs });
  return probed.then(
    ({ stdout }) => ({ tool, version: /version: (\S+)/.exec(stdout)?.[1] ?? '' }),
    () => null,
  );
}
