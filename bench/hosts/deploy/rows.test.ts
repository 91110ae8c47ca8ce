import { expect, it } from 'vitest';
import type { Costs } from './costs.ts';
import { claudecluster, script } from './methods.ts';
import { type Column, costRows, deploymentTable } from './rows.ts';

const costs = (seconds: number, cpuSeconds: number): Costs => ({
  first: { seconds: 30, cpuSeconds, hostCpuSeconds: cpuSeconds - 1 },
  change: { seconds, cpuSeconds, hostCpuSeconds: cpuSeconds - 1 },
  changes: [],
  diskBytes: undefined,
  changeDiskBytes: 0,
});

const table = (...columns: Column[]): string => deploymentTable(columns, 100_000);

it('the comparison of deployments gives each figure with its ratio to the script', () => {
  const text = table({ method: claudecluster, nodeRed: costs(22, 27) }, { method: script, nodeRed: costs(20, 20) });
  expect(text).toContain('one changed file | 22.0 s (1.10 x) | 20.0 s |\n');
  expect(text).toContain('| 27.0 s (1.35 x) | 20.0 s |');
  expect(text).not.toContain('disk');
});

it('methods that took turns are compared round by round, so a drift of the machine cancels out', () => {
  const inRounds = (middle: number, ...all: number[]): Costs => ({
    ...costs(middle, 5),
    changes: all.map((seconds) => costs(seconds, 5).change),
  });
  const [times] = costRows('time', inRounds(6, 3, 6, 12), inRounds(3, 2, 3, 10));
  expect(times).toEqual(['time', '6.0 s (1.50 x; 1.20 to 2.00)', '3.0 s']);
});

it('the comparison of deployments gives no ratio without the script, and the memory of each process', () => {
  const peaks = { client: 120e6, daemon: 310e6 };
  const manyFiles = { cpuSeconds: 9, firstPeaks: peaks, changePeaks: peaks };
  const text = table({ method: claudecluster, nodeRed: costs(22, 27), manyFiles });
  expect(text).toContain('one changed file | 22.0 s |\n');
  expect(text).toContain('| client 120, daemon 310 MB |');
});
