/**
 * Tunes V8 for the daemon's load. Most daemons are idle, and save memory and compilation. One that serves many workers
 * or viewers needs less CPU if V8 compiles as usual. No flag sets a limit.
 */
import type { Clock } from '../ports/clock.ts';

const windowMs = 5_000;
/** A window is busy above this share of one core. An idle daemon needs 1 %. */
const busyShare = 0.05;
/** The settings change after this many windows in a row, so that a start or a single request changes nothing. */
const windowsInARow = 3;

export interface TuningDeps {
  clock: Pick<Clock, 'nowMs' | 'sleep'>;
  /** The version of Node.js, such as "20.19.0". */
  node: string;
  /** The CPU time of this process so far. */
  cpuMs(): number;
  setFlag(flag: string): void;
}

type Load = 'idle' | 'busy';

function flagsFor(node: string): Record<Load | 'always', string[]> {
  const isNode20 = node.startsWith('20.');
  return {
    // V8 sizes its heap for the whole host, and keeps what one busy minute needed, so the heap stays small under load
    // too. The young generation is too small to be worth a second thread. After a busy phase, one full collection frees
    // nearly as much as V8's three.
    always: [
      '--semi-space-growth-factor=1',
      '--heap-growing-percent=20',
      '--optimize-for-size',
      '--no-parallel-scavenge',
      ...(isNode20 ? ['--memory-reducer-single-gc'] : []),
    ],
    // Optimising code that runs a few times a second costs more than it saves.
    idle: isNode20
      ? ['--interrupt-budget=2000000']
      : ['--invocation-count-for-maglev=10000', '--invocation-count-for-turbofan=60000'],
    // V8's defaults.
    busy: isNode20
      ? ['--interrupt-budget=67584']
      : ['--invocation-count-for-maglev=400', '--invocation-count-for-turbofan=3000'],
  };
}

/** Sets the flags of an idle daemon at once, and then follows the load until `signal` aborts. */
export async function tuneV8({ clock, node, cpuMs, setFlag }: TuningDeps, signal: AbortSignal): Promise<void> {
  const flags = flagsFor(node);
  for (const flag of [...flags.always, ...flags.idle]) setFlag(flag);
  let tunedFor: Load = 'idle';
  let differing = 0;
  while (!signal.aborted) {
    const [beganMs, usedMs] = [clock.nowMs(), cpuMs()];
    await clock.sleep(windowMs, signal, 'poll');
    const load: Load = cpuMs() - usedMs > busyShare * (clock.nowMs() - beganMs) ? 'busy' : 'idle';
    differing = load === tunedFor ? 0 : differing + 1;
    if (differing < windowsInARow) continue;
    for (const flag of flags[load]) setFlag(flag);
    [tunedFor, differing] = [load, 0];
  }
}
