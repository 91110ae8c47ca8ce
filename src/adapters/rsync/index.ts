/**
 * The Transfer port on rsync. argv.ts: what it is started with; process.ts: its process; serve.ts: the serving end;
 * outcome.ts: what it tells when it ends; rsh.ts: the front that it starts as its remote shell; serve-apart.ts and pull-apart.ts:
 * both ends on an installed host, where rsync runs without rights.
 */
import { withSignals } from '../../base/signals.ts';
import { ClusterError } from '../../errors.ts';
import type { Moved, PullRequest, Transfer, TransferLimits } from '../../ports/transfer.ts';
import { copyArgv, pullArgv, pushArgv } from './argv.ts';
import { bytesMoved, changedNames, type Ended, failureOf, isDiskFailure, tail } from './outcome.ts';
import { runRsync } from './process.ts';
import { type Apart, pullApart } from './pull-apart.ts';
import { serve } from './serve.ts';
import { serveApart } from './serve-apart.ts';

const defaultTimeoutMs = 600_000;

type Client = (signal: AbortSignal) => Promise<Ended>;

/** Runs a client. Throws ClusterError with the cause: the other end, the disk, a timeout or a cancellation. */
async function run(client: Client, options: TransferLimits): Promise<{ moved: Moved; stdout: string }> {
  const timeoutMs = options.timeoutMs ?? defaultTimeoutMs;
  const timeUp = AbortSignal.timeout(timeoutMs);
  const startedNs = process.hrtime.bigint();
  const ended = await withSignals([options.signal, timeUp], client);
  if (ended.exitCode === 0) {
    const durationMs = Number((process.hrtime.bigint() - startedNs) / 1_000_000n);
    return { moved: { bytesTransferred: bytesMoved(ended.stdout), durationMs }, stdout: ended.stdout };
  }
  const calledOff = options.signal?.aborted === true;
  if (!calledOff && !timeUp.aborted) throw failureOf(ended);
  const why = calledOff ? 'it was cancelled' : `it took more than ${timeoutMs} ms`;
  throw new ClusterError('transfer-failed', `the transfer of the release was interrupted: ${why}`, {
    seen: tail(ended.stderr) || why,
    wanted: 'the complete release',
    next: 'try again: the transfer resumes where it stopped',
  });
}

const here =
  (argv: string[], cwd: string): Client =>
  (signal) =>
    runRsync(argv, cwd, signal);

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
  ...pulls((request) => here(pullArgv(request), request.into)),
  async push(request) {
    return (await run(here(pushArgv(request), request.dir), request)).moved;
  },
  async copy(request) {
    return (await run(here(copyArgv(request), request.into), request)).moved;
  },
  async serve(request) {
    const ended = await serve(request);
    return { exitCode: ended.exitCode, stderr: ended.stderr, diskFailed: isDiskFailure(ended) };
  },
};

/** Like `rsync`, but pulls and the server, which parse a peer's data, run in a sandbox. */
export const rsyncApart = (apart: Apart): Transfer => ({
  ...rsync,
  ...pulls((request) => (signal) => pullApart(apart, request, signal)),
  serve: serveApart(apart),
});
