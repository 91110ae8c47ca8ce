/** Saves a snapshot, and gives it a receipt if it is complete. */
import { randomBytes } from 'node:crypto';
import { lstatSync, mkdtempDisposableSync, opendirSync, statfsSync } from 'node:fs';
import { constants, tmpdir } from 'node:os';
import { join, relative, resolve } from 'node:path';
import { getSystemErrorMap } from 'node:util';
import { errno, orElse } from '../../../base/files.ts';
import { ClusterError } from '../../../errors.ts';
import type { StepInput, Steps } from '../../../services/snapshots/steps.ts';
import { quotedDirectoryOf } from '../../../services/written-names.ts';
import { labelArguments, readCatalog, readRepositoryId } from './catalog.ts';
import { failedAs, ResticError } from './failures.ts';
import { runLocking } from './locks.ts';
import type { Session } from './run.ts';
import { layOutSources, type Sources } from './sources.ts';

/** restic deletes the packs that it could not write, so a disk that was full may have this much space again. */
const unfinishedPackBytes = 64 * 1024 ** 2;

export async function upload(session: Session, input: StepInput<'upload'>): Promise<Steps['upload']['result']> {
  const { info, service } = input.order;
  const label = { ...info, service, run: randomBytes(8).toString('hex'), bytes: 0, isReceipt: false };
  using work = mkdtempDisposableSync(join(session.env.TMPDIR ?? tmpdir(), 'upload-'));
  session.onProgress({ step: 'uploading' });
  try {
    const sources = layOutSources(input, work.path);
    const earlier = sources.pathsVary ? (await readCatalog(session)).entries : [];
    const parent = earlier.find((one) => !one.isReceipt && one.cluster === info.cluster && one.nodeId === info.nodeId);
    const options = [...labelArguments(label), ...(parent ? ['--parent', parent.id] : [])];
    const { id, bytes } = await saveFiles(session, sources, options);
    const receipt = {
      args: ['backup', '--stdin', '--stdin-filename=receipt', ...labelArguments({ ...label, bytes, isReceipt: true })],
      stdin: `Snapshot ${id} is complete.\n`,
    };
    const [ids] = await Promise.all([readIds(session, id), runLocking(session, receipt, session.limits.uploadLockMs)]);
    return { snapshot: { ...info, id: ids.snapshot, bytes }, notes: [], repositoryId: ids.repository };
  } catch (thrown) {
    const { repository } = session.keys;
    const hasCrashed = failedAs(thrown, 'crashed');
    // If a write fails, restic 0.14 often crashes before it names the reason.
    const failure = (hasCrashed ? findFullDisk(repository, unfinishedPackBytes) : null) ?? thrown;
    // The part that was uploaded must not keep the disk full. The conductor stops an upload at the disk's reserve.
    if (failedAs(failure, 'full') || ((hasCrashed || session.signal.aborted) && repository.startsWith('/'))) {
      await tidy({ ...session, signal: new AbortController().signal }, ['prune', '--max-repack-size=0']);
    }
    throw failure;
  }
}

/** If it fails, the next pruning does the same. */
const tidy = (session: Session, args: string[]): Promise<unknown> => runLocking(session, { args }, 0).catch(() => {});

/** One call after the other, because each restic needs its own memory. */
async function readIds(session: Session, reported: string): Promise<{ snapshot: string; repository: string }> {
  return { snapshot: await expandId(session, reported), repository: await readRepositoryId(session) };
}

/** restic 0.14 reports only eight digits. */
async function expandId(session: Session, id: string): Promise<string> {
  if (id.length === 64) return id;
  const found = (await readCatalog(session)).entries.find((entry) => entry.id.startsWith(id));
  if (found === undefined) throw new ResticError(session.keys.repository, [`the new snapshot ${id} is not listed`]);
  return found.id;
}

/** Throws unless the snapshot is complete. */
export async function saveFiles(
  session: Session,
  sources: Sources,
  options: string[],
): Promise<{ id: string; bytes: number }> {
  const { cwd } = sources;
  const startedMs = Date.now();
  const seen = { id: '', bytes: 0, files: 0, vanished: 0, unreadable: 0, example: '' };
  const onMessage = (message: Record<string, unknown>): void => {
    if (message.message_type === 'status' && seen.id === '') {
      seen.bytes = Number(message.bytes_done ?? 0);
      seen.files = Number(message.files_done ?? 0);
      const totalBytes = Math.max(seen.bytes, Number(message.total_bytes ?? 0));
      session.onProgress({ step: 'uploading', bytes: seen.bytes, totalBytes });
    } else if (message.message_type === 'summary') {
      seen.id = String(message.snapshot_id ?? '');
      seen.bytes = Number(message.total_bytes_processed);
    } else if (message.message_type === 'error' && message.during !== 'scan') {
      const path = resolve(cwd, String(message.item));
      const error = (message.error ?? {}) as FileError;
      if (path.startsWith(join(cwd, 'state/')) && hasVanished(path, error, startedMs)) seen.vanished += 1;
      else {
        seen.unreadable += 1;
        seen.example ||= `one in ${quotedDirectoryOf(relative(cwd, path))}: ${reasonOf(error)}`;
      }
    }
  };
  const call = {
    args: ['backup', '--json', '--cleanup-cache', ...sources.args, ...options],
    cwd,
    onMessage,
    onTick(): void {
      const full = findFullDisk(session.keys.repository);
      if (full !== null) throw full;
    },
    workDone: () => seen.bytes + seen.files,
  };
  const { skippedFiles, warnings } = await runLocking(session, call, session.limits.uploadLockMs);
  if (seen.id === '') throw new ResticError(session.keys.repository, ['restic reported no snapshot', ...warnings]);
  if (seen.unreadable === 0 && (!skippedFiles || seen.vanished > 0)) return seen;
  await tidy(session, ['forget', seen.id]);
  throw new ClusterError(
    'disk',
    `the snapshot is incomplete: restic could not read ${seen.unreadable || 'some'} of its files`,
    {
      seen: seen.example || (warnings.at(-1) ?? ''),
      next: 'check the disk and the permissions, or list that directory under `snapshots.exclude` in the manifest',
    },
  );
}

/** restic has a message since 0.17.1. Before, it has an errno for some errors, and nothing for the others. */
interface FileError {
  message?: string;
  Err?: number;
}

const reasonOf = ({ message, Err = 0 }: FileError): string =>
  message?.split(': ').at(-1) ?? getSystemErrorMap().get(-Err)?.[1] ?? 'unreadable';

/** Whether the application deleted the file after restic had listed it. */
function hasVanished(path: string, { message, Err }: FileError, startedMs: number): boolean {
  if (message !== undefined) return /: (no such file or directory|not a directory)$/.test(message);
  if (Err !== undefined) return Err === constants.errno.ENOENT || Err === constants.errno.ENOTDIR;
  // JSON has lost a name that is not UTF-8.
  if (path.includes('\uFFFD')) return false;
  try {
    const stats = lstatSync(path);
    if (stats.isDirectory()) opendirSync(path).closeSync();
    // The application has created it again.
    return stats.birthtimeMs > startedMs;
  } catch (thrown) {
    return ['ENOENT', 'ENOTDIR'].includes(errno(thrown));
  }
}

/** A repository on the host must not take the last space from the application, or from restic's own cleanup. */
function findFullDisk(repository: string, leastFreeBytes = 0): ResticError | null {
  const disk = repository.startsWith('/') ? orElse(() => statfsSync(repository), null) : null;
  if (disk === null) return null;
  const freeBytes = disk.bavail * disk.bsize;
  const reserveBytes = Math.min((disk.blocks * disk.bsize) / 20, 256 * 1024 ** 2);
  if (freeBytes >= Math.max(reserveBytes, leastFreeBytes)) return null;
  return new ResticError(repository, [`${Math.floor(freeBytes / 1e6)} MB free in ${repository}`], 'full');
}
