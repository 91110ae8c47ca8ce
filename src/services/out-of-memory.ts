/** Describes a process that was killed for its memory. The guard uses this file, so it loads no library. */
import type { OutOfMemory } from '../ports/services.ts';

/** With its remedy, because a status has only this line. */
export function describeOutOfMemory(found: OutOfMemory): string {
  if (found.cause === 'limit')
    return `out of memory (limit ${Math.round(found.limitBytes / 2 ** 20)} MiB): raise \`limits.memory\``;
  return found.cause === 'host' ? 'out of memory (the host had none left): add or free memory' : 'out of memory';
}

/** The fields of a `ServiceExit`. */
export const killedForMemory = (outOfMemory: OutOfMemory): { why: string; outOfMemory: OutOfMemory } => ({
  why: describeOutOfMemory(outOfMemory),
  outOfMemory,
});

export function isOutOfMemory(value: unknown): value is OutOfMemory {
  const { cause, limitBytes }: Record<string, unknown> = Object(value);
  return cause === 'limit' ? Number.isSafeInteger(limitBytes) : cause === 'host' || cause === 'unknown';
}
