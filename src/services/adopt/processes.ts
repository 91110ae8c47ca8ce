/** What the processes of a unit have open, and who they run as. It needs root. A process may end at any moment. */
import { execFileSync } from 'node:child_process';
import { existsSync, lstatSync, opendirSync, readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { join } from 'node:path';
import { quietly } from '../../base/files.ts';
import { type ListeningSocket, listeningSockets } from '../sockets.ts';
import { type UnitSettings, wordsOf } from './unit-settings.ts';

/** A server opens its ports and files before its connections, of which it may have many thousands. */
const descriptorsMax = 2_000;

function processesOf(controlGroup: string): string[] {
  const pids: string[] = [];
  const walk = (dir: string): void =>
    quietly(() => {
      pids.push(...wordsOf(readFileSync(join(dir, 'cgroup.procs'), 'utf8')));
      for (const entry of readdirSync(dir, { withFileTypes: true }))
        if (entry.isDirectory()) walk(join(dir, entry.name));
    });
  const dir = ['', 'unified', 'systemd'].map((kind) => join('/sys/fs/cgroup', kind, controlGroup)).find(existsSync);
  if (controlGroup !== '' && dir !== undefined) walk(dir);
  return pids;
}

function forEachDescriptor(controlGroup: string, visit: (link: string) => void): void {
  for (const pid of processesOf(controlGroup)) {
    quietly(() => {
      const dir = opendirSync(`/proc/${pid}/fd`);
      try {
        for (let count = 0; count < descriptorsMax; count += 1) {
          const entry = dir.readSync();
          if (entry === null) break;
          quietly(() => visit(join(dir.path, entry.name)));
        }
      } finally {
        dir.closeSync();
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

function idsOf(...args: string[]): number[] {
  try {
    return wordsOf(execFileSync('id', args, { encoding: 'utf8', timeout: 5_000, stdio: 'pipe' })).map(Number);
  } catch {
    return [];
  }
}

/** Returns null for a user that systemd allocates, or that does not exist. */
export function uidOf({ User, DynamicUser }: UnitSettings): number | null {
  if (User === '') return DynamicUser === 'yes' ? null : 0;
  if (User === 'root') return 0;
  return /^\d+$/.test(User) ? Number(User) : (idsOf('-u', '--', User)[0] ?? null);
}

/** The groups of the unit's user, and those that the unit adds. */
export function gidsOf({ User, Group, SupplementaryGroups }: UnitSettings): number[] {
  const gids = User === '' ? [] : idsOf('-G', '--', User);
  for (const group of wordsOf(`${Group} ${SupplementaryGroups}`))
    quietly(() =>
      gids.push(Number(String(execFileSync('getent', ['group', group], { timeout: 5_000 })).split(':')[2])),
    );
  return gids;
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
