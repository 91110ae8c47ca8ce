/** Runs the transfer of a service's release in the sandbox units of an installed host. This file has both ends. */

import { connect, type Socket } from 'node:net';
import { Readable, Writable } from 'node:stream';
import { finished } from 'node:stream/promises';
import { createTail, errorIn, errorLine } from '../../base/process-output.ts';
import { withSignals } from '../../base/signals.ts';
import { fieldsOf } from '../../base/strict-fields.ts';
import { runTask } from '../../base/tasks/run.ts';
import { asClusterError } from '../../errors.ts';
import type { Progress } from '../../ports/transfer.ts';
import { brokenTransfer } from '../../release/incoming.ts';
import { type ListJob, type RunListJob, runListJob, type StartedReceiver } from '../../release/list-transfer.ts';
import { type HostPaths, sandboxOf } from '../../systemd/host-paths.ts';
import { runSandboxed } from '../../systemd/sandbox-client.ts';

/** Not a program: the sandbox's server runs the job itself, which saves a start of Node.js and a pipe. */
const command = 'claudecluster:list-job';
/** The maximum time that a stalled peer can hold a unit. */
const timeoutMs = 3_600_000;
const progressEveryMs = 250;
const keptBytes = 8 * 1024;
/** The sandbox's server waits a minute for its request. */
const aheadMs = 30_000;

/** If the sandbox has not started or has waited too long, the job gets another one. */
export function startReceiver(host: Pick<HostPaths, 'run'>): StartedReceiver {
  const socket = connect(sandboxOf(host.run, 'receive')).on('error', () => {});
  const untilMs = performance.now() + aheadMs;
  return {
    run(job, io) {
      if (performance.now() > untilMs) socket.destroy();
      return sandboxedListJobs(host, socket.destroyed ? undefined : socket)(job, io);
    },
    close: () => void socket.destroy(),
  };
}

/** The daemon's end. The sandbox's standard error has lines of progress, then an error if there is one. */
export function sandboxedListJobs({ run }: Pick<HostPaths, 'run'>, connected?: Socket): RunListJob {
  return async (job, { input, output, signal, onProgress }) => {
    const stderr = createTail(keptBytes);
    const request = { argv: [command, JSON.stringify(job)], cwd: '/', timeoutMs };
    // A closed `output` stops nothing: a sender that has finished closes it while the receiver still has data to write.
    const { exitCode, spawnError } = await runSandboxed(sandboxOf(run, job.does), request, {
      connected,
      stdin: input,
      signal,
      onStdout: (chunk) =>
        new Promise((resolve, reject) => void output.write(chunk, (error) => (error ? reject(error) : resolve()))),
      onStderr(chunk) {
        stderr.add(chunk);
        const progress = parseProgress(Buffer.from(chunk).toString());
        if (progress !== null) onProgress?.(progress);
      },
    });
    if (exitCode !== 0)
      throw errorIn(stderr.text()) ?? brokenTransfer(spawnError || `the ${job.does} sandbox was stopped`);
    output.end();
  };
}

function parseProgress(line: string): Progress | null {
  const { files, filesTotal, bytes, bytesTotal } = fieldsOf(line) ?? {};
  const progress = { files, filesTotal, bytes, bytesTotal };
  return Object.values(progress).every((one) => Number.isSafeInteger(one) && Number(one) >= 0)
    ? (progress as Progress)
    : null;
}

/** The sandbox's end. Only the daemon and root can send it a job, and it can do no more than any command there. */
export const runTaskOrListJob: typeof runTask = async (deps, request, io) => {
  if (request.argv[0] !== command) return runTask(deps, request, io);
  const output = new Writable({
    write: (chunk: Buffer, _encoding, done) => void Promise.resolve(io.onStdout(chunk)).then(() => done(), done),
  });
  let nextReportMs = 0;
  const onProgress = (progress: Progress): void => {
    if (performance.now() < nextReportMs && progress.bytes < progress.bytesTotal) return;
    nextReportMs = performance.now() + progressEveryMs;
    void io.onStderr(Buffer.from(`${JSON.stringify(progress)}\n`));
  };
  const status = { exitCode: 0, signal: null, timedOut: false, spawnError: '' };
  try {
    await withSignals([io.signal, AbortSignal.timeout(timeoutMs)], (signal) => {
      const job = JSON.parse(request.argv[1] ?? '') as ListJob;
      return runListJob(job, { input: io.stdin ?? Readable.from([]), output, signal, onProgress });
    });
    return status;
  } catch (thrown) {
    await io.onStderr(Buffer.from(errorLine(asClusterError(thrown, 'disk'))));
    return { ...status, exitCode: 1 };
  } finally {
    await finished(output.end(), { readable: false }).catch(() => {});
  }
};
