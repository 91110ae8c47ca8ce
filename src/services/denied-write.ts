/** Recognises a write to the read-only release in an application's output, which is untrusted. Pure. */
import { stripVTControlCharacters } from 'node:util';

export interface DeniedWrite {
  /** Relative if it is in the release. Null if the message has none. */
  path: string | null;
  /** 'sqlite': SQLite uses the same words for other causes, such as a missing directory. */
  target: 'file' | 'directory' | 'sqlite';
}

const lineLengthMax = 1_000;

/** The release, its copy with `writable`, the link to it, and the path at which it was built. */
const releaseTop = /^\/.*?\/((releases|writable)\/[0-9a-f]{64}|services\/[\w-]+\/dist|claudecluster\/build\/app)\//;

/** Every other path that an image sees is in its release. */
const besideImage = /^\/(proc|sys|dev|\.claudecluster)\//;

/** With a question mark, a script only guesses why it skips an optional step. */
export const saysReadOnly = (text: string): boolean => /read-only file system(?!\?)/i.test(text);

const sqlite = /attempt to write a readonly database|unable to open database file|SQLITE_(READONLY|CANTOPEN)/;
/** A sandbox mounts the release read-only. Without one, only the modes of its files prevent the write. */
const reason = '(?:[Rr]ead-only file system|[Pp]ermission denied)';
const label = '(?:[\\w.]*(?:Error|Exception)|error|ERROR|[Ff]atal|FATAL|panic|[Ff]ailed|[Ww]arning)';
/** GNU tar's paths start at the directory into which it unpacks, and the message lacks that one. */
const fromTar = /\btar: .*: Cannot [\w ]+: /;
const mayBeDenied = new RegExp(`${reason}|AccessDeniedException|, mkdir '`);

/** The first match counts, and its group is the path. */
const messages = [
  // Node.js and Python name the target of a copy last.
  `${reason}(?:, \\w+|:) (?:'[^']*' -> )?'([^']+)'`,
  // A recursive mkdir of Node.js reports a read-only file system like this.
  `ENOENT: no such file or directory, mkdir '([^']+)'`,
  // Ruby
  `${reason} (?:@ \\w+ )?- (?!\\w+\\(2\\))\\(?(?:[^,]+, )?(.+?)\\)?:?(?: \\(Errno::\\w+\\))?$`,
  // PHP, and its Monolog
  `\\w\\(([^()]+)\\): [Ff]ailed to open stream: ${reason}`,
  `\\brename\\([^(),]+,([^()]+)\\): ${reason}`,
  `Unable to create file (.+) because ${reason}`,
  `"([^"]+)" (?:and it )?could not be (?:opened|created).*${reason}`,
  // nginx
  `\\[(?:emerg|alert|crit)\\].* (?:open|mkdir)\\(\\) "([^"]+)" failed \\(\\d+: ${reason}`,
  // Apache names the reason first, and may end with a full stop.
  `\\(\\d+\\)${reason}: AH\\d+: .*\\b(?:create|open)\\b[^/]* (/\\S*[^\\s.])`,
  // MariaDB and MySQL
  `Can't create.* '([^']+)' \\((?:Errcode:|OS errno) \\d+\\W+${reason}`,
  // Java
  `Exception: ([^:]+) \\(${reason}\\)`,
  'java\\.nio\\.file\\.AccessDeniedException: (.+)',
  // rsync
  `rsync: .*"([^"]+)"(?: failed)?: ${reason}`,
  // coreutils, BusyBox, dash and Go
  `(?:cannot|can't|failed to) (?:create|touch|remove|move).* ['‘]([^'’]+)['’]: ${reason}`,
  `\\b(?:cannot create|can't create|temporary file|open|mkdir|remove|chmod) ([^\\s:]+): ${reason}`,
  `listen unix ([^\\s:]+): bind: ${reason}`,
  // bash says the same about a script that is not executable.
  'line \\d+: (?!\\./|.*bin/|.*\\.sh:)([^:]+): Permission denied',
  // The word before the reason, unless it only labels the error. In Rust, any description may stand there.
  `(?:^|[\\s'"‘])(?!${label}:)([^\\s:'"‘’()]+)['"’]?: [Rr]ead-only file system(?! \\(os error)`,
  `(?:^|[\\s'"‘])([^\\s:'"‘’()/]*/[^\\s:'"‘’()]*)['"’]?: Read-only file system \\(os error`,
].map((source) => new RegExp(source));

const fromRelease = (path: string): string => path.replace(releaseTop, '').replace(/^\.\//, '');

/** @param within for an image, a denied permission counts at any of its paths, because one may lie in `data` */
export function parseDeniedWrite(raw: string, within: 'directory' | 'image' = 'directory'): DeniedWrite | null {
  const text = stripVTControlCharacters(raw.slice(0, lineLengthMax)).trim();
  if (sqlite.test(text)) {
    const named = /unable to open database "([^"]+)"/.exec(text)?.[1];
    return { path: named === undefined ? null : fromRelease(named), target: 'sqlite' };
  }
  if (!mayBeDenied.test(text)) return null;

  const target = /mkdir|create directory/.test(text) ? 'directory' : 'file';
  const [named] = fromTar.test(text) ? [] : messages.flatMap((message) => message.exec(text)?.[1] ?? []);
  const path = named === undefined ? null : fromRelease(named);
  if (within === 'image' && path !== null) return besideImage.test(path) ? null : { path, target };
  if (saysReadOnly(text)) return { path, target };
  // PHP's mkdir names no path.
  if (path === null) return text.includes('mkdir(): ') ? { path, target } : null;
  // Everybody may read the release, so only there does a lack of permission prove a write.
  return path.startsWith('/') ? null : { path, target };
}

/** Returns the last one, and prefers one with a path. */
export function findDeniedWrite(output: readonly string[]): DeniedWrite | null {
  const writes = output.flatMap((text) => parseDeniedWrite(text) ?? []);
  return writes.findLast(({ path }) => path !== null) ?? writes.at(-1) ?? null;
}
