/** The Clock port for programs of the package, which name no adapter. */
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonicMs } from '../../../../base/boot.ts';
import type { Clock } from '../../../../ports/clock.ts';

/** The Clock port for the package's programs, which do not import adapters. */
export const rootClock: Clock = {
  nowMs: monotonicMs,
  wallIso: () => new Date().toISOString(),
  sleep: (ms) => sleep(ms),
  randomId: (bytes) => randomBytes(bytes).toString('hex'),
};
