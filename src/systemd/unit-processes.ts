/** What the processes of a unit have open, and who they run as. It needs root. A process may end at any moment. */

import { spawnSync } from 'node:child_process';
import { existsSync, lstatSync, opendirSync, readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { join } from 'node:path';
import { quietly } from '../base/files.ts';
import { programLimitMs } from '../base/program-limit.ts';
import { type ListeningSocket, listeningSockets } from '../services/sockets.ts';
import { type Account, type UnitSettings, wordsOf } from './unit-settings.ts';

/** A server opens its ports and files before its connections, of which it may have many thousands. */
const descriptorsMax = 2_000;

/** Returns undefined if the control group does not exist. It needs no root. */
export const directoryOf = (controlGroup: string): string | undefined =>
  ['', 'unified', 'systemd'].map((kind) => join('/sys/fs/cgroup', kind, controlGroup)).find(existsSync);

/** It needs no root either. */
export function processesOf(controlGroup: string): string[] {
  const pids: string[] = [];
  const walk = (dir: string): void =>
    quietly(() => {
      pids.push(...wordsOf(readFileSync(join(dir, 'cgroup.procs'), 'utf8')));
      for (const entry of readdirSync(dir, { withFileTypes: true }))
        if (entry.isDirectory()) walk(join(dir, entry.name));
    });
  const dir = directoryOf(controlGroup);
  if (controlGroup !== '' && dir !== undefined) walk(dir);
  return pids;
}

function forEachDescriptor(controlGroup: string, visit: (link: string) => void): void {
  for (const pid of processesOf(controlGroup)) {
    quietly(() => {
      using dir = opendirSync(`/proc/${pid}/fd`);
      for (let count = 0; count < descriptorsMax; count += 1) {
        const entry = dir.readSync();
        if (entry === null) break;
        quietly(() => visit(join(dir.path, entry.name)));
      }
    });
  }
}

/** The paths that the unit has open for writing. */
export function writtenFiles(controlGroup: string): string[] {
  const paths = new Set<string>();
  forEachDescriptor(controlGroup, (link) => lstatSync(link).mode & 0o200 && paths.add(readlinkSync(link)));
  return [...paths].filter((path) => path.startsWith('/') && !path.endsWith(' (deleted)'));
}

/** The host's listening sockets. Units may share a user, so a socket counts as the unit's only if it holds it. */
export function socketsAround(controlGroup: string): (ListeningSocket & { own: boolean })[] {
  // This process may have a private network. Process 1 has the host's.
  const before = new Set(listeningSockets('/proc/1/net').map(({ inode }) => inode));
  const held = new Set<string>();
  forEachDescriptor(controlGroup, (link) => held.add(readlinkSync(link)));
  // A socket that opened or closed meanwhile would look like that of another program.
  return listeningSockets('/proc/1/net')
    .filter(({ inode }) => before.has(inode))
    .map((socket) => ({ ...socket, own: held.has(`socket:[${socket.inode}]`) }));
}

/** Returns '' if the name is unknown. */
function lookUp(program: string, ...args: string[]): string {
  const env = { PATH: '/usr/bin:/bin' };
  const { stdout, error } = spawnSync(program, args, { env, encoding: 'utf8', timeout: programLimitMs });
  if (error !== undefined) throw error;
  return stdout;
}

/** Throws errno errors if the user database does not answer. */
export function accountOf({ User, DynamicUser, Group, SupplementaryGroups }: UnitSettings): Account {
  if (['root', '0'].includes(User) || (User === '' && DynamicUser !== 'yes')) return { uid: 0, groups: [] };
  const added = wordsOf(`${Group} ${SupplementaryGroups}`);
  const ofUser = User === '' ? '' : lookUp('id', '--', User);
  const ofUnit = added.length === 0 ? '' : lookUp('getent', 'group', '--', ...added);
  const groups = [
    ...[...ofUser.matchAll(/(?:groups=|,)(\d+)(?:\((.*?)\))?/g)].map(([, gid, name = '']) => ({
      gid: Number(gid),
      name,
    })),
    ...[...ofUnit.matchAll(/^(.*?):.*?:(\d+):/gm)].map(([, name = '', gid]) => ({ gid: Number(gid), name })),
  ];
  const uid = /^uid=(\d+)/.exec(ofUser)?.[1] ?? /^\d+$/.exec(User)?.[0];
  return { uid: uid === undefined ? null : Number(uid), groups };
}

/** Returns the program of a process that got capabilities from that file, as with setcap, or ''. */
export function programWithCapabilities(pid: string): string {
  try {
    const status = readFileSync(`/proc/${pid}/status`, 'utf8');
    const [permitted, ambient] = [...status.matchAll(/^Cap(?:Prm|Amb):\s*(\w+)/gm)].map(([, mask]) => mask);
    return permitted === ambient ? '' : readlinkSync(`/proc/${pid}/exe`);
  } catch {
    return '';
  }
}
