import { closeSync, rmSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { waitFor } from '../../../test/support/wait.ts';
import { createLogFollower, createLogReader, type LogSource, openLogPipe, pipeBytes } from './access-log.ts';
import type { ProxyPaths } from './files.ts';

/** The follower reads the pipe once, and then rests for good. */
function readerOf(bytes: number, readStart: LogSource['readStart'] = () => 'first') {
  const dir = tempDir('access-log');
  onTestFinished(() => removeDir(dir));
  const accessLog = join(dir, 'pipe');
  const writer = openLogPipe({ accessLog } as ProxyPaths);
  onTestFinished(() => closeSync(writer));
  writeSync(writer, '\n'.repeat(bytes));
  const clock = { sleep: () => new Promise<void>(() => {}) } as unknown as LogSource['clock'];
  return createLogReader({ accessLog, clock, pipeBytes: pipeBytes.own, readStart });
}

it.each([
  ['stays after a few lines', 2_000, true],
  ['changes if the pipe may have been full', 60_000, false],
])('the series of the access log %s', (_, bytes, stays) => {
  const reader = readerOf(bytes);
  const before = reader.logSeries();

  reader.followRequests(() => {}, new AbortController().signal);

  expect(reader.logSeries() === before).toBe(stays);
});

it('the series of the access log changes with each start of the proxy, and is null between them', () => {
  const starts = ['first', null, 'second'];
  const reader = readerOf(0, () => starts.shift() ?? null);

  const [first, between, second] = [reader.logSeries(), reader.logSeries(), reader.logSeries()];

  expect(between).toBeNull();
  expect(second).not.toBe(first);
});

const limit = { timeoutMs: 10_000 };

/** Follows a real pipe. Each pause of the follower lasts until `endPause`. */
function followPipe() {
  const dir = tempDir('access-log');
  const accessLog = join(dir, 'pipe');
  const openWriter = (): number => openLogPipe({ accessLog } as ProxyPaths);
  const pauses: (() => void)[] = [];
  const batches: number[] = [];
  const clock = { sleep: () => new Promise<void>((done) => pauses.push(done)) } as unknown as LogSource['clock'];
  const end = new AbortController();
  const writer = openWriter();
  createLogFollower(accessLog, clock, (bytes) => batches.push(bytes))(() => {}, end.signal);
  onTestFinished(() => {
    end.abort();
    removeDir(dir);
  });
  const endPause = (): Promise<void> => waitFor('a pause', () => pauses.shift(), limit).then((done) => done());
  return { accessLog, writer, openWriter, pauses, batches, endPause };
}

it('the follower of an empty pipe sets no timer, and reads the lines after a first one in one batch', async () => {
  const { writer, pauses, batches, endPause } = followPipe();
  expect(pauses).toEqual([]);

  writeSync(writer, 'a\n');
  await waitFor('a batch', () => batches.length === 1, limit);
  for (const line of ['b\n', 'c\n']) {
    writeSync(writer, line);
    await nextTurn();
    await nextTurn();
  }
  await endPause();

  await waitFor('the second batch', () => batches.length > 1, limit);
  expect(batches).toEqual([2, 4]);
  closeSync(writer);
});

it('the follower reads the last lines of a proxy, and then the new pipe of the next one', async () => {
  const { accessLog, writer, openWriter, batches, endPause } = followPipe();
  writeSync(writer, 'a\n');
  closeSync(writer);
  rmSync(accessLog);
  const next = openWriter();
  writeSync(next, 'next\n');

  await endPause();
  await endPause();

  await waitFor('the second batch', () => batches.length > 1, limit);
  expect(batches).toEqual([2, 5]);
  closeSync(next);
});
