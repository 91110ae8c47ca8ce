import { appendFileSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import type { LogQuery } from '../../services/messages.ts';
import { createLogWriter, readLog } from './log-files.ts';

it("a cursor follows a service's log across half a line, a new writer and rotations", async () => {
  const dir = mkdtempSync(join(tmpdir(), 'service-log-'));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const line = (n: number) => ({ at: '2026-01-01T00:00:00Z', release: `r${n % 2}`, version: '1', text: `é${n}` });
  const read = (query: Partial<LogQuery>) =>
    readLog(dir, { service: 'shop', limit: 3, ...query }, '2026-01-01T00:01:00Z');
  createLogWriter(dir)([line(0)]);
  appendFileSync(join(dir, '1.jsonl'), '{"at');
  const { cursor } = await read({});
  const write = createLogWriter(dir, 120);
  for (let n = 1; n <= 5; n++) write([line(n)]);
  const page = await read({ cursor });
  expect(page).toMatchObject({ lines: [1, 2, 3].map(line), more: true });
  expect(await read({ cursor: page.cursor })).toMatchObject({ lines: [4, 5].map(line), more: false });
  expect((await read({ release: 'r0', limit: 2 })).lines).toEqual([2, 4].map(line));
  expect((await read({ sinceMs: 1000 })).lines).toEqual([]);
  await expect(read({ cursor: 'x' })).rejects.toMatchObject({ code: 'usage' });
  for (let n = 0; n < 40; n++) write([line(n)]);
  expect(readdirSync(dir)).toHaveLength(10);
});

it('the latest lines that exceed a page continue in an earlier one, across files', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'service-log-'));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const at = '2026-01-01T00:00:00Z';
  const numbers = [...Array(100).keys()];
  const write = createLogWriter(dir, 300_000);
  for (const n of numbers) write([{ at, release: 'r', version: '1', text: `${n}`.padEnd(16_000) }]);
  const newest = await readLog(dir, { service: 'shop', limit: 200 }, at);
  const oldest = await readLog(dir, { service: 'shop', limit: 200, cursor: newest.earlier ?? '' }, at);
  expect([...oldest.lines, ...newest.lines].map(({ text }) => Number(text))).toEqual(numbers);
  expect(oldest.earlier).toBeUndefined();
});

it.each<[Partial<LogQuery>, string]>([
  [{}, 'abcd'],
  [{ process: 'web' }, 'a'],
  [{ process: 'worker' }, 'bc'],
  [{ process: 'worker.2', limit: 1 }, 'c'],
  [{ job: 'cleanup', cursor: '0:0' }, 'd'],
])('the log files of a service with workers and jobs answer %j', async (query, texts) => {
  const dir = mkdtempSync(join(tmpdir(), 'service-log-'));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const at = '2026-01-01T00:00:00Z';
  const lines = [
    { text: 'a' },
    { text: 'b', process: 'worker.1' },
    { text: 'c', process: 'worker.2' },
    { text: 'd', job: 'cleanup' },
  ].map((line) => ({ at, release: 'r', version: '1', ...line }));
  createLogWriter(dir)(lines);
  const page = await readLog(dir, { service: 'shop', limit: 10, ...query }, at);
  expect(page.lines).toEqual(lines.filter(({ text }) => texts.includes(text)));
});
