/** Runs the real steps 'dump' and 'unpack' in the test's own process. */
import { dump } from '../../src/sandbox/snapshots/data/dump.ts';
import { unpack } from '../../src/sandbox/snapshots/data/unpack.ts';
import type { RunStep, StepInput } from '../../src/services/snapshots/steps.ts';

export const runDataStep: RunStep = (input, watch) =>
  input.step === 'dump' ? dump(input as StepInput<'dump'>, watch) : unpack(input as StepInput<'unpack'>, watch);
