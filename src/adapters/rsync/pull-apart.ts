/**
 * The receiving client on an installed host: rsync reads what the peer sends, so it runs where there is nothing to take. What it
 * starts as its remote shell reaches one socket, and the channel with this node's keys is opened on this side of it.
 */
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, unlinkSync } from 'node:fs';
import { chmod } from 'node:fs/promises';
import { createServer, type Socket } from 'node:net';
import { dirname, join } from 'node:path';
import { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { quietly, tmpName } from '../../base/files.ts';
import { createTail } from '../../base/tail.ts';
import type { RunApart } from '../../ports/apart.ts';
import type { PullRequest } from '../../ports/transfer.ts';
import { parseRshArgv, pullArgv } from './argv.ts';
import type { Ended } from './outcome.ts';
import { endProcess, keepTail, keptBytes, startRsync } from './process.ts';

/** Limit for the arguments that rsync appends to its `-e` command. */
const lineBytesMax = 4096;
/** Time for the channel to report the peer's result, in ms. */
const lastWordMs = 5_000;

/** Reads the first line of a connection and leaves the rest unread. Returns null if there is none. */
async function firstLine(socket: Socket): Promise<string | null> {
  let text = Buffer.alloc(0);
  for await (const chunk of socket.iterator({ destroyOnReturn: false })) {
    text = Buffer.concat([text, chunk as Buffer]);
    const end = text.indexOf('\n');
    if (end < 0 && text.length <= lineBytesMax) continue;
    if (end < 0) return null;
    socket.unshift(text.subarray(end + 1));
    return text.subarray(0, end).toString('utf8');
  }
  return null;
}

/** Rebuilds the remote shell's arguments, so that even a compromised rsync can fetch only this release. */
function wordsFor(hash: string, line: string | null): string[] {
  const asked = parseRshArgv(JSON.parse(line ?? '[]') as string[]);
  if (asked.direction !== 'pull' || asked.hash !== hash) throw new Error('rsync requested an unexpected transfer');
  return ['release', 'rsync', '--server', '--sender', `-lprce.${asked.capabilities}`, '.', `${hash}/`];
}

interface Door {
  path: string;
  /** Closes the listener and returns the channel's stderr. */
  close(): Promise<string>;
}

/** Relays one connection to the peer, for one release. */
async function openDoor(dir: string, { rshCommand, hash }: PullRequest): Promise<Door> {
  const path = tmpName(join(dir, 'rsh'));
  let channel: ChildProcess | null = null;
  let said = (): string => '';
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    server.close();
    socket.on('error', () => socket.destroy());
    const connect = async (): Promise<void> => {
      const words = wordsFor(hash, await firstLine(socket));
      const child = startRsync([...rshCommand, ...words], dir);
      channel = child;
      said = keepTail(child.stderr);
      child.on('error', () => socket.destroy());
      child.stdin?.on('error', () => undefined);
      if (child.stdin !== null) socket.pipe(child.stdin);
      child.stdout?.pipe(socket);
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
      if (channel !== null && channel.exitCode === null && channel.signalCode === null) {
        await Promise.race([once(channel, 'close'), sleep(lastWordMs, undefined, { ref: false })]);
        endProcess(channel);
      }
      return said();
    },
  };
}

/** The sandboxes of rsync: one reads releases, the other writes a partial release. */
export interface Apart {
  send: RunApart;
  receive: RunApart;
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
export function intoOpened(receive: RunApart): RunApart {
  return async (argv, into, io) => {
    await chmod(into, 0o770);
    return receive(argv, into, io);
  };
}

/** Runs the client of a pull in the target directory. */
export async function pullApart(
  { receive, front }: Apart,
  request: PullRequest & { itemize?: boolean },
  signal: AbortSignal,
): Promise<Ended> {
  const door = await openDoor(dirname(request.into), request);
  const [stdout, stderr] = [createTail(keptBytes), createTail(keptBytes)];
  const argv = pullArgv({ ...request, rshCommand: [...front, door.path], forGroup: true });
  try {
    const ended = await intoOpened(receive)(argv, request.into, {
      stdin: Readable.from([]),
      onStdout: stdout.add,
      onStderr: stderr.add,
      signal,
    });
    const said = `${await door.close()}${stderr.text()}${ended.spawnError}`;
    return { exitCode: ended.exitCode, signal: ended.signal, stdout: stdout.text(), stderr: said };
  } finally {
    await door.close();
  }
}
