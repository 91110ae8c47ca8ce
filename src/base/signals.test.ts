import { execFile } from 'node:child_process';
import { getEventListeners } from 'node:events';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { build } from 'esbuild';
import { beforeAll, describe, expect, it } from 'vitest';
import { tempDir } from '../../test/support/temp.ts';
import { linkSignals, withSignals } from './signals.ts';

describe('linked abort signals', () => {
  const listeners = (...signals: AbortSignal[]): number[] =>
    signals.map((one) => getEventListeners(one, 'abort').length);

  it('abort with any source and leave no listeners on the others', () => {
    const one = new AbortController();
    const other = new AbortController();
    const { signal } = linkSignals([one.signal, undefined, other.signal]);
    expect(signal.aborted).toBe(false);
    other.abort();
    expect(signal.aborted).toBe(true);
    expect(listeners(one.signal, other.signal)).toEqual([0, 0]);
  });

  it('start aborted if a source is aborted, and leave no listeners', () => {
    const live = new AbortController();
    expect(linkSignals([live.signal, AbortSignal.abort()]).signal.aborted).toBe(true);
    expect(listeners(live.signal)).toEqual([0]);
  });

  it('are unlinked when the work succeeds or fails', async () => {
    const life = new AbortController();
    const during = await withSignals([life.signal], async () => listeners(life.signal));
    await withSignals([life.signal], async () => Promise.reject(new Error('no'))).catch(() => undefined);
    expect([during, listeners(life.signal)]).toEqual([[1], [0]]);
  });
});

describe('a long-lived wait loop', () => {
  const bundle = join(tempDir('turns'), 'turns.cjs');
  beforeAll(async () => {
    const entry = 'test/support/turns-main.ts';
    await build({
      entryPoints: [entry],
      outfile: bundle,
      bundle: true,
      platform: 'node',
      format: 'cjs',
      target: 'node20',
    });
  });

  // AbortSignal.any leaks 55 bytes per iteration, which would be 4,400,000 bytes between the two measurements.
  it.each(['heartbeat', 'membership', 'leadership'])('%s: the heap is no larger after 100,000 turns', async (loop) => {
    const argv = ['--expose-gc', bundle, loop, '20000', '100000'];
    const { stdout } = await promisify(execFile)(process.execPath, argv, { timeout: 50_000 });
    const [early = 0, late = 0] = JSON.parse(stdout) as number[];
    expect(early).toBeGreaterThan(1_000_000);
    expect(late - early).toBeLessThan(500_000);
  });
});
