/**
 * Computes the name of a release: a SHA-256 over its whole tree. This is the only implementation. It is plain
 * JavaScript with only Node.js builtins, so that scripts/write-version.js runs the same code as a verifying node.
 *
 * Every path is a Buffer, because a file name on Linux is bytes, not text.
 */
import { createHash } from 'node:crypto';
import {
  closeSync,
  constants,
  existsSync,
  lstatSync,
  openSync,
  readdirSync,
  readlinkSync,
  readSync,
  statSync,
} from 'node:fs';

/** @import { Hash } from 'node:crypto' */
/** @import { Stats } from 'node:fs' */

/** @typedef {'daemon' | 'service'} TreeKind A release of claudecluster itself, or of a service. */

/**
 * @typedef {object} TreeEntry
 * @property {Buffer} path Relative to the root.
 * @property {'file' | 'dir' | 'link'} kind
 * @property {number} mode A file's `mode & 0o7777`; 0 for the others.
 * @property {number} size Bytes of a file; 0 for the others.
 * @property {string} content Hex: SHA-256 of a file's content, or a link's target; '' for a directory.
 */

/**
 * @typedef {object} TreeHash
 * @property {string} hash 64 lower-case hex digits.
 * @property {number} totalBytes Sum of the files' sizes.
 * @property {TreeEntry[]} entries Sorted by the bytes of the path.
 */

/**
 * An entry as it was read. A file has the SHA-256 of its content as `digest`, and a link has a `target`.
 * @typedef {Omit<TreeEntry, 'content'> & { digest?: Buffer, target: Buffer | null }} ReadEntry
 */
/** @typedef {ReadEntry & { full: Buffer, inode: string | null }} DiskEntry `full` is its place on this disk. */
/** @typedef {Map<string, string>} LayerSources The directories that are read in place of mount points, by path. */
/** @typedef {{ path: Buffer, target: Buffer }} Link */
/** @typedef {{ prefix: string, stamp: Buffer, outside: readonly string[], hasData: boolean }} Rules */

/**
 * The directories of a host that a service's release may link to.
 * @type {readonly string[]}
 */
export const hostDirectories = ['/usr', '/etc/ssl'];
export const serviceStampFile = '.claudecluster/version.json';
/** In a service's base directory. It leads to the `data` directories. */
export const sharedLink = 'shared';
/**
 * The stamp contains the hash, so the hash excludes it. The prefixes differ, so a tree that was hashed as one kind never
 * passes verification as the other.
 * @type {Record<TreeKind, Rules>}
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
export const chunkBytes = 256 * 1024;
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
    /** @type {'release-invalid'} */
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

/**
 * Returns the kind of an entry. Throws TreeError if it is forbidden.
 * @param {Stats} stats
 * @param {string} name
 * @returns {TreeEntry['kind']}
 */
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

/**
 * Describes the entry at `full`. The caller reads the target of a link.
 * @param {Buffer} path
 * @param {Buffer} full
 * @param {Stats} stats
 * @returns {DiskEntry}
 */
function entryOf(path, full, stats) {
  const kind = kindOf(stats, printable(path));
  const size = kind === 'file' ? stats.size : 0;
  return { path, full, kind, mode: stats.mode & 0o7777, size, target: null, inode: sharedInodeOf(stats) };
}

/**
 * Names the inode of a file that has further links and is worth reading only once. Returns null for any other entry, and
 * for an inode whose number is too large to be exact.
 * @param {Stats} stats
 */
export function sharedInodeOf(stats) {
  const { nlink, size, dev, ino } = stats;
  return stats.isFile() && nlink > 1 && size > 4096 && Number.isSafeInteger(ino) ? `${dev}:${ino}` : null;
}

const bytes = /** @type {const} */ ({ encoding: 'buffer' });

/**
 * Lists every entry below `root` except the stamp, unsorted, and yields after each.
 * @param {Buffer} root
 * @param {Rules} rules
 * @param {LayerSources} [layers]
 * @returns {Generator<void, DiskEntry[]>}
 */
function* walkInSteps(root, { stamp }, layers) {
  const entries = [];
  /** @type {{ path: Buffer, full: Buffer }[]} */
  const pending = [{ path: Buffer.alloc(0), full: root }];
  for (let dir = pending.pop(); dir !== undefined; dir = pending.pop()) {
    const layer = layers?.get(dir.path.toString('latin1'));
    // The files of a missing layer are missing from the tree, so it has another hash.
    if (layer !== undefined && !existsSync(layer)) continue;
    const place = layer === undefined ? dir.full : Buffer.from(layer);
    for (const name of readdirSync(place, bytes)) {
      const path = join(dir.path, name);
      const full = join(place, name);
      const entry = entryOf(path, full, lstatSync(full));
      if (entry.kind === 'link') entry.target = readlinkSync(full, bytes);
      if (entry.kind === 'dir') pending.push(entry);
      if (!path.equals(stamp)) entries.push(entry);
      else if (entry.kind !== 'file') throw forbidden(printable(stamp), `a ${entry.kind}, not a file`);
      yield;
    }
  }
  return entries;
}

/**
 * The components of a path, as latin1 strings: one character for each byte, so that they can be keys of a map.
 * @param {Buffer} path
 */
const components = (path) => path.toString('latin1').split('/');

/**
 * Whether an absolute path is in one of the directories. It must have no `..`, which the host's own links would redirect.
 * @param {string[]} parts
 * @param {readonly string[]} directories
 */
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

/** @param {DiskEntry} entry @returns {entry is DiskEntry & Link} */
const isLink = (entry) => entry.kind === 'link';

/** @param {Link} link */
const isDataLink = ({ path, target }) => target.toString('latin1') === dataLinkTarget(path.toString('latin1'));

/**
 * Resolves a link inside the tree as the kernel would. A textual check is not enough: `a/up/../x` leaves the tree if
 * `a/up` is a link to `..`.
 * @param {Link} link
 * @param {Map<string, Link>} links All links of the tree, by their paths in latin1.
 * @param {Rules} rules
 */
function leavesTree(link, links, { outside, hasData }) {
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
    const next = links.get(at.join('/'));
    if (next === undefined) continue;
    if (hasData && isDataLink(next)) return todo.includes('..');
    followed += 1;
    if (next.target[0] === 0x2f) return !isWithin([...components(next.target), ...todo], outside);
    if (followed > linksAtMost) return false; // A loop is useless, but stays inside the tree.
    at.pop();
    todo.unshift(...components(next.target));
  }
  return false;
}

/**
 * @param {Link[]} links
 * @param {Rules} rules
 */
function refuseLinksThatLeave(links, rules) {
  const { outside } = rules;
  const byPath = new Map(links.map((link) => [link.path.toString('latin1'), link]));
  for (const link of links) {
    if (!leavesTree(link, byPath, rules)) continue;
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

/**
 * Throws TreeError if one of the links of a service's release leaves it.
 * @param {(Link & { kind: 'link' })[]} links
 */
export const checkServiceLinks = (links) => refuseLinksThatLeave(links, rulesOf.service);

/** A file may have become a link or a pipe since it was listed. Windows has neither flag, and ignores them here. */
export const toRead = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK;

/**
 * Feeds a file to `hash`, up to its end or `bytesMax`, and returns the number of bytes. Yields each piece, which replaces
 * the previous one in `buffer`. Only the last piece is shorter than the buffer.
 * @param {number} fd
 * @param {Hash | null} hash
 * @param {Buffer} buffer
 * @param {number | null} from The first byte. Default: the position of `fd`.
 * @returns {Generator<Buffer, number>}
 */
export function* hashPieces(fd, hash, buffer, bytesMax = Number.POSITIVE_INFINITY, from = null) {
  let size = 0;
  for (let hasEnded = false; !hasEnded && size < bytesMax;) {
    const wanted = Math.min(buffer.length, bytesMax - size);
    let filled = 0;
    while (!hasEnded && filled < wanted) {
      const count = readSync(fd, buffer, filled, wanted - filled, from === null ? null : from + size + filled);
      hasEnded = count === 0;
      filled += count;
    }
    if (filled === 0) break;
    const piece = buffer.subarray(0, filled);
    hash?.update(piece);
    size += filled;
    yield piece;
  }
  return size;
}

/**
 * SHA-256 of one file's content, and how many bytes that was. Yields after each piece.
 * @param {string | Buffer} full
 * @param {Buffer} buffer
 * @returns {Generator<unknown, { digest: Buffer, size: number }>}
 */
function* digestInSteps(full, buffer) {
  const fd = openSync(full, toRead);
  try {
    const hash = createHash('sha256');
    const size = yield* hashPieces(fd, hash, buffer);
    return { digest: hash.digest(), size };
  } finally {
    closeSync(fd);
  }
}

/**
 * Returns the SHA-256 of one file in hex, without following a link. Throws errno errors.
 * @param {string} full
 */
export async function digestFile(full) {
  const { digest } = await inSlices(digestInSteps(full, Buffer.allocUnsafe(chunkBytes)));
  return digest.toString('hex');
}

/**
 * Sorts the entries, and returns what the hash covers of them. Contents are prefixed with their lengths, so different
 * trees never feed the same bytes to the hash. One buffer for all is several times faster than one for each.
 * @param {(Omit<TreeEntry, 'path'> & { path: string })[]} entries Their paths are in latin1, so they sort as bytes.
 * @returns {Buffer}
 */
export function encodeRecords(entries) {
  entries.sort((one, other) => (one.path < other.path ? -1 : 1));
  const records = Buffer.alloc(
    entries.reduce((total, { path, content }) => total + 17 + path.length + content.length / 2, 0),
  );
  let at = 0;
  for (const { path, kind, mode, size, content } of entries) {
    at = records.writeUInt32BE(path.length, records.writeUInt8(kind.charCodeAt(0), at));
    at += records.write(path, at, 'latin1');
    if (kind === 'dir') continue;
    at = records.writeUInt32BE(kind === 'link' ? content.length / 2 : mode, at);
    if (kind === 'file')
      at = records.writeUInt32BE(size % 2 ** 32, records.writeUInt32BE(Math.floor(size / 2 ** 32), at));
    at += records.write(content, at, 'hex');
  }
  return records.subarray(0, at);
}

/**
 * Computes the hash from the records of all entries, in the order of their paths.
 * @param {Buffer} records
 * @param {TreeKind} treeKind
 */
export function hashRecords(records, treeKind) {
  return createHash('sha256').update(rulesOf[treeKind].prefix).update(records).digest('hex');
}

/** @param {string} dir */
function requireDirectory(dir) {
  let seen = 'a file';
  try {
    if (statSync(dir).isDirectory()) return;
  } catch (cause) {
    const { code } = /** @type {NodeJS.ErrnoException} */ (cause);
    if (code !== 'ENOENT' && code !== 'ENOTDIR') throw cause;
    seen = 'no such directory';
  }
  throw new TreeError(`${dir} is not a directory`, { seen, wanted: 'a build' });
}

/**
 * Computes the hash over sorted entries. The simulation also uses it, for its in-memory trees.
 * @param {ReadEntry[]} entries
 * @param {TreeKind} treeKind
 * @returns {TreeHash}
 */
export function sum(entries, treeKind = 'daemon') {
  const listed = entries.map(({ path, kind, mode, size, digest, target }) => ({
    path,
    kind,
    mode: kind === 'file' ? mode : 0,
    size,
    content: kind === 'dir' ? '' : /** @type {Buffer} */ (kind === 'file' ? digest : target).toString('hex'),
  }));
  const records = encodeRecords(listed.map((entry) => ({ ...entry, path: entry.path.toString('latin1') })));
  return {
    hash: hashRecords(records, treeKind),
    totalBytes: listed.reduce((total, { size }) => total + size, 0),
    entries: listed,
  };
}

/**
 * Hashes the tree below `dir`: every entry's path and kind, a file's mode and content, a link's target; the root's
 * version.json is left out, and so are owners, times and the modes of directories.
 * @param {string} dir
 * @param {TreeKind} treeKind
 * @param {LayerSources} [layers]
 */
export function hashTree(dir, treeKind = 'daemon', layers) {
  return inSlices(hashInSteps(dir, treeKind, layers));
}

/**
 * Synchronous `hashTree`, for the guard, which must not depend on the event loop.
 * @param {string} dir
 */
export function hashTreeSync(dir) {
  return atOnce(hashInSteps(dir, 'daemon'));
}

/**
 * Like `hashTreeSync`, for the release of a service.
 * @param {string} dir
 * @param {LayerSources} [layers]
 */
export function hashServiceTreeSync(dir, layers) {
  return atOnce(hashInSteps(dir, 'service', layers));
}

/**
 * The thread pool costs more than reading does, so files are read synchronously, with a turn of the event loop every few
 * milliseconds.
 * @template T
 * @param {Generator<unknown, T>} steps
 * @returns {Promise<T>}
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

/**
 * @template T
 * @param {Generator<unknown, T>} steps
 * @returns {T}
 */
function atOnce(steps) {
  for (;;) {
    const { done, value } = steps.next();
    if (done) return value;
  }
}

/**
 * @param {string} dir
 * @param {TreeKind} treeKind
 * @param {LayerSources} [layers]
 * @returns {Generator<unknown, TreeHash>}
 */
function* hashInSteps(dir, treeKind, layers) {
  const rules = rulesOf[treeKind];
  requireDirectory(dir);
  const entries = yield* walkInSteps(Buffer.from(dir), rules, layers);
  entries.sort((a, b) => Buffer.compare(a.path, b.path));
  // A tree with such a link is refused before any content is read.
  refuseLinksThatLeave(entries.filter(isLink), rules);
  const buffer = Buffer.allocUnsafe(chunkBytes);
  /** @type {Map<string | null, { digest: Buffer, size: number }>} */
  const byInode = new Map();
  for (const entry of entries) {
    if (entry.kind === 'file') {
      const read = byInode.get(entry.inode) ?? (yield* digestInSteps(entry.full, buffer));
      if (entry.inode !== null) byInode.set(entry.inode, read);
      Object.assign(entry, read);
    }
    yield;
  }
  return sum(entries, treeKind);
}
