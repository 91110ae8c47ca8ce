/** Controls the compile cache of the bundle's loader (scripts/lib/loader.cjs). Without that loader, nothing happens. */

interface CodeCache {
  use(dir: string): void;
  extend(): void;
  serialize(): Uint8Array;
}

const loader = (): CodeCache | undefined =>
  (globalThis as { claudeclusterCodeCache?: CodeCache }).claudeclusterCodeCache;

/** Caches the code that is loaded from now on, unless NODE_COMPILE_CACHE has named a directory already. */
export const useCodeCache = (dir: string): void => loader()?.use(dir);

/** Adds the functions that this process runs to its cache. By default, only a run that loads new code does that. */
export const extendCodeCache = (): void => loader()?.extend();

/** The cache of the code that this process has run. */
export const serializeCodeCache = (): Uint8Array | undefined => loader()?.serialize();
