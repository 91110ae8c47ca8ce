/** Bounds the memory of the package's programs that handle lists of files. */
import { flushCompileCache } from 'node:module';
import { setFlagsFromString } from 'node:v8';

/**
 * By default, V8 would use 360 MB for a release of 100,000 files. Call this once the program is loaded: V8 rejects code
 * that was cached with other flags, so on the command line this flag makes Node.js compile all its own modules.
 */
export function keepHeapSmall(): void {
  // Node.js would write the cache at the exit, with the changed flag.
  flushCompileCache();
  setFlagsFromString('--heap-growing-percent=50');
  // The loader writes its cache at the exit too, and the next process reads that without the flag.
  process.prependListener('exit', () => setFlagsFromString('--heap-growing-percent=0'));
}
