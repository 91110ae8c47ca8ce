/** Builds the arguments of rsync for both ends. Nothing here runs a process or uses a shell. */

import { isBuildHash } from '../../base/build-hash.ts';
import { rshOption } from '../../base/rsync-shell.ts';
import { ClusterError } from '../../errors.ts';
import type { Direction } from '../../ports/transfer.ts';

/** rsync accepts at most 20 `--copy-dest` options. */
const copyDestsAtMost = 20;

/**
 * The capabilities that a client announces after `-e.`: letters, preceded by a protocol version in pre-releases. No
 * other part of a client's argv reaches the server's.
 */
const capabilityPattern = /^(\d{1,3}(\.\d{1,3})?)?[A-Za-z]{0,32}$/;

/**
 * Options of both ends: transfer links and permissions, compare by content, ignore owners and times. Both need
 * `--delete`, because it changes the protocol between them.
 */
const common = ['--recursive', '--links', '--perms', '--checksum', '--delete'];

/**
 * `--partial` lets the next attempt resume a large file. Directories stay writable until the release is installed, so
 * that an interrupted transfer can be resumed or removed. With `forGroup` rsync receives for another user of its group.
 * All directories then get the same mode, because that user owns the target directory and rsync cannot change its mode.
 */
const receiving = (forGroup = false): string[] => ['--partial', `--chmod=${forGroup ? 'D770' : 'Du+rwx'}`];

/**
 * Files that exist in these directories are copied locally instead of transferred. With --link-dest, a release that
 * writes to one of its files would damage every release that shares it (P7).
 */
const copyDests = (dirs: string[]): string[] => dirs.slice(0, copyDestsAtMost).map((dir) => `--copy-dest=${dir}`);

/** The trailing slash selects the directory's content. The path is absolute, so it is never read as an option. */
const content = (dir: string): string => (dir.endsWith('/') ? dir : `${dir}/`);

/** A placeholder host for rsync, with the hash as the path. */
const remote = (hash: string): string => `release:${hash}/`;

const client = (rshCommand: string[]): string[] => [
  ...common,
  '--no-inc-recursive',
  '--stats',
  '--no-human-readable',
  // Otherwise some builds of rsync send the arguments through the pipe, where the server does not read them.
  '--no-s',
  rshOption(rshCommand),
];

export interface PullArguments {
  rshCommand: string[];
  hash: string;
  into: string;
  have: string[];
  /** Print the files that differed from the source. */
  itemize?: boolean;
  /** Receive the files for another user of this group. */
  forGroup?: boolean;
}

/** Receives the release `hash` into `into`; equal files are copied from those in `have`. Paths are absolute. */
export function pullArgv(options: PullArguments): string[] {
  const { rshCommand, hash, into, have, itemize, forGroup } = options;
  const report = itemize ? ['--itemize-changes'] : [];
  const how = [...client(rshCommand), ...report, ...receiving(forGroup), ...copyDests(have)];
  return ['rsync', ...how, remote(hash), content(into)];
}

/** Sends the tree in `dir`. */
export function pushArgv(options: { rshCommand: string[]; hash: string; dir: string }): string[] {
  return ['rsync', ...client(options.rshCommand), content(options.dir), remote(options.hash)];
}

/** Copies a directory on this host. */
export function copyArgv(options: { from: string; into: string; have: string[] }): string[] {
  const { from, into, have } = options;
  const local = [...common, '--stats', '--no-human-readable'];
  return ['rsync', ...local, ...receiving(), ...copyDests(have), content(from), content(into)];
}

/**
 * Arguments of the server, which sees the release only as its working directory `.`. Throws ClusterError 'usage' for
 * invalid capabilities.
 */
export function serverArgv(options: {
  direction: Direction;
  capabilities: string;
  have: string[];
  /** See `PullArguments`. */
  forGroup?: boolean;
}): string[] {
  const { direction, capabilities, have, forGroup } = options;
  if (!capabilityPattern.test(capabilities)) {
    throw new ClusterError('usage', 'invalid rsync capabilities', {
      seen: JSON.stringify(capabilities.slice(0, 80)),
      wanted: 'the letters after -e. in the rsync server arguments',
    });
  }
  // The short options of `common`, as rsync itself passes them. Dropping the client's `i` disables incremental
  // recursion: a file list that grows during the transfer let a sender write anywhere (CVE-2024-12087).
  const letters = `-lprce.${capabilities.replace('i', '')}`;
  if (direction === 'pull') return ['rsync', '--server', '--sender', letters, '.', './'];
  return ['rsync', '--server', letters, '--delete', '--stats', ...receiving(forGroup), ...copyDests(have), '.', './'];
}

/** What the remote shell needs from the arguments that rsync passes to it. */
export interface RshRequest {
  direction: Direction;
  hash: string;
  capabilities: string;
}

/**
 * Reads what rsync appends to its `-e` command: `HOST rsync --server [--sender] -lprce.LETTERS … . HASH/`.
 * Throws ClusterError 'usage' when it is anything else.
 */
export function parseRshArgv(argv: string[]): RshRequest {
  const words = argv[0] === '--' ? argv.slice(1) : argv;
  const hash = words.at(-1)?.replace(/\/$/, '');
  const letters = words.find((word) => /^-[A-Za-z]*e\./.test(word));
  const capabilities = letters?.slice(letters.indexOf('e.') + 2);
  const fits = words[1] === 'rsync' && words[2] === '--server' && words.at(-2) === '.';
  if (!fits || !isBuildHash(hash) || capabilities === undefined || !capabilityPattern.test(capabilities)) {
    throw new ClusterError('usage', 'rsh must be started by rsync, for one release', {
      seen: JSON.stringify(words).slice(0, 200),
      wanted: 'release rsync --server [--sender] -lprce.LETTERS … . HASH/',
      next: 'use claudecluster update or node stage',
    });
  }
  return { direction: words.includes('--sender') ? 'pull' : 'push', hash, capabilities };
}
