/**
 * Runs rsync in a sandbox on an installed host, because it parses data from a peer. The remote shell of a sandboxed
 * client reaches only one socket. The channel that uses this node's keys is opened outside the sandbox.
 */
import { once } from 'node:events';
import { chmodSync, unlinkSync } from 'node:fs';
import { chmod } from 'node:fs/promises';
import { createServer } from 'node:net';
import { dirname, join } from 'node:path';
import { Readable, type Writable } from 'node:stream';
import { quietly, tmpName } from '../../base/files.ts';
import { createTail } from '../../base/process-output.ts';
import { firstLine } from '../../base/rsync-shell.ts';
import { withSignals } from '../../base/signals.ts';
import type { RunSandboxed } from '../../ports/sandbox.ts';
import type { PullRequest, ServeRequest, Transfer } from '../../ports/transfer.ts';
import { parseRshArgv, pullArgv, serverArgv } from './argv.ts';
import { type Ended, isDiskFailure } from './outcome.ts';
import { keptBytes } from './process.ts';
import { type Relay, startRelay } from './relay.ts';

/** Rebuilds the remote shell's arguments, so that even a compromised rsync can fetch only this release. */
function rshArgsFor(hash: string, line: string | null): string[] {
  const asked = parseRshArgv(JSON.parse(line ?? '[]') as string[]);
  if (asked.direction !== 'pull' || asked.hash !== hash) throw new Error('rsync requested an unexpected transfer');
  return ['release', 'rsync', '--server', '--sender', `-lprce.${asked.capabilities}`, '.', `${hash}/`];
}

interface RelayListener {
  path: string;
  /** Closes the listener and returns the channel's stderr. */
  close(): Promise<string>;
}

/** Relays one connection to the peer, for one release. */
async function openRelay(dir: string, { openPipe, hash }: PullRequest): Promise<RelayListener> {
  const path = tmpName(join(dir, 'rsh'));
  let relay: Relay | null = null;
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    server.close();
    socket.on('error', () => socket.destroy());
    const connect = async (): Promise<void> => {
      const words = rshArgsFor(hash, await firstLine(socket));
      relay = startRelay(openPipe, words, socket, socket);
    };
    connect().catch(() => socket.destroy());
  });
  server.listen(path);
  await once(server, 'listening');
  // rsync connects as another user of this group.
  chmodSync(path, 0o660);
  return {
    path,
    async close() {
      server.close();
      quietly(() => unlinkSync(path));
      return (await relay?.close())?.stderr ?? '';
    },
  };
}

/** The sandboxes of rsync: one reads releases, the other writes a partial release. */
export interface RsyncSandboxes {
  send: RunSandboxed;
  receive: RunSandboxed;
  /**
   * A program inside `receive` that connects its stdin and stdout to a socket. The socket's path and rsync's arguments
   * are appended.
   */
  front: string[];
}

/**
 * The daemon owns the target tree, and rsync runs as another user of its group. The tree stays group-writable, because
 * the cleanup also runs as that user (claudecluster-receive@.service).
 */
function withGroupAccess(receive: RunSandboxed): RunSandboxed {
  return async (argv, into, io) => {
    await chmod(into, 0o770);
    return receive(argv, into, io);
  };
}

/** Runs the client of a pull in the target directory. */
export async function pullSandboxed(
  { receive, front }: RsyncSandboxes,
  request: PullRequest & { itemize?: boolean },
  signal: AbortSignal,
): Promise<Ended> {
  const relay = await openRelay(dirname(request.into), request);
  const [stdout, stderr] = [createTail(keptBytes), createTail(keptBytes)];
  const argv = pullArgv({ ...request, rshCommand: [...front, relay.path], forGroup: true });
  try {
    const ended = await withGroupAccess(receive)(argv, request.into, {
      stdin: Readable.from([]),
      onStdout: stdout.add,
      onStderr: stderr.add,
      signal,
    });
    const errorOutput = `${await relay.close()}${stderr.text()}${ended.spawnError}`;
    return { exitCode: ended.exitCode, signal: ended.signal, stdout: stdout.text(), stderr: errorOutput };
  } finally {
    await relay.close();
  }
}

const writeTo =
  (output: Writable) =>
  (chunk: Uint8Array): Promise<void> =>
    new Promise((resolve, reject) => {
      output.write(chunk, (error) => (error ? reject(error) : resolve()));
    });

/** Implements `Transfer.serve`: a pull runs in the `send` sandbox, a push in the `receive` sandbox. */
export function serveSandboxed({ send, receive }: Pick<RsyncSandboxes, 'send' | 'receive'>): Transfer['serve'] {
  return async ({ direction, directory, capabilities, have, input, output, signal }: ServeRequest) => {
    const argv = serverArgv({ direction, capabilities, have, forGroup: true });
    const stderr = createTail(keptBytes);
    const closed = new AbortController();
    const outputClosed = (): void => {
      if (!output.writableFinished) closed.abort();
    };
    output.on('close', outputClosed);
    if (output.destroyed) closed.abort();
    try {
      const ended = await withSignals([signal, closed.signal], (ends) =>
        (direction === 'pull' ? send : withGroupAccess(receive))(argv, directory, {
          stdin: input,
          onStdout: writeTo(output),
          onStderr: stderr.add,
          signal: ends,
        }),
      );
      const errorOutput = ended.spawnError || stderr.text();
      return {
        exitCode: ended.exitCode,
        stderr: errorOutput,
        diskFailed: isDiskFailure({ ...ended, stdout: '', stderr: errorOutput }),
      };
    } finally {
      output.off('close', outputClosed);
      if (output.writable) output.end();
    }
  };
}
