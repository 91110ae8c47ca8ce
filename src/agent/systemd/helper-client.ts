/** The client of the root helper. It writes a request file as the daemon's user and waits for the answer file. */
import { existsSync, lstatSync, readdirSync, unlinkSync, watch } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { z } from 'zod';
import { errorOfReply, errorReply } from '../../base/error-reply.ts';
import { type Disk, errno, orElse, quietly, readTextOrNull, unsyncedDisk, writeJsonAtomic } from '../../base/files.ts';
import { parseAs } from '../../base/parse-as.ts';
import { onTermination } from '../../base/termination.ts';
import { ClusterError } from '../../errors.ts';
import { type RootRequest, requestTtlMs } from '../../guard/commands/helper-request.ts';
import type { Clock } from '../../ports/clock.ts';
import { answersOf, helperUnit, requestsOf } from '../../systemd/host-paths.ts';

export interface RootHelperClientDeps {
  own: string;
  run: string;
  clock: Clock;
  /** Withdraws the request, or keeps it from being written. Default: only the end of the process does. */
  cancelled?: AbortSignal | undefined;
  /** Writes the request. Default: without fsync, because root refuses a request from before the boot. */
  disk?: Disk | undefined;
}

/** JSON leaves out a field that is undefined. */
type Sent<R> = { [K in keyof R]: R[K] | undefined };

/** The time limit once the helper has started a request, in ms. It may have to hash a release on a slow disk. */
const helperWorkMs = 120_000;
/** A watch reports the answer at once. The poll serves a kernel that has no watch left. */
const pollMs = 100;

const reply = z.union([z.object({ answer: z.looseObject({}) }), z.object({ error: errorReply })]);

/**
 * Sends a request to the root helper and returns its answer. If the caller times out or is terminated before the helper
 * starts, the request is withdrawn, because the cluster may have moved on. Throws the helper's ClusterError if it
 * refuses, 'service-manager' if it does not respond, and 'disk' if the request cannot be written.
 */
export function callRootHelper<T extends object>(deps: RootHelperClientDeps, request: Sent<RootRequest>): Promise<T> {
  const queue = { dir: requestsOf(deps.own), unit: helperUnit, workMs: helperWorkMs, withdrawOnSignal };
  return callQueue(deps, queue, request);
}

export interface RootQueue {
  dir: string;
  /** The path unit that watches `dir`. */
  unit: string;
  /** The time limit once root has started the request, in ms. */
  workMs: number;
  /** For a short-lived caller. A daemon uses `dropRequestsIn` at its next start instead. */
  withdrawOnSignal?: typeof withdrawOnSignal;
}

/** Like `callRootHelper`, for any of root's request queues. */
export async function callQueue<T extends object>(
  { run, clock, cancelled, disk = unsyncedDisk }: Omit<RootHelperClientDeps, 'own'>,
  queue: RootQueue,
  request: object,
): Promise<T> {
  const { dir, unit, workMs } = queue;
  const id = clock.randomId(8);
  const path = join(dir, id);
  const answerFile = join(answersOf(run), id);
  if (cancelled?.aborted) throw cancelledError();
  try {
    writeJsonAtomic(path, request, disk);
  } catch (cause) {
    const next = 'free up disk space or make the disk writable';
    throw new ClusterError(
      'disk',
      'cannot write the request to the root helper',
      { seen: `${path}: ${errno(cause)}`, next },
      cause,
    );
  }
  const forget = queue.withdrawOnSignal?.(path);
  let isWithdrawn = false;
  let changed = new AbortController();
  const watcher = orElse(() => watch(dirname(answerFile), () => changed.abort()).on('error', () => {}), null);
  const cancel = (): void => {
    isWithdrawn = withdraw(path);
    changed.abort();
  };
  cancelled?.addEventListener('abort', cancel, { once: true });
  try {
    const answered = async (ms: number): Promise<string | null> => {
      for (const until = clock.nowMs() + ms; ; await clock.sleep(pollMs, changed.signal)) {
        changed = new AbortController();
        if (isWithdrawn) throw cancelledError();
        // Reading a missing file costs an exception, and an import takes hundreds of polls.
        const response = existsSync(answerFile) ? readTextOrNull(answerFile) : null;
        if (response !== null || clock.nowMs() >= until) return response;
      }
    };
    const inTime = await answered(requestTtlMs);
    if (inTime !== null) return readAnswer<T>(inTime);
    if (withdraw(path)) {
      throw new ClusterError('service-manager', 'the root helper is not responding', {
        seen: `no response within ${requestTtlMs / 1_000} s; the request was withdrawn, and nothing was changed`,
        wanted: `${unit} to be active`,
        next: `systemctl status ${unit}`,
      });
    }
    const late = await answered(workMs);
    if (late !== null) return readAnswer<T>(late);
    throw new ClusterError('service-manager', 'the root helper started the request but is not responding', {
      seen: `no response within another ${workMs / 1_000} s`,
      wanted: 'a response',
      next: `see journalctl -u ${basename(unit, '.path')}; \`claudecluster node status\` shows which release this host runs`,
    });
  } finally {
    cancelled?.removeEventListener('abort', cancel);
    watcher?.close();
    forget?.();
  }
}

const cancelledError = (): ClusterError =>
  new ClusterError('unavailable', 'the command was cancelled before the root helper started it', { next: 'try again' });

/** Returns true if the request was still pending. The helper then never starts it. */
function withdraw(path: string): boolean {
  try {
    unlinkSync(path);
    return true;
  } catch {
    return false;
  }
}

/** Withdraws the request if this process is terminated, as when the leader stops waiting. Returns a cleanup function. */
function withdrawOnSignal(path: string): () => void {
  return onTermination(() => withdraw(path));
}

/** A working, idle helper picks up a request within this time, in ms. */
const pickupMs = 2_000;

/**
 * Removes old requests when the daemon starts, because their callers exited with the previous daemon. Recent requests
 * stay: a local operator may be rolling back a release that keeps crashing. Never throws.
 */
export function dropRequests(own: string): void {
  dropRequestsIn(requestsOf(own));
}

/** Like `dropRequests`, for any of root's request queues. */
export function dropRequestsIn(dir: string): void {
  quietly(() => {
    for (const name of readdirSync(dir)) {
      quietly(() => {
        if (Date.now() - lstatSync(join(dir, name)).mtimeMs > pickupMs) unlinkSync(join(dir, name));
      });
    }
  });
}

/** Returns the answer in a response, or throws its error. */
export function readAnswer<T>(response: string): T {
  const parsed = parseAs(response, reply);
  if ('problem' in parsed)
    throw new ClusterError('internal', 'invalid response from the root helper', { seen: parsed.problem });
  const { value } = parsed;
  if ('answer' in value) return value.answer as T;
  throw errorOfReply(value.error);
}
