/**
 * Keeps root's helper running from the import of a release until the old one has ended. The requests then need no new
 * sandbox and no new process, which the next host would wait for.
 * Root's programs use this file, so it uses only Node.js builtins.
 */
import { type FSWatcher, watch } from 'node:fs';
import { quietly } from '../../base/files.ts';
import type { Clock } from '../../ports/clock.ts';

export interface LingerDeps {
  /** The directory of requests. */
  dir: string;
  clock: Pick<Clock, 'nowMs' | 'sleep'>;
  /** Serves the pending requests. Returns false if the helper must end. */
  serve(): Promise<boolean>;
  /** Whether a further request of the deployment is due. */
  expectsMore(): boolean;
  /** Works for a few milliseconds while no request is pending. Returns false if there was nothing to do. */
  workAhead(): Promise<boolean>;
}

/** A longer deployment does not notice one more start, ms. */
const lingerMs = 60_000;
/** The guard may end the trial, and the kernel may have no watch left. */
const pollMs = 500;

/** Returns the last result of `serve`. */
export async function serveAndLinger({ dir, clock, serve, expectsMore, workAhead }: LingerDeps): Promise<boolean> {
  if (!(await serve())) return false;
  if (!expectsMore()) return true;
  let changed = new AbortController();
  let watcher: FSWatcher | undefined;
  quietly(() => {
    watcher = watch(dir, (_, name) => name?.startsWith('.') || changed.abort()).on('error', () => {});
  });
  try {
    for (const untilMs = clock.nowMs() + lingerMs; clock.nowMs() < untilMs; ) {
      changed = new AbortController();
      if (!(await serve())) return false;
      if (await workAhead()) continue;
      if (!expectsMore()) break;
      await clock.sleep(pollMs, changed.signal);
    }
    return true;
  } finally {
    watcher?.close();
  }
}
