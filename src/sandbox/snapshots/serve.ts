/** Runs one step of a snapshot's task, as services/snapshots/steps.ts describes it. */
import { text } from 'node:stream/consumers';
import { orElse } from '../../base/files.ts';
import { errorLine } from '../../base/process-output.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { diskError } from '../../release/disk-space.ts';
import type { Step, StepInput, StepLine, StepName } from '../../services/snapshots/steps.ts';
import { command } from './data/command.ts';
import { dump } from './data/dump.ts';
import { rehearse } from './data/rehearse.ts';
import { replay } from './data/replay.ts';
import { start } from './data/start.ts';
import { unpack } from './data/unpack.ts';
import { receive } from './move/receive.ts';
import { send } from './move/send.ts';
import { measure, programs } from './move/survey.ts';
import { createResticSteps } from './restic/steps.ts';
import { collect } from './rounds/collect.ts';

const steps: { [Name in StepName]: Step<Name> } = {
  ...createResticSteps(process.env),
  dump,
  collect,
  replay,
  unpack,
  command,
  start,
  rehearse,
  measure,
  programs,
  send,
  receive,
};

/** Returns the exit code once all output is written. SIGTERM aborts the step, and so does the loss of its reader. */
export async function serveStep(): Promise<number> {
  const stopped = new AbortController();
  const stop = (): void =>
    stopped.abort(new ClusterError('unavailable', 'the task was stopped', { next: 'try again' }));
  process.on('SIGTERM', stop).stdout.on('error', stop);
  const print = (line: StepLine) => new Promise((done) => process.stdout.write(`${JSON.stringify(line)}\n`, done));
  try {
    const given = await text(process.stdin);
    // The parser's own error would quote the keys.
    const input = orElse<StepInput | null>(() => JSON.parse(given), null);
    const step = input && (steps[input.step] as Step<StepName> | undefined);
    if (!input || !step) throw new ClusterError('usage', 'standard input has no step of a snapshot');
    const result = await step(input, { signal: stopped.signal, onProgress: (progress) => void print({ progress }) });
    await print({ result });
    return 0;
  } catch (thrown) {
    const error = asClusterError(stopped.signal.reason ?? diskError(thrown, 'working on the snapshot'));
    await new Promise((done) => process.stderr.write(errorLine(error), done));
    return 1;
  }
}
