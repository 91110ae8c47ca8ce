import { closeSync, fstatSync, openSync } from 'node:fs';
import { expect, it } from 'vitest';
import { createLog, isJournal, withPriorities } from './log.ts';

it('each log line has one nodeId, and names another node in the field about', () => {
  const lines: string[] = [];
  const log = createLog({ nodeId: 'n1', logLevel: 'info' }, { write: (line) => void lines.push(line) });
  log.info({ nodeId: 'n1', epoch: 3 }, 'own');
  log.info({ nodeId: 'n2' }, 'other');
  log.child({ updateId: 'u-1' }).info({ nodeId: 'n3' }, 'of an update');
  expect(lines.map((line) => line.match(/"nodeId"/g)?.length)).toEqual([1, 1, 1]);
  expect(lines.map((line) => JSON.parse(line))).toMatchObject([
    { nodeId: 'n1', epoch: 3, msg: 'own' },
    { nodeId: 'n1', about: 'n2' },
    { nodeId: 'n1', about: 'n3', updateId: 'u-1' },
  ]);
});

it('log levels map to syslog priorities in the systemd journal', () => {
  const lines: string[] = [];
  const log = createLog(
    { nodeId: 'n1', logLevel: 'debug' },
    withPriorities({ write: (line) => void lines.push(line) }),
  );
  for (const level of ['fatal', 'error', 'warn', 'info', 'debug'] as const) log[level]({}, 'said');
  expect(lines.map((line) => line.slice(0, 4))).toEqual(['<2>{', '<3>{', '<4>{', '<6>{', '<7>{']);
});

it('only the stream in JOURNAL_STREAM counts as the systemd journal', () => {
  const fd = openSync('/dev/null', 'w');
  const { dev, ino } = fstatSync(fd);
  expect(isJournal(fd, { JOURNAL_STREAM: `${dev}:${ino}` })).toBe(true);
  expect(isJournal(fd, { JOURNAL_STREAM: `${dev}:${ino + 1}` })).toBe(false);
  expect(isJournal(fd, {})).toBe(false);
  closeSync(fd);
});
