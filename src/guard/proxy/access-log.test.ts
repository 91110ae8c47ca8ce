import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { createLogReader, type LogSource, pipeBytes } from './access-log.ts';

/** A file stands in for the pipe. The follower reads it once, and then rests for good. */
function readerOf(bytes: number, readStart: LogSource['readStart'] = () => 'first') {
  const dir = tempDir('access-log');
  onTestFinished(() => removeDir(dir));
  const accessLog = join(dir, 'pipe');
  writeFileSync(accessLog, '\n'.repeat(bytes));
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
