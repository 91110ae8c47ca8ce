/**
 * Computes the name of a release: a SHA-256 over its whole tree. This is the only implementation. It is plain
 * JavaScript with only Node.js builtins, so that scripts/write-version.js runs the same code as a verifying node (P7).
 *
 * Every path is a Buffer, because a file name on Linux is bytes, not text.
 */
import { createHash } from 'node:crypto';
import { closeSync, constants, lstatSync, openSync, readdirSync, readlinkSync, readSync, statSync } from 'node:fs';

/** The directories of a host that a service's release may link to. */
export const hostDirectories = ['/usr', '/etc/ssl'];
export const serviceStampFile = '.claudecluster/version.json';
/** In a service's base directory. It leads to the `data` directories. */
export const sharedLink = 'shared';
/**
 * The stamp contains the hash, so the hash excludes it. The prefixes differ, so a tree that was hashed as one kind never
 * passes verification as the other.
 */
const rulesOf = {
  daemon: { prefix: 'claudecluster tree 1\n', stamp: Buffer.from('version.json'), outside: [], hasData: false },
  service: {
    prefix: 'claudecluster service tree 1\n',
    stamp: Buffer.from(serviceStampFile),
    outside: hostDirectories,
    hasData: true,
  },
};
const slash = Buffer.from('/');
const sliceMs = 5;
/** A piece of this size stays in the processor's cache between reading and hashing. */
const chunkBytes = 256 * 1024;
/** The kernel's limit of symbolic links in one path lookup. */
const linksAtMost = 40;

/** A forbidden entry or a missing tree. `code` is a ClusterError code. */
export class TreeError extends Error {
  /**
   * @param {string} message
   * @param {{seen?: string, wanted?: string, next?: string}} [detail]
   */
  constructor(message, detail = {}) {
    super(message);
    this.name = 'TreeError';
    this.code = 'release-invalid';
    this.detail = detail;
  }
}

/**
 * Formats a name for display. Unless it is clean UTF-8, every byte outside printable ASCII becomes `\xNN`.
 * @param {Buffer} bytes
 */
export function printable(bytes) {
  const text = bytes.toString('utf8');
  // biome-ignore lint/suspicious/noControlCharactersInRegex: control characters must not reach a terminal
  if (Buffer.from(text, 'utf8').equals(bytes) && !/[\u0000-\u001f\u007f-\u009f]/.test(text)) return text;
  return [...bytes]
    .map((byte) =>
      byte > 0x1f && byte < 0x7f ? String.fromCharCode(byte) : `\\x${byte.toString(16).padStart(2, '0')}`,
    )
    .join('');
}

/** @param {Buffer} dir @param {Buffer} name */
const join = (dir, name) => (dir.length === 0 ? name : Buffer.concat([dir, slash, name]));

/** @param {string} name @param {string} seen */
const forbidden = (name, seen) =>
  new TreeError(`a release must not contain ${name}: ${seen}`, {
    seen: `${name}: ${seen}`,
    wanted: 'files, directories, and links that stay inside the release',
    next: `remove ${name} from the build and stamp it again`,
  });

/** Returns the kind of an entry. Throws TreeError if it is forbidden. */
function kindOf(stats, name) {
  if (stats.isSymbolicLink()) return 'link';
  if (stats.isDirectory()) {
    // A directory may inherit the set-gid bit from where the release was unpacked; modes of directories are not hashed.
    if (stats.mode & 0o4000) throw forbidden(name, 'set-uid bit');
    return 'dir';
  }
  if (stats.isFile()) {
    if (stats.mode & 0o4000) throw forbidden(name, 'set-uid bit');
    if (stats.mode & 0o2000) throw forbidden(name, 'set-gid bit');
    return 'file';
  }
  if (stats.isFIFO()) throw forbidden(name, 'fifo');
  if (stats.isSocket()) throw forbidden(name, 'socket');
  throw forbidden(name, stats.isBlockDevice() ? 'block device' : 'character device');
}

/** Describes the entry at `full`. The caller reads the target of a link. */
function entryOf(path, full, stats) {
  const kind = kindOf(stats, printable(path));
  return { path, full, kind, mode: stats.mode & 0o7777, size: kind === 'file' ? stats.size : 0, target: null };
}

/** Adds the content of a directory to `entries`, and its subdirectories to `pending`. */
function collect(found, entries, pending, { stamp }) {
  for (const entry of found) {
    if (entry.path.equals(stamp)) {
      if (entry.kind !== 'file') throw forbidden(printable(stamp), `a ${entry.kind}, not a file`);
      continue;
    }
    entries.push(entry);
    if (entry.kind === 'dir') pending.push(entry.path);
  }
}

const bytes = { encoding: 'buffer' };

/** Lists every entry below `root`, unsorted, and yields after each. `entry.full` is where it is on this disk. */
function* walkInSteps(root, rules) {
  const entries = [];
  const pending = [Buffer.alloc(0)];
  for (let dir = pending.pop(); dir !== undefined; dir = pending.pop()) {
    for (const name of readdirSync(dir.length === 0 ? root : join(root, dir), bytes)) {
      const path = join(dir, name);
      const full = join(root, path);
      const entry = entryOf(path, full, lstatSync(full));
      if (entry.kind === 'link') entry.target = readlinkSync(full, bytes);
      collect([entry], entries, pending, rules);
      yield;
    }
  }
  return entries;
}

/** The components of a path, as latin1 strings: one character for each byte, so that they can be keys of a map. */
const components = (path) => path.toString('latin1').split('/');

/** Whether an absolute path is in one of the directories. It must have no `..`, which the host's own links would redirect. */
function isWithin(parts, directories) {
  const path = `/${parts.filter((part) => part !== '' && part !== '.').join('/')}/`;
  return !parts.includes('..') && directories.some((directory) => path.startsWith(`${directory}/`));
}

/**
 * The target of the link that stands for a `data` directory in `releases/<hash>`.
 * @param {string} path
 */
export function dataLinkTarget(path) {
  return `${'../'.repeat(path.split('/').length + 1)}${sharedLink}/${path}`;
}

const isDataLink = ({ path, target }) => target.toString('latin1') === dataLinkTarget(path.toString('latin1'));

/**
 * Resolves a link inside the tree as the kernel would. A textual check is not enough: `a/up/../x` leaves the tree if
 * `a/up` is a link to `..`.
 */
function leavesTree(link, kinds, { outside, hasData }) {
  if (hasData && isDataLink(link)) return false;
  let followed = 0;
  const at = components(link.path).slice(0, -1);
  const todo = components(link.target);
  if (link.target[0] === 0x2f) return !isWithin(todo, outside);
  for (let part = todo.shift(); part !== undefined; part = todo.shift()) {
    if (part === '' || part === '.') continue;
    if (part === '..') {
      if (at.length === 0) return true;
      at.pop();
      continue;
    }
    at.push(part);
    const next = kinds.get(at.join('/'));
    if (next === undefined || next.kind !== 'link') continue;
    if (hasData && isDataLink(next)) return todo.includes('..');
    followed += 1;
    if (next.target[0] === 0x2f) return !isWithin([...components(next.target), ...todo], outside);
    if (followed > linksAtMost) return false; // A loop is useless, but stays inside the tree.
    at.pop();
    todo.unshift(...components(next.target));
  }
  return false;
}

function refuseLinksThatLeave(entries, rules) {
  const { outside } = rules;
  const links = entries.filter((entry) => entry.kind === 'link');
  if (links.length === 0) return;
  const kinds = new Map(entries.map((entry) => [entry.path.toString('latin1'), entry]));
  for (const link of links) {
    if (!leavesTree(link, kinds, rules)) continue;
    if (outside.length > 0) {
      throw new TreeError(`the link ${printable(link.path)} leaves the release`, {
        seen: `${printable(link.path)} -> ${printable(link.target)}`,
        wanted: `a target inside the release, or in ${outside.join(' or ')} without ".."`,
        next: 'replace the link with a copy of its target, or list it in .claudeclusterignore',
      });
    }
    throw forbidden(printable(link.path), `a link that leaves the release (to ${printable(link.target)})`);
  }
}

/** Throws TreeError if one of the links of a service's release leaves it. */
export const checkServiceLinks = (links) => refuseLinksThatLeave(links, rulesOf.service);

/** Never follows a link, never waits on a fifo. */
const toRead = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK;

/** SHA-256 of one file's content, and how many bytes that was. Yields after each piece. */
function* digestInSteps(full, buffer) {
  const fd = openSync(full, toRead);
  try {
    const hash = createHash('sha256');
    let size = 0;
    for (;;) {
      const bytesRead = readSync(fd, buffer, 0, buffer.length, null);
      if (bytesRead === 0) return { digest: hash.digest(), size };
      hash.update(buffer.subarray(0, bytesRead));
      size += bytesRead;
      yield;
    }
  } finally {
    closeSync(fd);
  }
}

/** SHA-256 of one file's content, and how many bytes that was. */
export function digestFile(full) {
  return inSlices(digestInSteps(full, Buffer.allocUnsafe(chunkBytes)));
}

/**
 * What the hash covers of one entry. Contents are prefixed with their lengths, so different trees never feed the same
 * bytes to the hash.
 */
export function recordOf(path, { kind, mode, size, content }) {
  const factsBytes = { dir: 0, file: 12, link: 4 }[kind];
  const record = Buffer.allocUnsafe(5 + path.length + factsBytes + content.length / 2);
  record.write(kind[0], 0, 'latin1');
  record.writeUInt32BE(path.length, 1);
  const at = 5 + path.copy(record, 5);
  if (kind === 'file') record.writeBigUInt64BE(BigInt(size), record.writeUInt32BE(mode, at));
  else if (kind === 'link') record.writeUInt32BE(content.length / 2, at);
  record.write(content, at + factsBytes, 'hex');
  return record;
}

/** Computes the hash from the records of all entries, in the order of their paths. */
export function hashRecords(records, treeKind) {
  return createHash('sha256').update(rulesOf[treeKind].prefix).update(records).digest('hex');
}

function refuseNoDirectory(dir, stats) {
  if (stats?.isDirectory()) return;
  throw new TreeError(`${dir} is not a directory`, {
    seen: stats === null ? 'no such directory' : 'a file',
    wanted: 'a build',
  });
}

const isMissing = (cause) => cause.code === 'ENOENT' || cause.code === 'ENOTDIR';

/** Sorts the entries and rejects links that leave the tree, before any content is read. */
function inOrder(entries, rules = rulesOf.daemon) {
  entries.sort((a, b) => Buffer.compare(a.path, b.path));
  refuseLinksThatLeave(entries, rules);
  return entries;
}

/**
 * Computes the hash over sorted entries. The simulation also uses it, for its in-memory trees.
 * @param {object[]} entries
 */
export function sum(entries, treeKind = 'daemon') {
  const listed = entries.map(({ path, kind, mode, size, digest, target }) => ({
    path,
    kind,
    mode: kind === 'file' ? mode : 0,
    size,
    content: kind === 'file' ? digest.toString('hex') : kind === 'link' ? target.toString('hex') : '',
  }));
  return {
    hash: hashRecords(Buffer.concat(listed.map((entry) => recordOf(entry.path, entry))), treeKind),
    totalBytes: listed.reduce((total, { size }) => total + size, 0),
    entries: listed,
  };
}

/**
 * Hashes the tree below `dir`: every entry's path and kind, a file's mode and content, a link's target; the root's
 * version.json is left out, and so are owners, times and the modes of directories.
 * @param {string} dir
 */
export function hashTree(dir) {
  return inSlices(hashInSteps(dir, 'daemon'));
}

/**
 * Synchronous `hashTree`, for the guard, which must not depend on the event loop.
 * @param {string} dir
 */
export function hashTreeSync(dir) {
  return atOnce(hashInSteps(dir, 'daemon'));
}

/** Synchronous `hashServiceTree`. */
export function hashServiceTreeSync(dir) {
  return atOnce(hashInSteps(dir, 'service'));
}

/** Hashes the release of a service. */
export function hashServiceTree(dir) {
  return inSlices(hashInSteps(dir, 'service'));
}

/**
 * The thread pool costs more than reading does, so files are read synchronously, with a turn of the event loop every few
 * milliseconds.
 */
export async function inSlices(steps) {
  let sinceMs = performance.now();
  for (;;) {
    const { done, value } = steps.next();
    if (done) return value;
    if (performance.now() - sinceMs < sliceMs) continue;
    await new Promise((resume) => setImmediate(resume));
    sinceMs = performance.now();
  }
}

function atOnce(steps) {
  for (;;) {
    const { done, value } = steps.next();
    if (done) return value;
  }
}

function* hashInSteps(dir, treeKind) {
  const rules = rulesOf[treeKind];
  let stats = null;
  try {
    stats = statSync(dir);
  } catch (cause) {
    if (!isMissing(cause)) throw cause;
  }
  refuseNoDirectory(dir, stats);
  const entries = inOrder(yield* walkInSteps(Buffer.from(dir), rules), rules);
  const buffer = Buffer.allocUnsafe(chunkBytes);
  for (const entry of entries) {
    if (entry.kind === 'file') Object.assign(entry, yield* digestInSteps(entry.full, buffer));
    yield;
  }
  return sum(entries, treeKind);
}
