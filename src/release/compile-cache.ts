/**
 * The compile cache: V8's bytecode of each release, in `<base>/compiled/<buildHash>`. A release prints it in its
 * self-test, and the owner of `releases/` stores it without interpreting it. The release reads it
 * (scripts/lib/loader.cjs), and runs without it if it is missing or damaged.
 */
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { checkBuildHash } from '../base/build-hash.ts';
import { serializeCodeCache } from '../base/code-cache.ts';
import { quietly, readLinkHash } from '../base/files.ts';
import { nodePaths } from '../base/paths.ts';

/** Asks a self-test to print the cache instead of its report. Releases without a cache ignore it. */
export const compileVariables = { CLAUDECLUSTER_COMPILE: '1' };

const firstBytes = Buffer.from('{"runtime":');
const bytesMax = 32 << 20;
const dirOf = (base: string): string => join(base, 'compiled');

/** Returns the cache of the code that this process has run, or undefined without `compileVariables`. */
export function ownCompileCache(): Uint8Array | undefined {
  return process.env.CLAUDECLUSTER_COMPILE === undefined ? undefined : serializeCodeCache();
}

export interface CacheCollector {
  add(chunk: Uint8Array): void;
  /** Null if the output is no cache, or too large. */
  result(): Buffer | null;
}

/** Collects the standard output of a self-test. Output that is no cache goes to `onText`. */
export function createCacheCollector(onText: (chunk: Uint8Array) => void): CacheCollector {
  const chunks: Uint8Array[] = [];
  let isCache: boolean | undefined;
  let bytes = 0;
  return {
    add(chunk) {
      isCache ??= firstBytes.equals(chunk.subarray(0, firstBytes.length));
      bytes += chunk.length;
      if (!isCache) onText(chunk);
      else if (bytes <= bytesMax) chunks.push(chunk);
    },
    result: () => (isCache && bytes <= bytesMax ? Buffer.concat(chunks) : null),
  };
}

/** Never throws. The file is not synced, because its reader verifies every part. */
export function saveCompileCache(base: string, hash: string, cache: Uint8Array): void {
  const next = join(dirOf(base), `.${process.pid}`);
  quietly(() => {
    mkdirSync(dirOf(base), { recursive: true, mode: 0o755 });
    writeFileSync(next, cache, { mode: 0o644 });
    renameSync(next, join(dirOf(base), checkBuildHash(hash)));
  });
  quietly(() => rmSync(next, { force: true }));
}

/**
 * Gives a new release a copy of the running release's cache, which serves the chunks that did not change. Does nothing
 * in the daemon's directory of an installed host, which has no caches. Never throws.
 */
export function inheritCompileCache(base: string, hash: string): void {
  quietly(() => {
    const running = readLinkHash(nodePaths(base).dist);
    if (running === null || existsSync(join(dirOf(base), hash))) return;
    saveCompileCache(base, hash, readFileSync(join(dirOf(base), running)));
  });
}

/** Removes everything except the caches of these releases. Never throws. */
export function pruneCompileCaches(base: string, releases: readonly string[]): void {
  quietly(() => {
    for (const name of readdirSync(dirOf(base)))
      if (!releases.includes(name)) rmSync(join(dirOf(base), name), { recursive: true });
  });
}
