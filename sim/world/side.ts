/**
 * What one version of src/ brings into the world: everything from the daemon inwards, and the guard. A world of one version
 * has one side; a mixed one loads a bundle of this file for each version (sim/mixed/).
 */
import { defaultOptions } from '../../src/cluster/update/options.ts';
import { runGuard } from '../../src/guard/trial/guard.ts';
import { checkDueInMs, runsOtherRelease } from '../../src/guard/trial/watch.ts';
import { noteCommitted } from '../../src/release/committed.ts';
import { answerDrain, answerHealth, answerTask, reasonsOf, runVerb } from './agent.ts';
import { startDaemon, stopGracefully } from './daemon.ts';
import { guardOf } from './guard-of.ts';
import type { Side } from './types.ts';

export const side: Side = {
  ...globalThis.simVersion,
  defaultOptions,
  startDaemon,
  stopGracefully,
  reasonsOf,
  answerHealth,
  answerDrain,
  answerTask,
  runVerb,
  guardOf,
  runGuard,
  checkDueInMs,
  runsOther: runsOtherRelease,
  noteCommitted,
};
