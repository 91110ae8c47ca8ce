/** Has an installed host the Node of a release? If not, it comes the way that the release came, and root makes it one of the host's. */
import { ClusterError } from '../errors.ts';
import { removePartialIfBad } from './install.ts';
import { withPartial } from './partial-lock.ts';
import { hasRuntime, needRuntime, runtimeOf } from './runtime.ts';
import { partialPath } from './store.ts';
import { type PullOptions, pullRelease } from './transfer.ts';
import { removeTree } from './tree.ts';

/** Asks root to import the runtime from `releases/<sha256>.partial` in the daemon's directory. */
export type TakeInRuntime = (hash: string) => Promise<void>;

/**
 * Fills the partial with `fetch`, has root import it, and removes it. A partial with the wrong hash is removed too; an
 * interrupted one is kept for the next attempt. Throws the errors of `fetch` and of root.
 */
export async function handOverRuntime(
  { base, hash, signal }: { base: string; hash: string; signal?: AbortSignal },
  takeIn: TakeInRuntime,
  fetch: () => Promise<unknown> = async () => undefined,
): Promise<void> {
  await withPartial(base, hash, signal, async () => {
    try {
      await fetch();
      await takeIn(hash);
      await removeTree(partialPath(base, hash));
    } catch (thrown) {
      await removePartialIfBad(base, hash, thrown);
      throw thrown;
    }
  });
}

/**
 * Fetches the runtime of the release in `dir` unless the host has it. `base` is the daemon's directory and `store` the
 * host's. Throws ClusterError 'not-found' if the source lacks it too, or the error of the transfer.
 * @param isThere default: checks that the runtime exists and is intact
 */
export async function stageRuntime(
  options: Omit<PullOptions, 'hash'> & { store: string },
  dir: string,
  takeIn: TakeInRuntime,
  isThere = hasRuntime,
): Promise<void> {
  const { base, store, signal } = options;
  const hash = runtimeOf(dir);
  if (hash === null || (await isThere(store, hash))) return;
  const fetch = (): Promise<unknown> => pullRelease({ ...options, hash });
  const lock = { base, hash, ...(signal === undefined ? {} : { signal }) };
  await handOverRuntime(lock, takeIn, fetch).catch(async (thrown: unknown) => {
    // The source reports a missing release. Replace that with the more specific error about the runtime.
    if (thrown instanceof ClusterError && thrown.code === 'not-found') await needRuntime(store, dir);
    throw thrown;
  });
}

/**
 * Has root import a release, which verifies its runtime. If the runtime has been damaged, root reports it as missing.
 * `bringAgain` then fetches it, and the import is retried once.
 */
export async function takeInWithRuntime(takeIn: () => Promise<void>, bringAgain: () => Promise<void>): Promise<void> {
  try {
    await takeIn();
  } catch (thrown) {
    if (!(thrown instanceof ClusterError) || thrown.code !== 'not-found') throw thrown;
    await bringAgain();
    await takeIn();
  }
}
