/** The step 'send'. It can only read the state directory, and the receiver may be hostile. */
import { existsSync, lstatSync, statfsSync } from 'node:fs';
import type { Socket } from 'node:net';
import type { Writable } from 'node:stream';
import { fieldsOf } from '../../../base/strict-fields.ts';
import type { Pass } from '../../../ports/moves.ts';
import { readFrames, writeFrame, written } from '../../../services/one-off-protocol.ts';
import { postgresRoot, serverLock } from '../../../services/postgres.ts';
import type { Step } from '../../../services/snapshots/steps.ts';
import { createClient } from '../../postgres/load/client.ts';
import { runTool } from '../data/programs.ts';
import { encodeListing, type ListedFile, listFiles } from './listing.ts';
import { acceptPeer, invalidMessage, type ListingEnd, lostPeer, type Request } from './peer.ts';
import { parts, type Rsync, senderArgs, startRsync } from './rsync.ts';
import { explainUnreadable, requireState } from './walk.ts';

/** It never writes pages back, so a write through mmap may leave the ctime as it is. */
const tmpfsType = 0x01021994;

/** The last pass follows a shutdown, which writes all changed pages. A hot pass predicts it only if it meets them too. */
async function checkpoint(state: string, signal: AbortSignal): Promise<void> {
  if (existsSync(serverLock(state))) await createClient(state, signal).sql('CHECKPOINT');
}

/** Returns the time from which on every write changes a ctime. Throws ClusterError. */
async function syncState(state: string, pass: Pass, signal: AbortSignal): Promise<number> {
  // A server that is down or still starting has nothing to write.
  if (pass === 'hot') await checkpoint(state, signal).catch(() => {});
  const syncedAtMs = Date.now();
  await runTool(['sync', '--file-system', state], { signal });
  return statfsSync(state).type === tmpfsType ? 0 : syncedAtMs;
}

async function sendListing(socket: Socket, state: string, bootId: string, syncedAtMs: number): Promise<ListingEnd> {
  let totalBytes = 0;
  let lengthBytes = 0;
  function* settledFiles(): Generator<ListedFile> {
    for (const file of listFiles(state, syncedAtMs)) {
      totalBytes += file.dataBytes;
      lengthBytes += file.size;
      if (file.isSettled) yield file;
    }
  }
  for (const chunk of encodeListing(settledFiles())) if (!socket.destroyed) await writeFrame(socket, 'stdout', chunk);
  const { dev, ino } = lstatSync(state, { bigint: true });
  const hasPostgres = lstatSync(postgresRoot(state), { throwIfNoEntry: false })?.isDirectory() === true;
  // After a power cut, a file may have new data and its old ctime.
  return { origin: `${bootId} ${dev} ${ino}`, totalBytes: Math.round(totalBytes), lengthBytes, hasPostgres };
}

async function sendOutput(socket: Socket, { child, failure }: Rsync): Promise<object> {
  for await (const chunk of child.stdout ?? []) await writeFrame(socket, 'stdout', chunk);
  const error = await failure;
  if (error !== null) throw error;
  return {};
}

function parseRequest(data: Buffer): Request | null {
  const { part: asked, capabilities } = fieldsOf(data.toString()) ?? {};
  if (asked === 'listing') return { part: asked };
  const part = parts.find((one) => one === asked);
  const isValid = part !== undefined && typeof capabilities === 'string' && /^[A-Za-z]{0,32}$/.test(capabilities);
  return isValid ? { part, capabilities } : null;
}

export const send: Step<'send'> = async (
  { order: { pass, to, bootId, inode, logins }, dirs: { state } },
  { signal },
) => {
  requireState(state, inode);
  const syncedAtMs = await syncState(state, pass, signal);
  const socket = await acceptPeer(to, signal);
  let rsync: Rsync | undefined;
  let isAnswering = false;
  let failure: unknown;
  const answer = async (request: Request): Promise<void> => {
    isAnswering = true;
    rsync =
      request.part === 'listing'
        ? undefined
        : startRsync(senderArgs(request.part, request.capabilities), state, pass, 3);
    const end = rsync
      ? await sendOutput(socket, rsync)
      : { ...(await sendListing(socket, state, bootId, syncedAtMs)), logins };
    isAnswering = false;
    await writeFrame(socket, 'exit', JSON.stringify(end));
  };
  try {
    for await (const { kind, data } of readFrames(socket)) {
      if (kind === 'stdin' && rsync !== undefined) await written(rsync.child.stdin as Writable, data);
      if (kind === 'stdin') continue;
      if (kind === 'endOfInput' && !isAnswering) return {};
      const request = kind === 'command' && !isAnswering ? parseRequest(data) : null;
      if (request === null) throw invalidMessage(to);
      answer(request).catch((thrown: unknown) => {
        failure = explainUnreadable(thrown, state);
        socket.destroy();
      });
    }
    throw failure ?? lostPeer(to);
  } finally {
    rsync?.child.kill('SIGKILL');
    socket.destroy();
  }
};
