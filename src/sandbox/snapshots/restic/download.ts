/** Reads a snapshot, which is untrusted. It takes no lock, so neither a stale lock nor a full bucket blocks a restore. */
import { execFile } from 'node:child_process';
import { lstatSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { withSignals } from '../../../base/signals.ts';
import { ClusterError } from '../../../errors.ts';
import { removeTree } from '../../../release/tree.ts';
import type { StepInput, Steps } from '../../../services/snapshots/steps.ts';
import { completeOf, infoOf, readCatalog } from './catalog.ts';
import { failedAs, ResticError } from './failures.ts';
import { runRestic, type Session } from './run.ts';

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

/** The files stay in memory, because some are secret. */
export async function read(session: Session, { order }: StepInput<'read'>): Promise<Steps['read']['result']> {
  const over = new AbortController();
  const args = ['dump', '--no-lock', '--', order.snapshot, '/meta'];
  const dumped = withSignals([session.signal, over.signal], (signal) =>
    twice(() => runRestic({ ...session, signal }, { args })),
  );
  const ended = dumped.catch(() => {});
  try {
    const entry = completeOf((await readCatalog(session)).entries).find(({ id }) => id === order.snapshot);
    if (entry === undefined) throw new ResticError(session.keys.repository, [order.snapshot], 'snapshot');
    const all = filesOfTar((await dumped).stdout);
    const files = order.files.map((name) => [name, all.get(`meta/${name}`)?.toString('base64')]);
    return { snapshot: infoOf(entry), files: Object.fromEntries(files.filter(([, data]) => data !== undefined)) };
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
async function checkTree(session: Session, snapshot: string): Promise<number> {
  const links = new Set<string>();
  let [bytes, nodes] = [0, 0];
  const onMessage = ({ path, type, size = 0 }: Record<string, unknown>): void => {
    if (typeof path !== 'string') return;
    if (parts.includes(path) && type !== 'dir') throw forged(path, 'is not a directory');
    if (type === 'dev' || type === 'chardev') throw forged(path, 'is a device');
    if (type === 'symlink') links.add(path);
    else if (links.has(path)) throw forged(path, 'is also a link');
    bytes += Number(size);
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

export async function download(session: Session, { order, dirs }: StepInput<'download'>): Promise<object> {
  session.onProgress({ step: 'downloading' });
  const totalBytes = await twice(() => checkTree(session, order.snapshot));
  const included = parts.map((part) => `--include=${part}`);
  await twice(async () => {
    // restic would follow the links of the first attempt.
    for (const part of parts) await removeTree(join(dirs.copy, part));
    session.onProgress({ step: 'downloading', bytes: 0, totalBytes });
    let written = 0;
    const flush = createFlusher(dirs.copy);
    await runRestic(session, {
      args: ['restore', '--no-lock', '--quiet', `--target=${dirs.copy}`, ...included, '--', order.snapshot],
      // restic 0.14 reports no progress.
      onTick(bytes) {
        written = Math.max(written, bytes);
        flush(written);
        session.onProgress({ step: 'downloading', bytes: Math.min(written, totalBytes), totalBytes });
      },
      workDone: () => Math.floor(written / 1024 ** 2),
    });
  });
  for (const part of parts) {
    const stats = lstatSync(join(dirs.copy, part), { throwIfNoEntry: false });
    if (stats === undefined) mkdirSync(join(dirs.copy, part));
    else if (!stats.isDirectory()) throw forged(part, 'is not a directory');
  }
  return {};
}
