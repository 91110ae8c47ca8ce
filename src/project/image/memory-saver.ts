/**
 * Saves memory while a large image is folded and sent. V8 would let its young generation grow by 100 MB, and keep 64 MB
 * of the buffers that zlib allocates for each chunk. The client cannot choose its own flags at its start.
 */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { keepHeapSmall } from '../../base/small-heap.ts';

/** A smaller image is not worth the time that this costs. */
const large = { storedBytes: 300 * 1024 ** 2, files: 30_000 };
const collectEveryMs = 25;

export class MemorySaver {
  private timer: NodeJS.Timeout | undefined;

  startIfLarge(storedBytes: number, files: number): void {
    if (this.timer !== undefined || (storedBytes < large.storedBytes && files < large.files)) return;
    keepHeapSmall();
    setFlagsFromString('--semi-space-growth-factor=1');
    setFlagsFromString('--expose-gc');
    const collect: ((options: { type: 'minor' }) => void) | undefined = runInNewContext('globalThis.gc');
    this.timer = setInterval(() => collect?.({ type: 'minor' }), collectEveryMs).unref();
  }

  stop(): void {
    clearInterval(this.timer);
  }
}
