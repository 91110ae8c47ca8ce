/**
 * Keeps root's helper running from a deployment's first call until the old release has ended. The requests then need no
 * new sandbox and no new process, which the next host would wait for.
 * Root's programs use this file, so it uses only Node.js builtins.
 */
import { type FSWatcher, watch } from 'node:fs';
import { orElse } from '../../base/files.ts';
import type { QueueRequest } from '../../guard/service/requests/host-request.ts';
import type { Clock } from '../../ports/clock.ts';
import { emptyRelease } from '../../release/service-tree.ts';
import { asOwner, type Owner } from '../as-owner.ts';

export interface LingerDeps {
  /** The directory of requests. */
  dir: string;
  /** The user as whom to watch, for a helper that cannot read that directory itself. Default: this process's. */
  owner?: Owner;
  /** A change of a matching name in these directories ends a pause too. */
  alsoWatched?: { dir: string; names: RegExp }[];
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

/** How long the queue waits for the next request, ms. */
const idleMs = {
  /** For the release. A longer transfer does not notice one more start. */
  wake: 10_000,
  /** For the user's consent, and for this host's turn. */
  import: 20_000,
  /** Through a short build. A longer one needs the memory. */
  build: 2_000,
  /** The tasks of a restore follow each other closely, and so do the lists of streams. */
  task: 3_000,
};

export interface Expectation {
  /** Takes each request that has succeeded. */
  follow(request: QueueRequest): void;
  expectsMore(): boolean;
}

/** @param isUnfinished whether the service has a trial, or a process beside `web` */
export function createExpectation(clock: Pick<Clock, 'nowMs'>, isUnfinished: () => boolean): Expectation {
  let untilMs = Number.NEGATIVE_INFINITY;
  let isDeploying = false;
  const stay = (ms: number): void => {
    untilMs = Math.max(untilMs, clock.nowMs() + ms);
  };
  return {
    follow(request) {
      const { verb } = request;
      if (['start-build', 'start-beside', 'activate', 'remove'].includes(verb)) untilMs = clock.nowMs();
      if (['start-beside', 'activate', 'stop-beside'].includes(verb)) isDeploying = true;
      if (verb === 'import') stay(request.release === emptyRelease ? idleMs.wake : idleMs.import);
      if (verb === 'start-build' || verb === 'stop-build') stay(idleMs.build);
      if (verb === 'start-snapshot-task' || verb === 'streams') stay(idleMs.task);
    },
    expectsMore: () => clock.nowMs() < untilMs || (isDeploying && isUnfinished()),
  };
}

/** Returns the last result of `serve`. */
export async function serveAndLinger(deps: LingerDeps): Promise<boolean> {
  const { alsoWatched = [], owner, clock, serve, expectsMore, workAhead } = deps;
  if (!(await serve())) return false;
  if (!expectsMore()) return true;
  let changed = new AbortController();
  const watchAll = (): (FSWatcher | null)[] =>
    [{ dir: deps.dir, names: /^[^.]/ }, ...alsoWatched].map(({ dir, names }) =>
      orElse(() => watch(dir, (_, name) => names.test(name ?? '') && changed.abort()).on('error', () => {}), null),
    );
  const watchers = owner === undefined ? watchAll() : asOwner(owner, watchAll);
  try {
    for (const untilMs = clock.nowMs() + lingerMs; clock.nowMs() < untilMs;) {
      changed = new AbortController();
      if (!(await serve())) return false;
      if (await workAhead()) continue;
      if (!expectsMore()) break;
      await clock.sleep(pollMs, changed.signal);
    }
    return true;
  } finally {
    for (const watcher of watchers) watcher?.close();
  }
}
