/**
 * What root's queue does while a deployment waits for the application: it compares the release and arms the watcher
 * while the new process starts, and prepares the tree of the next release during the soak (design/releases.md).
 * Otherwise the next request does that work. Root's programs use this file, so it uses only Node.js builtins.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { QueueRequest } from '../../guard/service/requests/host-request.ts';
import { openTrial, readHealthyMarker, readInstalled } from '../../guard/trial/trial-view.ts';
import type { Clock } from '../../ports/clock.ts';
import { prepareTree } from '../../release/prepared-tree.ts';
import { emptyRelease } from '../../release/service-tree.ts';
import { compareInSteps, readOwnList } from '../../release/stored-list.ts';
import { isReadOnly } from './verified-releases.ts';

export interface WorkAheadDeps {
  base: string;
  clock: Pick<Clock, 'nowMs'>;
  reserveBytes(): number | undefined;
  /** Makes sure that systemd starts the deadline watcher when a trial begins. */
  armWatcher(): Promise<void>;
}

export interface WorkAhead {
  /** Serves a request, and chooses the work that follows it. Throws like `serve`. */
  following<T>(request: QueueRequest, serve: () => Promise<T>): Promise<T>;
  /** See `LingerDeps.workAhead`. Never rejects. */
  work(): Promise<boolean>;
  /** These tell whether this process has done that seconds ago. */
  wasImported(hash: string): boolean;
  wasCompared(hash: string): boolean;
  wasArmed(): boolean;
}

/** A deployment that nobody has to confirm usually takes its next step within this time, ms. */
const freshMs = 10_000;
/** A request waits for the end of a slice, ms. */
const sliceMs = 20;

export function createWorkAhead({ base, clock, reserveBytes, armWatcher }: WorkAheadDeps): WorkAhead {
  let last = { did: '', hash: '', atMs: 0 };
  let steps: Iterator<unknown> | null = null;
  /** The release whose tree is prepared once it has started. */
  let starting = '';
  let armedMs = Number.NEGATIVE_INFINITY;
  const was = (did: string) => (hash: string) =>
    last.did === did && last.hash === hash && clock.nowMs() - last.atMs < freshMs;

  /** No request waits for it. After a failure, the switch tries again and reports the error. */
  const arm = async (): Promise<void> => {
    const sinceMs = clock.nowMs();
    await armWatcher();
    armedMs = sinceMs;
  };

  /** The first read parses the node's configuration, and the import that follows a wake-up needs it. */
  function* readRules(): Generator<unknown, void> {
    yield reserveBytes();
  }

  function* compare(hash: string): Generator<unknown, void> {
    const list = readOwnList(base, hash);
    if (list !== null && (yield* compareInSteps(base, list, 'own')))
      last = { did: 'compare', hash, atMs: clock.nowMs() };
  }

  /** On one core, the work would prolong a restart in place. */
  const beginAfterStart = async (hash: string): Promise<void> => {
    if (openTrial(base) !== null && readHealthyMarker(base)?.release !== hash) return;
    starting = '';
    if (readInstalled(base) === hash && isReadOnly(base))
      steps = (await prepareTree(base, hash, reserveBytes()))[Symbol.iterator]();
  };

  return {
    wasImported: was('import'),
    wasCompared: was('compare'),
    wasArmed: () => clock.nowMs() - armedMs < freshMs,
    async following(request, serve) {
      if (['import', 'start-beside', 'activate', 'rollback', 'remove'].includes(request.verb))
        [steps, starting] = [null, ''];
      const answer = await serve();
      if (request.verb === 'import' && request.release !== emptyRelease)
        last = { did: 'import', hash: request.release, atMs: clock.nowMs() };
      if (request.verb === 'import' && request.release === emptyRelease) steps = readRules();
      if (request.verb === 'start-beside') {
        steps = compare(request.release);
        last.did = '';
        armedMs = Number.NEGATIVE_INFINITY;
        arm().catch(() => {});
      }
      if (request.verb === 'activate') starting = request.release;
      return answer;
    },
    async work() {
      try {
        if (starting !== '') await beginAfterStart(starting);
        if (steps === null) return false;
        for (const untilMs = clock.nowMs() + sliceMs; steps !== null && clock.nowMs() < untilMs;)
          if (steps.next().done) steps = null;
      } catch {
        [steps, starting] = [null, ''];
      }
      return nextTurn(true);
    },
  };
}
