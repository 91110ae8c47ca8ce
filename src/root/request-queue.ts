/** Root's end of a request queue: a directory of the daemon's user, with one untrusted file per request. */
import { lstatSync, statSync } from 'node:fs';
import { uptime } from 'node:os';
import { join } from 'node:path';
import { type Disk, quietly, writeJsonAtomic } from '../base/files.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import { isRequestName, requestBytesMax, whyStale } from '../guard/commands/helper-request.ts';
import { answersOf } from '../systemd/host-paths.ts';
import type { LogContext, RootLog } from '../systemd/program-ports.ts';
import { asOwner, listAsOwner, type Owner, readSmall, removeAsOwner } from './as-owner.ts';

type Queued = { verb: string } & LogContext;

export interface QueueDeps<R extends Queued> {
  dir: string;
  /** The directory that contains the directory of answers. */
  run: string;
  owner: Owner;
  disk: Disk;
  log: RootLog;
  /** Default: `requestBytesMax`. */
  bytesMax?: number;
  /** Returns the request, or the reason why it is invalid. */
  parse(text: string): R | string;
  work(request: R): Promise<object>;
}

/** The maximum number of requests per run. systemd starts the helper again for the rest. */
const maxRequestsPerRun = 64;

/** Serves the pending requests. Returns false if one could not be removed, which restarts the helper. Never rejects. */
export async function serveQueue<R extends Queued>(deps: QueueDeps<R>): Promise<boolean> {
  const { dir, run, owner, disk, log } = deps;
  // Files that are still being written start with a dot.
  const names = listAsOwner(dir, owner);
  let stuck = false;
  for (const name of names.slice(0, maxRequestsPerRun)) {
    const request = consumeRequest(deps, name);
    if (request instanceof ClusterError) log(`refused ${JSON.stringify(name.slice(0, 40))}: ${request.message}`);
    stuck ||= request instanceof ClusterError && request.code === 'disk';
    if (!isRequestName(name)) continue;
    const answer = request instanceof ClusterError ? { error: request } : await answerTo(deps, request);
    quietly(() => writeJsonAtomic(join(answersOf(run), name), answer, disk));
  }
  return !stuck;
}

/**
 * Reads and removes a request, so that one that crashes the helper cannot do so forever. Returns an error if it is
 * invalid.
 */
function consumeRequest<R extends Queued>(
  { dir, owner, parse, bytesMax = requestBytesMax }: QueueDeps<R>,
  name: string,
): R | ClusterError {
  const path = join(dir, name);
  let text: string | null = null;
  let writtenMs = 0;
  let nowMs = 0;
  let why = '';
  try {
    text = readSmall(path, owner, bytesMax);
    writtenMs = asOwner(owner, () => lstatSync(path)).mtimeMs;
  } catch (error) {
    why = (error as Error).message;
  }
  try {
    removeAsOwner(dir, name, owner);
    // The removal stamps the directory by the file system's clock, which may differ from that of this process.
    nowMs = asOwner(owner, () => statSync(dir)).ctimeMs;
  } catch (error) {
    return new ClusterError('disk', `a request cannot be removed: ${(error as Error).message}`);
  }
  if (text === null) return refusal(why);
  if (!isRequestName(name)) return refusal('its file name is invalid');
  const request = parse(text);
  if (typeof request === 'string') return refusal(request);
  const stale = whyStale({ writtenMs, nowMs, upMs: uptime() * 1_000 });
  if (stale === '') return request;
  return new ClusterError('unavailable', `the request has expired: ${stale}`, { next: 'try again' });
}

const refusal = (why: string): ClusterError => new ClusterError('usage', `invalid root helper request: ${why}`);

async function answerTo<R extends Queued>(deps: QueueDeps<R>, request: R): Promise<object> {
  const { verb, updateId, release, epoch } = request;
  const about = { ...(updateId && { updateId }), ...(release && { release }), ...(epoch !== undefined && { epoch }) };
  try {
    const answer = await deps.work(request);
    // These requests only observe, and the daemon repeats them.
    if (verb !== 'streams' && verb !== 'check-overlays') deps.log(`${verb}: done`, about);
    return { answer };
  } catch (thrown) {
    const error = asClusterError(thrown);
    deps.log(`${verb}: ${error.message}`, about);
    return { error };
  }
}
