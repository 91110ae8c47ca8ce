import { describe, expect, it, vi } from 'vitest';
import { steppedClock } from '../../test/support/stepped-clock.ts';
import type { UpdateEvent } from '../cluster/update/record.ts';
import type { Progress } from '../ports/transfer.ts';
import { besideDisplay, createMeter, displayOnStderr, type MeteredStep } from './meter.ts';
import { type Reading, readingLine } from './render/meter.ts';
import { paint } from './render/text.ts';
import { withStaging } from './services/staging.ts';
import { fakeEvent, fakeTask } from './testing/documents.ts';
import { fakeDeployment, fakeServices } from './testing/services.ts';
import { fakeSession, fakeWorld, unavailable } from './testing/world.ts';

const after = (megabytes: number): Progress => ({
  files: 100 * megabytes,
  filesTotal: 9_400,
  bytes: 1e6 * megabytes,
  bytesTotal: 94e6,
});

function metered(change: Parameters<typeof fakeWorld>[1] = {}) {
  const clock = steppedClock();
  const world = fakeWorld(undefined, { clock, ...change });
  const display = displayOnStderr(world.ctx);
  const meter = createMeter(clock, display);
  /** Runs a step that reports these figures, one each second. */
  const run = (step: MeteredStep, seconds: number, figures?: (second: number) => Progress): Promise<void> =>
    meter.during(step, async (onProgress) => {
      for (let second = 0; second < seconds; second += 1) {
        if (figures) onProgress(figures(second));
        await clock.pass(999);
        if (figures) onProgress(figures(second + 1));
        await clock.pass(1);
      }
    });
  return { ...world, clock, display, meter, run };
}

describe('the progress in a log', () => {
  it('has a line every ten seconds, also while nothing moves and after the last byte', async () => {
    const { run, err, out } = metered();
    const step = { verb: 'uploading', subject: 'to n1', afterwards: 'verifying' };
    await run(step, 35, (second) => after(second > 25 ? 94 : 2 * Math.min(second, 10)));
    expect(err().split('\n')).toEqual([
      'uploading to n1: 2,000 of 9,400 files, 20.0 MB of 94.0 MB, 2.0 MB/s (10s)',
      'uploading to n1: 2,000 of 9,400 files, 20.0 MB of 94.0 MB, 0 B/s (20s)',
      'uploading to n1: 9,400 files, 94.0 MB, verifying (30s)',
      '',
    ]);
    expect(out()).toBe('');
  });

  it('is silent for ten seconds, whatever the number of steps, and needs no figures', async () => {
    const { run, err } = metered();
    await run({ verb: 'packing' }, 9);
    expect(err()).toBe('');
    await run({ verb: 'uploading' }, 2);
    expect(err()).toBe('uploading (1s)\n');
  });

  it('has no rate from the listing of files, or from a single figure', async () => {
    const { clock, meter, err } = metered();
    await meter.during({ verb: 'packing' }, async (onProgress) => {
      onProgress({ ...after(94), filesTotal: 0, bytesTotal: 0 });
      await clock.pass(9_000);
      onProgress(after(1));
      await clock.pass(1_000);
    });
    expect(err()).toBe('packing: 100 of 9,400 files, 1.0 MB of 94.0 MB (10s)\n');
  });

  it('is also what a dumb terminal gets', async () => {
    const { run, err } = metered({ isTty: true, env: { TERM: 'dumb' } });
    await run({ verb: 'packing', subject: 'a\u001b[2J.zip' }, 11);
    expect(err()).toBe('packing a [2J.zip (10s)\n');
  });
});

describe('the progress bar', () => {
  const reading: Reading = {
    verb: 'uploading',
    subject: 'to n1',
    progress: after(47),
    bytesPerS: 4.1e6,
    afterwards: '',
    elapsedMs: 12_000,
  };

  it.each([
    [80, 'uploading to n1  █████░░░░░  4,700/9,400 files  47.0 MB/94.0 MB  4.1 MB/s  12s'],
    [50, 'uploading  █████░░░░░  47.0 MB/94.0 MB  4.1 MB/s'],
    [20, 'uploading 50%'],
  ])('fits into %i columns', (columns, text) => {
    expect(paint(readingLine(reading, columns), false)).toBe(text);
  });

  it('keeps the cursor, obeys NO_COLOR, and is erased before other output', async () => {
    await import('./live-screen.ts');
    const { ctx, clock, meter, display, err } = metered({ isTty: true });
    await meter.during({ verb: 'packing' }, async (onProgress) => {
      onProgress(after(47));
      await clock.pass(900);
      expect(err()).toBe('');
      await clock.pass(100);
      await vi.waitFor(() => expect(err()).toContain('packing  █'));
      const drawn = err().length;
      await besideDisplay(ctx, display).stdout.write('a line\n');
      expect(err().slice(drawn)).toContain('\u001b[2K');
    });
    expect(err()).not.toMatch(/\[\?25l|\[\d+m/);
  });
});

describe('the progress of staging', () => {
  const tasks = ['n1', 'n2'].map((nodeId) => fakeTask(nodeId, { phase: 'pending' }));
  const record = fakeDeployment({ outcome: null, tasks });
  const drain = fakeEvent(1, { step: { kind: 'drain', nodeId: 'n1', address: '' } });

  /** Follows a deployment that stages for `ms` and then runs for a minute. */
  async function follow(ms: number, answer: () => Promise<Progress>) {
    const { clock, meter, err } = metered();
    const staging = vi.fn(async () => ({ hosts: 1, hostsTotal: 2, progress: await answer() }));
    async function* watch(): AsyncGenerator<UpdateEvent> {
      await clock.pass(ms);
      yield drain;
      await clock.pass(60_000);
    }
    const session = withStaging(fakeSession({}, { watch, services: fakeServices({ staging }) }), record, meter);
    for await (const event of session.watch(record.id, 0, new AbortController().signal, () => {}))
      expect(event).toBe(drain);
    return { staging, err: err() };
  }

  it('asks and prints nothing if staging is quick', async () => {
    const { staging, err } = await follow(1_900, async () => after(1));
    expect([staging.mock.calls, err]).toEqual([[], '']);
  });

  it('ends when the first host changes', async () => {
    const { err } = await follow(15_000, async () => after(47));
    expect(err).toBe('staging (1 of 2 hosts done): 4,700 of 9,400 files, 47.0 MB of 94.0 MB, 0 B/s (10s)\n');
  });

  it.each([() => Promise.reject(unavailable), () => new Promise<never>(() => {})])(
    'has no figures while the leader does not answer',
    async (answer) => {
      expect((await follow(21_000, answer)).err).toBe('staging (10s)\nstaging (20s)\n');
    },
  );
});
