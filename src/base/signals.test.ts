import { getEventListeners } from 'node:events';
import { describe, expect, it } from 'vitest';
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
