import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readdirSync, renameSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { PassThrough } from 'node:stream';
import { expect, it, onTestFinished } from 'vitest';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { waitFor } from '../../../test/support/wait.ts';
import type { Progress } from '../../ports/transfer.ts';
import { assembleRelease } from '../../release/assemble.ts';
import { incomingPath } from '../../release/incoming.ts';
import { releasePath } from '../../release/store.ts';
import { removeTree } from '../../release/tree.ts';
import { serveSandbox } from '../../sandbox/task/server.ts';
import { createServiceBase } from '../../services/base-directory.ts';
import { writeServiceTree } from '../../services/testing/service-tree.ts';
import { sandboxOf } from '../../systemd/host-paths.ts';
import { createListSandboxes, runTaskOrListJob } from './sandboxed-lists.ts';

async function setUp() {
  const run = mkdtempSync(join(tmpdir(), 'lists-'));
  onTestFinished(() => removeTree(run));
  const receivers: Socket[] = [];
  for (const path of [sandboxOf(run, 'send'), sandboxOf(run, 'receive')]) {
    mkdirSync(dirname(path), { recursive: true });
    const server = createServer((socket) => void serveSandbox(socket, runTaskOrListJob));
    if (path === sandboxOf(run, 'receive')) server.on('connection', (socket) => receivers.push(socket));
    onTestFinished(() => void server.close());
    await once(server.listen(path), 'listening');
  }
  const [from, to] = [join(run, 'from'), join(run, 'to')];
  for (const base of [from, to]) createServiceBase(base, undefined, 'shop');
  const { buildHash: hash } = writeServiceTree(join(run, 'tree'), {}, { big: randomBytes(4 << 20).toString('hex') });
  renameSync(join(run, 'tree'), releasePath(from, hash));
  mkdirSync(incomingPath(to, hash));
  const receive = { does: 'receive', inbox: to, store: to, hash, bytesMax: 2 ** 30, reserveBytes: 0 } as const;
  const clock = steppedClock();
  const { run: runJob, startAhead } = createListSandboxes({ run }, clock);
  return { clock, receivers, startAhead, runJob, from, to, hash, receive, signal: new AbortController().signal };
}

it('a sandboxed receiver reports its progress, and finishes after the sender has closed the channel', async () => {
  const { runJob, from, to, hash, receive, signal } = await setUp();
  const [down, up, late] = [new PassThrough(), new PassThrough(), new PassThrough({ highWaterMark: 2 ** 30 })];
  down.pipe(late);
  up.once('data', () => late.cork());
  const seen: Progress[] = [];
  const received = runJob(receive, { input: late, output: up, signal, onProgress: (one) => seen.push(one) });
  await runJob({ does: 'send', store: from, hash }, { input: up.pipe(new PassThrough()), output: down, signal });
  await once(up.destroy(), 'close');
  late.uncork();
  await received;
  expect(seen.at(-1)).toMatchObject({ files: 2, filesTotal: 2 });
  await assembleRelease({ base: to, inbox: to, hash, bytesMax: 2 ** 30, reserveBytes: 0, share: true });
});

it.each([
  ['wait', 2],
  ['have waited too long', 3],
  ['have died', 3],
])('a release arrives if the receivers that were started ahead %s', async (state, started) => {
  const { clock, receivers, startAhead, runJob, from, to, hash, receive, signal } = await setUp();
  const [down, up] = [new PassThrough(), new PassThrough()];
  for (const count of [1, 1, 50]) startAhead('receive', count);
  await waitFor('two receivers', () => receivers.length >= 2, { timeoutMs: 5_000 });
  if (state === 'have waited too long') await clock.pass(10_000);
  if (state === 'have died') for (const socket of receivers) socket.end();
  if (state !== 'wait') await waitFor('their end', () => receivers.every(({ closed }) => closed), { timeoutMs: 5_000 });
  await Promise.all([
    runJob(receive, { input: down, output: up, signal }),
    runJob({ does: 'send', store: from, hash }, { input: up, output: down, signal }),
  ]);
  await assembleRelease({ base: to, inbox: to, hash, bytesMax: 2 ** 30, reserveBytes: 0, share: true });
  expect(readdirSync(releasePath(to, hash))).toContain('big');
  expect(receivers).toHaveLength(started);
});

it('the error of a sandboxed job keeps its code', async () => {
  const { runJob, to, hash, signal } = await setUp();
  const io = { input: new PassThrough(), output: new PassThrough(), signal };
  await expect(runJob({ does: 'send', store: to, hash }, io)).rejects.toMatchObject({ code: 'not-found' });
});

it('a sandboxed receiver stops when its channel breaks', async () => {
  const { runJob, receive, signal } = await setUp();
  const input = new PassThrough();
  const received = runJob(receive, { input, output: new PassThrough(), signal });
  input.on('error', () => {}).destroy(new Error('cut'));
  await expect(received).rejects.toMatchObject({ code: 'transfer-failed' });
});
