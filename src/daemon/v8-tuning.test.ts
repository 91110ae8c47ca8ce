import { spawnSync } from 'node:child_process';
import { expect, it } from 'vitest';
import { steppedClock } from '../../test/support/stepped-clock.ts';
import { tuneV8 } from './v8-tuning.ts';

function tuned(node = process.versions.node) {
  const clock = steppedClock();
  const ending = new AbortController();
  const flags: string[] = [];
  let usedMs = 0;
  const done = tuneV8({ clock, node, cpuMs: () => usedMs, setFlag: (flag) => flags.push(flag) }, ending.signal);
  return {
    /** Passes one window for each percentage of a core. Returns the flags that were set since the last call. */
    async use(...percents: number[]) {
      for (const percent of percents) {
        usedMs += percent * 50;
        await clock.pass(5_000);
      }
      return flags.splice(0);
    },
    stop() {
      ending.abort();
      return done;
    },
  };
}

it('tunes for idling at once, for load after three busy windows in a row, and back after three idle ones', async () => {
  const { use, stop } = tuned('20.19.0');
  expect(await use()).toContain('--interrupt-budget=2000000');
  expect(await use(90, 90, 1, 90, 90, 4)).toEqual([]);
  expect(await use(6, 6, 6)).toContain('--interrupt-budget=67584');
  expect(await use(1, 1, 6, 6, 6, 1, 1)).toEqual([]);
  expect(await use(1)).toContain('--interrupt-budget=2000000');
  await stop();
});

it.each(['20.19.0', '24.1.0'])('undoes every flag for load when the load ends, on Node.js %s', async (node) => {
  const { use, stop } = tuned(node);
  await use();
  const [busy, idle] = [await use(9, 9, 9), await use(1, 1, 1)];
  const names = (flags: string[]) => flags.map((flag) => flag.replace(/^--(no-)?|=.*/g, ''));
  expect(names(idle)).toEqual(names(busy));
  expect(busy.join(' ')).not.toMatch(/space|heap|size/);
  expect(busy.filter((flag) => idle.includes(flag))).toEqual([]);
  await stop();
});

it('sets only flags that this Node.js knows', async () => {
  const { use, stop } = tuned();
  const flags = await use(9, 9, 9);
  await stop();
  const program = 'for (const flag of JSON.parse(process.argv[1])) require("v8").setFlagsFromString(flag)';
  const run = (all: string[]) =>
    spawnSync(process.execPath, ['-e', program, JSON.stringify(all)], { encoding: 'utf8' });
  expect(run(flags)).toMatchObject({ status: 0, stderr: '' });
  expect(run(['--no-such-flag']).stderr).not.toBe('');
});
