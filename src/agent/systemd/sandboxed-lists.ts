/** Runs the transfer of a service's release in the sandbox units of an installed host. This file has both ends. */

import { connect, type Socket } from 'node:net';
import { Readable, Writable } from 'node:stream';
import { finished } from 'node:stream/promises';
import { createTail, errorIn, errorLine } from '../../base/process-output.ts';
import { withSignals } from '../../base/signals.ts';
import { fieldsOf } from '../../base/strict-fields.ts';
import { runTask } from '../../base/tasks/run.ts';
import { asClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Progress } from '../../ports/transfer.ts';
import { brokenTransfer } from '../../release/incoming.ts';
import type { ListJob, RunListJob } from '../../release/list-transfer.ts';
import { type HostPaths, sandboxOf } from '../../systemd/host-paths.ts';
import { runSandboxed } from '../../systemd/sandbox-client.ts';
import { runListOrDeriveJob } from '../services/builds/build-derive.ts';

/** Not a program: the sandbox's server runs the job itself, which saves a start of Node.js and a pipe. */
const command = 'claudecluster:list-job';
/** The maximum time that a stalled peer can hold a unit. */
const timeoutMs = 3_600_000;
const progressEveryMs = 250;
const keptBytes = 8 * 1024;
/** A sandbox that was started ahead ends after this time without a job. */
const aheadMs = 10_000;
/** All services share the waiting sandboxes, and each kind has at most this many. */
const waitingMax = 2;

export interface ListSandboxes {
  /** Takes a waiting sandbox, or starts one. Each sandbox runs one job. */
  run: RunListJob;
  /** Starts sandboxes until `count` of this kind wait for a job. Never throws. */
  startAhead(kind: ListJob['does'], count: number): void;
}

export function createListSandboxes(host: Pick<HostPaths, 'run'>, clock: Pick<Clock, 'sleep'>): ListSandboxes {
  /** Each connection with the controller that ends its wait. */
  const waiting = { send: new Map<Socket, AbortController>(), receive: new Map<Socket, AbortController>() };

  const keepWaiting = async (kind: ListJob['does']): Promise<void> => {
    const socket = connect(sandboxOf(host.run, kind)).on('error', () => {});
    const taken = new AbortController();
    // Only a reader notices that the sandbox has died. Before its job, it sends nothing but keepalives.
    socket.on('readable', () => socket.read()).on('close', () => waiting[kind].delete(socket));
    waiting[kind].set(socket.unref(), taken);
    await clock.sleep(aheadMs, taken.signal);
    if (waiting[kind].delete(socket)) socket.destroy();
  };

  const take = (kind: ListJob['does']): Socket | undefined => {
    const socket = [...waiting[kind].keys()].find(({ readable }) => readable);
    if (socket === undefined) return undefined;
    waiting[kind].get(socket)?.abort();
    waiting[kind].delete(socket);
    return socket.removeAllListeners('readable').ref();
  };

  return {
    run(job, io) {
      const socket = take(job.does);
      return sandboxedListJobs(host, socket)(job, io).finally(() => socket?.destroy());
    },
    startAhead(kind, count) {
      for (let size = waiting[kind].size; size < Math.min(count, waitingMax); size += 1) void keepWaiting(kind);
    },
  };
}

/** The daemon's end. The sandbox's standard error has lines of progress, then an error if there is one. */
function sandboxedListJobs({ run }: Pick<HostPaths, 'run'>, connected?: Socket): RunListJob {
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
      return runListOrDeriveJob(job, { input: io.stdin ?? Readable.from([]), output, signal, onProgress });
    });
    return status;
  } catch (thrown) {
    await io.onStderr(Buffer.from(errorLine(asClusterError(thrown, 'disk'))));
    return { ...status, exitCode: 1 };
  } finally {
    await finished(output.end(), { readable: false }).catch(() => {});
  }
};
