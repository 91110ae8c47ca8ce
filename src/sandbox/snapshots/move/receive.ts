/** The step 'receive'. It can write only to the partial copy and its records, and the sender may be hostile. */
import { closeSync, lstatSync, openSync, rmSync, writeFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import type { Readable, Writable } from 'node:stream';
import { errorIn } from '../../../base/process-output.ts';
import { firstLine } from '../../../base/rsync-shell.ts';
import { type Fields, fieldsOf, isCount, isText } from '../../../base/strict-fields.ts';
import type { Pass } from '../../../ports/moves.ts';
import { readFrames, writeFrame, written } from '../../../services/one-off-protocol.ts';
import type { Step } from '../../../services/snapshots/steps.ts';
import { runTool } from '../data/programs.ts';
import { distrustChanged, forceUntrusted, newListing, trustNewListing } from './force.ts';
import { acceptPeer, invalidMessage, type ListingEnd, lostPeer, type Request } from './peer.ts';
import { directoryOf, type Part, receiverArgs, startRsync } from './rsync.ts';

interface Sender {
  name: string;
  socket: Socket;
  frames: ReturnType<typeof readFrames>;
}

interface Copying {
  copy: string;
  pass: Pass;
  hasPostgres: boolean;
  /** Gets the size of the files that this part has handled so far. */
  onBytes(bytes: number): void;
}

const progressMs = 250;

/** Returns the fields that end the answer. Throws ClusterError. */
async function readAnswer({ name, frames }: Sender, take: (data: Buffer) => unknown): Promise<Fields> {
  for (;;) {
    const { done, value } = await frames.next();
    if (done) throw lostPeer(name);
    if (value.kind === 'exit') return fieldsOf(value.data.toString()) ?? {};
    if (value.kind === 'failed') throw errorIn(value.data.toString()) ?? lostPeer(name);
    if (value.kind !== 'stdout') throw invalidMessage(name);
    await take(value.data);
  }
}

const ask = ({ socket }: Sender, request: Request): Promise<void> =>
  writeFrame(socket, 'command', JSON.stringify(request));

async function fetchListing(sender: Sender, file: string): Promise<ListingEnd> {
  const fd = openSync(file, 'w', 0o600);
  await ask(sender, { part: 'listing' });
  const answer = readAnswer(sender, (data) => writeFileSync(fd, data));
  const { origin, totalBytes, lengthBytes, hasPostgres, logins } = await answer.finally(() => closeSync(fd));
  if (!isText(origin, 200) || !isCount(totalBytes) || !isCount(lengthBytes)) throw invalidMessage(sender.name);
  return { origin, totalBytes, lengthBytes, hasPostgres: hasPostgres === true, logins };
}

/** Returns the bytes that the copy did not have. Throws ClusterError. */
async function copyPart(sender: Sender, part: Part, { copy, pass, hasPostgres, onBytes }: Copying): Promise<number> {
  const { child, failure } = startRsync(receiverArgs(part, hasPostgres), copy, pass, 5);
  const [fromRsync, toRsync] = child.stdio.slice(3) as [Readable, Writable];
  let output = '';
  child.stdout?.setEncoding('latin1').on('data', (text: string) => {
    output = (output + text).slice(-2_000);
    const bytes = [...output.matchAll(/\r *(\d+) +\d+%/g)].at(-1)?.[1];
    if (bytes !== undefined) onBytes(Number(bytes));
  });
  // Its shell waits for the end of this pipe.
  child.once('exit', () => toRsync.destroy());
  const relay = async (): Promise<void> => {
    const capabilities = / -\w+e\.(\w*) /.exec((await firstLine(fromRsync)) ?? '')?.[1];
    if (capabilities === undefined) throw (await failure) ?? invalidMessage('rsync');
    await ask(sender, { part, capabilities });
    const passInput = async (): Promise<void> => {
      for await (const chunk of fromRsync) await writeFrame(sender.socket, 'stdin', chunk);
    };
    const answered = readAnswer(sender, (data) => written(toRsync, data)).then(() => toRsync.end());
    await Promise.all([answered, passInput().catch(() => {})]);
  };
  try {
    await Promise.all([relay(), failure.then((error) => error && Promise.reject(error))]);
    return Number(/^Literal data: (\d+)/m.exec(output)?.[1] ?? 0);
  } finally {
    child.kill('SIGKILL');
    toRsync.destroy();
    fromRsync.destroy();
  }
}

export const receive: Step<'receive'> = async ({ order: { pass, from }, dirs: { copy, records } }, watch) => {
  const { signal, onProgress } = watch;
  const socket = await acceptPeer(from, signal);
  const sender = { name: from, socket, frames: readFrames(socket) };
  try {
    const { origin, totalBytes, lengthBytes, hasPostgres, logins } = await fetchListing(sender, newListing(records));
    onProgress({ step: 'comparing' });
    distrustChanged(records, `${from} ${origin}`);
    let doneBytes = forceUntrusted(copy, records);
    // rsync would follow a link that an earlier pass has put there.
    const database = join(copy, directoryOf.postgres);
    if (hasPostgres && lstatSync(database, { throwIfNoEntry: false })?.isDirectory() === false) rmSync(database);

    let copiedBytes = 0;
    let reportedAtMs = Number.NEGATIVE_INFINITY;
    for (const part of hasPostgres ? (['postgres', 'files'] as const) : (['files'] as const)) {
      const beforeBytes = doneBytes;
      const onBytes = (bytes: number): void => {
        doneBytes = Math.min(lengthBytes, beforeBytes + bytes);
        if (performance.now() - reportedAtMs < progressMs) return;
        reportedAtMs = performance.now();
        onProgress({
          step: 'copying',
          bytes: Math.round(totalBytes * (doneBytes / Math.max(1, lengthBytes))),
          totalBytes,
        });
      };
      copiedBytes += await copyPart(sender, part, { copy, pass, hasPostgres, onBytes });
    }
    await writeFrame(socket, 'endOfInput');

    onProgress({ step: 'writing to the disk', bytes: totalBytes, totalBytes });
    await runTool(['sync', '--file-system', copy], { signal });
    trustNewListing(records);
    // rsync sends a hole as zeros.
    return { copiedBytes: Math.min(copiedBytes, totalBytes), totalBytes, logins };
  } finally {
    socket.destroy();
  }
};
