/** Reads a snapshot, which is untrusted. It takes no lock, so neither a stale lock nor a full bucket blocks a restore. */
import { execFile } from 'node:child_process';
import { lstatSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { withSignals } from '../../../base/signals.ts';
import { sum } from '../../../base/sum.ts';
import { ClusterError } from '../../../errors.ts';
import { removeTree } from '../../../release/tree.ts';
import type { MetaFile, StepInput, Steps } from '../../../services/snapshots/steps.ts';
import { completeOf, infoOf, readCatalog } from './catalog.ts';
import { failedAs, ResticError } from './failures.ts';
import { runRestic, type Session } from './run.ts';

/** Some paths of one round or snapshot. */
interface Piece {
  id: string;
  paths: string[];
}

const parts = ['/state', '/dumps', '/release'];
const flushBytes = 128 * 1024 ** 2;

/** Another host's pruning may move data after restic has read the index. */
const twice = <T>(work: () => Promise<T>): Promise<T> =>
  work().catch((thrown) =>
    failedAs(thrown, 'other') || failedAs(thrown, 'crashed') ? work() : Promise.reject(thrown),
  );

/** The regular files of a tar archive with short names. */
function filesOfTar(tar: Buffer): Map<string, Buffer> {
  const files = new Map<string, Buffer>();
  for (let at = 0; at + 512 <= tar.length;) {
    const field = (from: number, to: number): string => tar.toString('latin1', at + from, at + to).split('\0')[0] ?? '';
    const size = Number.parseInt(field(124, 136), 8);
    if (!(size >= 0)) break;
    if (field(156, 157) === '0') files.set(field(0, 100), tar.subarray(at + 512, at + 512 + size));
    at += 512 + Math.ceil(size / 512) * 512;
  }
  return files;
}

/** Returns those that exist, in base64. They stay in memory, because some are secret. */
async function readMeta(session: Session, id: string, names: MetaFile[]): Promise<Steps['read']['result']['files']> {
  const { stdout } = await twice(() => runRestic(session, { args: ['dump', '--no-lock', '--', id, '/meta'] }));
  const all = filesOfTar(stdout);
  const files = names.map((name) => [name, all.get(`meta/${name}`)?.toString('base64')]);
  return Object.fromEntries(files.filter(([, data]) => data !== undefined));
}

/** A moment needs at most three calls of restic, and its plan two. They run at once. */
export async function readParts(
  session: Session,
  { order }: StepInput<'read-parts'>,
): Promise<Steps['read-parts']['result']> {
  return { found: await Promise.all(order.wanted.map(({ id, files }) => readMeta(session, id, files))) };
}

export async function read(session: Session, { order }: StepInput<'read'>): Promise<Steps['read']['result']> {
  const over = new AbortController();
  const dumped = withSignals([session.signal, over.signal], (signal) =>
    readMeta({ ...session, signal }, order.snapshot, order.files),
  );
  const ended = dumped.catch(() => {});
  try {
    const entry = completeOf((await readCatalog(session)).entries).find(({ id }) => id === order.snapshot);
    if (entry === undefined) throw new ResticError(session.keys.repository, [order.snapshot], 'snapshot');
    return { snapshot: infoOf(entry), files: await dumped };
  } finally {
    over.abort();
    await ended;
  }
}

const forged = (path: string, what: string): ClusterError =>
  new ClusterError('verify-failed', 'the snapshot is not safe to restore', {
    seen: `${JSON.stringify(path)} ${what}`,
    next: 'choose another snapshot, and find out who else can write to the repository',
  });

/** Returns the bytes to download. If a link and a file have the same path, restic 0.14 writes through the link. */
async function checkTree(session: Session, { id: snapshot, paths }: Piece): Promise<number> {
  const links = new Set<string>();
  let [bytes, nodes] = [0, 0];
  const onMessage = ({ path, type, size = 0 }: Record<string, unknown>): void => {
    if (typeof path !== 'string') return;
    if (parts.includes(path) && type !== 'dir') throw forged(path, 'is not a directory');
    if (type === 'dev' || type === 'chardev') throw forged(path, 'is a device');
    if (type === 'symlink') links.add(path);
    else if (links.has(path)) throw forged(path, 'is also a link');
    if (paths.some((top) => `${path}/`.startsWith(`${top}/`))) bytes += Number(size);
    nodes += 1;
  };
  const args = ['ls', '--json', '--no-lock', '--', snapshot];
  const { warnings } = await runRestic(session, { args, onMessage, workDone: () => nodes });
  // restic 0.14 only warns about a snapshot that it cannot load.
  if (nodes === 0) throw new ResticError(session.keys.repository, [snapshot, ...warnings], 'snapshot');
  return bytes;
}

/** Lets the disk write during the download. Otherwise it would begin at the end, when the copy must become durable. */
function createFlusher(dir: string): (writtenBytes: number) => void {
  let dueBytes = flushBytes;
  return (writtenBytes) => {
    if (writtenBytes < dueBytes) return;
    dueBytes = Infinity;
    execFile('sync', ['--file-system', dir], () => {
      dueBytes = writtenBytes + flushBytes;
    });
  };
}

async function restorePiece(session: Session, { id, paths }: Piece, copy: string, onBytes: (bytes: number) => void) {
  // restic would follow the links of the first attempt.
  for (const path of paths) await removeTree(join(copy, path));
  onBytes(0);
  let written = 0;
  const flush = createFlusher(copy);
  const included = paths.map((path) => `--include=${path}`);
  await runRestic(session, {
    args: ['restore', '--no-lock', '--quiet', `--target=${copy}`, ...included, '--', id],
    // restic 0.14 reports no progress.
    onTick(bytes) {
      written = Math.max(written, bytes);
      flush(written);
      onBytes(written);
    },
    workDone: () => Math.floor(written / 1024 ** 2),
  });
}

/** No path of a piece lies in that of another, and `checkTree` allows no link above them. */
export async function download(session: Session, { order, dirs }: StepInput<'download'>): Promise<object> {
  session.onProgress({ step: 'downloading' });
  const pieces = 'pieces' in order ? order.pieces : [{ id: order.snapshot, paths: parts }];
  const sizes: number[] = [];
  for (const piece of pieces) sizes.push(await twice(() => checkTree(session, piece)));
  const totalBytes = sum(sizes);
  for (const [index, piece] of pieces.entries()) {
    const onBytes = (written: number): void => {
      const bytes = sum(sizes.slice(0, index)) + Math.min(written, sizes[index] ?? 0);
      session.onProgress({ step: 'downloading', bytes, totalBytes });
    };
    await twice(() => restorePiece(session, piece, dirs.copy, onBytes));
  }
  for (const part of parts) {
    const stats = lstatSync(join(dirs.copy, part), { throwIfNoEntry: false });
    if (stats === undefined) mkdirSync(join(dirs.copy, part));
    else if (!stats.isDirectory()) throw forged(part, 'is not a directory');
  }
  return {};
}
