/**
 * Checks the permissions of the node's keys and directories at each start, because a copy or a restore can lose them.
 */
import { statSync } from 'node:fs';
import { dirname } from 'node:path';
import { isPem } from '../api/pem-files.ts';
import { issuingKeysFile } from '../api/trust.ts';
import { nodePaths } from '../base/paths.ts';
import { shellWord } from '../base/shell.ts';
import type { NodeConfig } from '../config/node.ts';
import { ClusterError } from '../errors.ts';

export interface InsecurePath {
  path: string;
  /** What is wrong with it. */
  seen: string;
  /** How to fix it. */
  next: string;
  isKey: boolean;
}

type PathSettings = Pick<NodeConfig, 'base' | 'own' | 'file' | 'tls' | 'etcd'>;

/** Returns keys that other users can read and directories that they can write to. @param uid the daemon's user */
export function findInsecurePaths(config: PathSettings, uid = process.getuid?.() ?? 0): InsecurePath[] {
  const keys = keyFiles(config);
  const { data, run, log, releases } = nodePaths(config.own);
  const dirs = [config.base, config.own, data, run, log, releases, dirname(config.file), ...keys.map(dirname)];
  return [
    ...keys.flatMap((path) => checkPath(path, uid, true)),
    ...[...new Set(dirs)].flatMap((path) => checkPath(path, uid, false)),
  ];
}

function keyFiles({ own, tls, etcd }: PathSettings): string[] {
  const ofEtcd = etcd === undefined ? [] : [etcd.tls?.key, 'peerTls' in etcd ? etcd.peerTls?.key : undefined];
  const named = [tls.key, ...ofEtcd].filter((key) => key !== undefined && !isPem(key)) as string[];
  return [...new Set([...named, issuingKeysFile(nodePaths(own).data)])];
}

function checkPath(path: string, uid: number, isKey: boolean): InsecurePath[] {
  const stats = statSync(path, { throwIfNoEntry: false });
  if (stats === undefined) return []; // The code that needs the file reports it.
  const found = (seen: string, next: string): InsecurePath[] => [{ path, seen, next, isKey }];
  const again = isKey ? ', and reissue its certificate if another user may have read the key' : '';
  if (stats.uid !== uid && stats.uid !== 0) {
    return found(`it belongs to user ${stats.uid}`, `chown ${uid} ${shellWord(path)}${again}`);
  }
  const mode = (stats.mode & 0o7777).toString(8);
  if (isKey)
    return (stats.mode & 0o077) === 0 ? [] : found(`its mode is ${mode}`, `chmod 600 ${shellWord(path)}${again}`);
  // The sticky bit, as on /tmp, keeps users from replacing each other's files.
  const isOpen = (stats.mode & 0o022) !== 0 && (stats.mode & 0o1000) === 0;
  return isOpen ? found(`its mode is ${mode}`, `chmod go-w ${shellWord(path)}`) : [];
}

/** Returns ClusterError 'operator-needed' for the first key that other users can read, or null. */
export function refusalOf(found: readonly InsecurePath[]): ClusterError | null {
  const key = found.find(({ isKey }) => isKey);
  if (key === undefined) return null;
  const { path, seen, next } = key;
  const wanted = 'a key that only the daemon can read';
  return new ClusterError('operator-needed', `other users on this host can read ${path}`, { seen, wanted, next });
}
