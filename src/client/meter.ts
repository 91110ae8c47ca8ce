/** Shows the long steps of a command while they run. A quick command shows nothing. */
import type { Clock } from '../ports/clock.ts';
import type { Progress } from '../ports/transfer.ts';
import { type Context, wantsColor } from './context.ts';
import type { LiveScreen } from './live-screen.ts';
import { type Reading, readingLine, readingText } from './render/meter.ts';

/** Its methods never reject. */
export interface Display {
  everyMs: number;
  /** The time for which each step stays hidden, ms. Default: a step continues the interval of the step before it. */
  delayMs?: number;
  show(reading: Reading): Promise<void>;
  /** Erases what `show` has drawn. */
  hide?(): Promise<void>;
}

export interface MeteredStep extends Pick<Reading, 'verb'>, Partial<Pick<Reading, 'subject' | 'afterwards'>> {
  /** Asks for the figures of work that happens elsewhere. Returns null if it has no news, and never rejects. */
  poll?(): Promise<Pick<Reading, 'subject' | 'progress'> | null>;
}

export interface Meter {
  /** Shows the step until `work` has ended. `onProgress` is cheap enough for every file. */
  during<T>(step: MeteredStep, work: (onProgress: (progress: Progress) => void) => Promise<T>): Promise<T>;
}

export const noMeter: Meter = { during: (_, work) => work(() => undefined) };

/** The rate covers about this time, ms. */
const rateWindowMs = 5_000;
const sampleMs = 500;
/** A step that is shorter than this is never polled, ms. */
const firstPollMs = 2_000;

export function createMeter(clock: Pick<Clock, 'nowMs' | 'sleep'>, display: Display): Meter {
  let leftMs = display.everyMs;
  return {
    async during({ verb, subject = '', afterwards = '', poll }, work) {
      const startedMs = clock.nowMs();
      const ended = new AbortController();
      const { signal } = ended;
      const rate = createRate(clock);
      let dueMs = startedMs + (display.delayMs ?? leftMs);
      let latest: Pick<Reading, 'subject' | 'progress'> = { subject, progress: null };
      const update = (next: typeof latest): void => {
        latest = next;
        // Without a total, the files are only being listed.
        if (next.progress?.bytesTotal) rate.note(next.progress.bytes);
      };
      const read = (): Reading => {
        const { progress } = latest;
        const isDone = progress !== null && progress.bytesTotal > 0 && progress.bytes >= progress.bytesTotal;
        const bytesPerS = !progress?.bytesTotal || isDone ? null : rate.upTo(progress.bytes);
        return {
          verb,
          ...latest,
          bytesPerS,
          afterwards: isDone ? afterwards : '',
          elapsedMs: clock.nowMs() - startedMs,
        };
      };
      const showAll = async (): Promise<void> => {
        for (
          await clock.sleep(dueMs - startedMs, signal);
          !signal.aborted;
          await clock.sleep(display.everyMs, signal)
        ) {
          dueMs = clock.nowMs() + display.everyMs;
          await display.show(read());
        }
      };
      const pollAll = async (): Promise<void> => {
        const everyMs = Math.min(firstPollMs, Math.max(1_000, display.everyMs));
        for (await clock.sleep(firstPollMs, signal); !signal.aborted; await clock.sleep(everyMs, signal))
          update((await poll?.()) ?? latest);
      };
      const showing = showAll();
      // The last poll may hang on a lost connection. Its deadline ends it, so it is not awaited.
      if (poll !== undefined) void pollAll();
      try {
        return await work((progress) => update({ subject, progress }));
      } finally {
        ended.abort();
        leftMs = Math.max(0, dueMs - clock.nowMs());
        await showing;
        await display.hide?.();
      }
    },
  };
}

function createRate(clock: Pick<Clock, 'nowMs'>) {
  const samples: { atMs: number; bytes: number }[] = [];
  const note = (bytes: number): void => {
    const atMs = clock.nowMs();
    const last = samples.at(-1);
    if (last !== undefined && atMs - last.atMs < sampleMs) return;
    samples.push({ atMs, bytes });
    while (atMs - (samples[1]?.atMs ?? atMs) >= rateWindowMs) samples.shift();
  };
  return {
    note,
    /** Returns bytes per second, or null if it is too early to tell. */
    upTo(bytes: number): number | null {
      // Figures that are polled stand still between two polls, so only a longer silence counts as a stall.
      if (clock.nowMs() - (samples.at(-1)?.atMs ?? 0) > firstPollMs + sampleMs) note(bytes);
      const [first, last] = [samples[0], samples.at(-1)];
      if (first === undefined || last === undefined || first === last) return null;
      return (1000 * Math.max(0, last.bytes - first.bytes)) / (last.atMs - first.atMs);
    },
  };
}

/** The timing of a bar. */
export const barTiming = { delayMs: 1_000, everyMs: 200 };

/** Returns a bar if stderr is a terminal, and otherwise or with `verbose` a line every ten seconds. */
export function displayOnStderr(ctx: Context, verbose = false): Display {
  const { stderr, env } = ctx;
  if (verbose || !stderr.isTty || env.TERM === 'dumb')
    return { everyMs: 10_000, show: (reading) => stderr.write(`${readingText(reading)}\n`) };
  let screen: LiveScreen | undefined;
  return {
    ...barTiming,
    async show(reading) {
      // Ctrl-C ends an upload at once, which would leave a hidden cursor hidden.
      screen ??= (await import('./live-screen.ts')).createLiveScreen(stderr, wantsColor(ctx, stderr), 'visible');
      await screen.draw([readingLine(reading, stderr.columns())]);
    },
    hide: async () => screen?.clear(),
  };
}

/** Returns a context whose output erases the bar first, because both may go to one terminal. */
export function besideDisplay(ctx: Context, { hide }: Display): Context {
  if (hide === undefined) return ctx;
  const beside = (output: Context['stdout']): Context['stdout'] => ({
    ...output,
    // Both writes are queued at once, so that no bar is drawn between them.
    write: async (chunk) => void (await Promise.all([hide(), output.write(chunk)])),
  });
  return { ...ctx, stdout: beside(ctx.stdout), stderr: beside(ctx.stderr) };
}
