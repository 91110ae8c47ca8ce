/**
 * Implements the `Transfer` port with rsync, as client and as server. argv.ts builds its arguments, process.ts runs it,
 * and outcome.ts interprets its result. rsh.ts and relay.ts are its remote shell. sandboxed.ts runs both ends without
 * privileges on an installed host.
 */
import { withSignals } from '../../base/signals.ts';
import { ClusterError } from '../../errors.ts';
import type {
  Channel,
  PullRequest,
  ServeRequest,
  Transfer,
  TransferLimits,
  TransferStats,
} from '../../ports/transfer.ts';
import { copyArgv, pullArgv, pushArgv, serverArgv } from './argv.ts';
import { bytesMoved, changedNames, type Ended, failureOf, isDiskFailure, tail } from './outcome.ts';
import { endProcess, keepTail, runRsync, startRsync, waitForEnd } from './process.ts';
import { runRelayed } from './relay.ts';
import { pullSandboxed, type RsyncSandboxes, serveSandboxed } from './sandboxed.ts';

const defaultTimeoutMs = 600_000;

type Client = (signal: AbortSignal) => Promise<Ended>;

/** Runs a client. Throws ClusterError with the cause: the other end, the disk, a timeout or a cancellation. */
async function run(client: Client, options: TransferLimits): Promise<{ moved: TransferStats; stdout: string }> {
  const timeoutMs = options.timeoutMs ?? defaultTimeoutMs;
  const timeUp = AbortSignal.timeout(timeoutMs);
  const ended = await withSignals([options.signal, timeUp], client);
  if (ended.exitCode === 0) return { moved: { bytesTransferred: bytesMoved(ended.stdout) }, stdout: ended.stdout };
  const cancelled = options.signal?.aborted === true;
  if (!cancelled && !timeUp.aborted) throw failureOf(ended);
  const why = cancelled ? 'it was cancelled' : `it took more than ${timeoutMs} ms`;
  throw new ClusterError('transfer-failed', `the transfer of the release was interrupted: ${why}`, {
    seen: tail(ended.stderr) || why,
    wanted: 'the complete release',
    next: 'try again: the transfer resumes where it stopped',
  });
}

const remoteClient =
  ({ openPipe }: Channel, argvOf: (rshCommand: string[]) => string[], cwd: string): Client =>
  (signal) =>
    runRelayed(openPipe, argvOf, cwd, signal);

/** Implements both kinds of pull with the given client. */
const pulls = (clientOf: (request: PullRequest & { itemize?: boolean }) => Client): Pulls => ({
  async pull(request) {
    return (await run(clientOf(request), request)).moved;
  },
  async pullItemized(request) {
    const { moved, stdout } = await run(clientOf({ ...request, itemize: true }), request);
    return { ...moved, changed: changedNames(stdout) };
  },
});
type Pulls = Pick<Transfer, 'pull' | 'pullItemized'>;

/** Uses rsync and nice from PATH. Stateless. */
export const rsync: Transfer = {
  ...pulls((request) => remoteClient(request, (rshCommand) => pullArgv({ ...request, rshCommand }), request.into)),
  async push(request) {
    const client = remoteClient(request, (rshCommand) => pushArgv({ ...request, rshCommand }), request.dir);
    return (await run(client, request)).moved;
  },
  async copy(request) {
    return (await run((signal) => runRsync(copyArgv(request), request.into, signal), request)).moved;
  },
  async serve(request) {
    const ended = await serve(request);
    return { exitCode: ended.exitCode, stderr: ended.stderr, diskFailed: isDiskFailure(ended) };
  },
};

/** Like `rsync`, but pulls and the server, which parse a peer's data, run in a sandbox. */
export const sandboxedRsync = (sandboxes: RsyncSandboxes): Transfer => ({
  ...rsync,
  ...pulls((request) => (signal) => pullSandboxed(sandboxes, request, signal)),
  serve: serveSandboxed(sandboxes),
});

/**
 * Runs `rsync --server` in the directory until it exits. Leaves `input` open, and ends `output` when rsync is done. The
 * streams apply backpressure. A broken stream or an aborted signal terminates rsync.
 * Throws ClusterError 'usage' for invalid capabilities.
 */
export async function serve(options: ServeRequest): Promise<Ended> {
  const { direction, directory, capabilities, have, input, output, signal } = options;
  const child = startRsync(serverArgv({ direction, capabilities, have }), directory);
  const stderr = keepTail(child.stderr);
  let cancelKill: (() => void) | undefined;
  const stop = (): void => {
    cancelKill ??= endProcess(child);
  };
  const inputClosed = (): void => {
    if (!input.readableEnded) stop();
  };
  const outputClosed = (): void => {
    if (!output.writableFinished) stop();
  };
  // Errors of a closed pipe need no handling: the process that closed it is about to exit.
  child.stdin?.on('error', () => {});
  child.stdout?.on('error', () => {});
  input.on('error', stop).on('close', inputClosed);
  output.on('error', stop).on('close', outputClosed);
  signal?.addEventListener('abort', stop, { once: true });
  if (signal?.aborted || input.destroyed || output.destroyed) stop();
  try {
    if (child.stdin !== null) input.pipe(child.stdin);
    child.stdout?.pipe(output);
    const end = await waitForEnd(child);
    return { ...end, stdout: '', stderr: stderr() };
  } finally {
    cancelKill?.();
    if (child.stdin !== null) input.unpipe(child.stdin);
    input.off('error', stop).off('close', inputClosed);
    output.off('error', stop).off('close', outputClosed);
    signal?.removeEventListener('abort', stop);
  }
}
