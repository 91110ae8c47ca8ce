/**
 * Where the user's saved clusters are: `clusters/NAME.yaml` for each, and the name of the default in `selected`. Every
 * command loads this file, so it parses no configuration.
 */
import { readdirSync } from 'node:fs';
import { join, posix, win32 } from 'node:path';
import { errno } from '../base/files.ts';
import { nearest } from '../base/nearest.ts';
import { readUserTextOrNull } from '../base/user-text.ts';
import { ClusterError } from '../errors.ts';

type Env = Record<string, string | undefined>;

/** Lower case only, because the file systems of macOS and Windows ignore case. */
const namePattern = /^[a-z0-9]([a-z0-9._-]{0,61}[a-z0-9])?$/;

/** Returns null if the environment names no such directory. Only `env` counts, so a test never finds the real one. */
export function configDirectory(env: Env, platform = process.platform): string | null {
  const path = platform === 'win32' ? win32 : posix;
  const usual = platform === 'win32' ? env.APPDATA : env.HOME && path.join(env.HOME, '.config');
  const place = [env.XDG_CONFIG_HOME, usual].find((one) => one !== undefined && path.isAbsolute(one));
  return place === undefined ? null : path.join(place, 'claudecluster');
}

function requireDirectory(env: Env): string {
  const dir = configDirectory(env);
  if (dir !== null) return dir;
  throw new ClusterError('config', 'there is no directory for saved clusters', {
    wanted: `an absolute path in XDG_CONFIG_HOME or ${process.platform === 'win32' ? 'APPDATA' : 'HOME'}`,
  });
}

/** Returns `name`. Throws ClusterError 'usage' unless a cluster can be saved under it. */
export function checkClusterName(name: string): string {
  if (namePattern.test(name)) return name;
  // The value may be a configuration with its key, in the wrong variable.
  const seen = name.length > 64 ? `${name.length} characters` : JSON.stringify(name);
  throw new ClusterError('usage', 'invalid name of a cluster', {
    seen,
    wanted: 'up to 63 lower-case letters and digits, with . _ - inside',
  });
}

/** The file may not exist. Throws ClusterError 'usage' for an invalid name, and 'config' without a directory. */
export const clusterFile = (env: Env, name: string): string =>
  join(requireDirectory(env), 'clusters', `${checkClusterName(name)}.yaml`);

/** Throws ClusterError 'config' without a directory. */
export const selectionFile = (env: Env): string => join(requireDirectory(env), 'selected');

function readFromDirectory<T>(env: Env, read: (dir: string) => T, missing: T): T {
  const dir = configDirectory(env);
  try {
    return dir === null ? missing : read(dir);
  } catch (cause) {
    if (errno(cause) === 'ENOENT' || errno(cause) === 'ENOTDIR') return missing;
    throw new ClusterError(
      'config',
      `cannot read the saved clusters in ${dir}`,
      { seen: (cause as Error).message },
      cause,
    );
  }
}

/** Sorted. Throws ClusterError 'config' if the directory is unreadable. */
export const savedClusterNames = (env: Env): string[] =>
  readFromDirectory(env, (dir) => readdirSync(join(dir, 'clusters')), [])
    .flatMap((entry) => (entry.endsWith('.yaml') ? entry.slice(0, -'.yaml'.length) : []))
    .filter((name) => namePattern.test(name))
    .sort();

/** Returns the selected cluster, or else the only one. A selected name may no longer be saved. */
export function defaultClusterName(env: Env): string | null {
  const selected = readFromDirectory(env, (dir) => readUserTextOrNull(join(dir, 'selected')), null)?.trim();
  if (selected) return selected;
  const [only = null, ...others] = savedClusterNames(env);
  return others.length === 0 ? only : null;
}

/**
 * Returns the file of a saved cluster. Throws ClusterError 'usage' if there is none.
 * @param namedBy where the name comes from, such as "--cluster"
 */
export function requireClusterFile(env: Env, name: string, namedBy?: string): string {
  const names = savedClusterNames(env);
  if (names.includes(checkClusterName(name))) return clusterFile(env, name);
  const meant = nearest(name, names);
  const subject = namedBy === undefined ? `the cluster ${name}` : `${namedBy} names the cluster ${name}, which`;
  throw new ClusterError('usage', `${subject} is not saved on this computer`, {
    seen: names.length === 0 ? 'no saved clusters' : `saved clusters: ${names.join(', ')}`,
    next: [
      ...(meant === null ? [] : [`did you mean ${meant}?`]),
      `save an operator's file of it: claudecluster clusters add ${name} FILE`,
      `or get one from its servers: claudecluster setup USER@HOST --name ${name}`,
    ].join('\n'),
  });
}
