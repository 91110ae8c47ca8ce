import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import type { LogQuery } from '../services/messages.ts';
import { isBefore, type JournalReader } from './journal.ts';
import { readServiceLog } from './logs.ts';
import { replicaUnit } from './service-paths.ts';

const [one, two] = ['1'.repeat(64), '2'.repeat(64)];
const line = (MESSAGE: unknown) => ({ MESSAGE, _UID: '7', _SYSTEMD_UNIT: 'claudecluster-service@shop.service' });
const mark = (release: string) => ({
  ...line('mark'),
  _UID: '0',
  CLAUDECLUSTER_SERVICE: 'shop',
  CLAUDECLUSTER_MARK: `${release} 7 v${release[0]}`,
});

/** Reads a journal that has one of `rows` per second. */
function read(rows: Record<string, unknown>[], query: Partial<LogQuery> = {}, events = '/nonexistent') {
  let reads = 0;
  const journal: JournalReader = ({ matches, from, reverse, count }) => {
    reads++;
    const all = rows.map((row, at) => ({
      cursor: `s=1;i=${at.toString(16)};b=1;m=1;t=1`,
      fields: { ...row, __REALTIME_TIMESTAMP: `${at}000000` },
    }));
    const groups = matches
      .join(' ')
      .split(' + ')
      .map((group) => group.split(' '));
    const isMatch = (fields: Record<string, unknown>): boolean =>
      groups.some((group) =>
        group.map((term) => term.replace(/=.*/, '')).every((key) => group.includes(`${key}=${fields[key]}`)),
      );
    if (reverse) all.reverse();
    const rest = all.slice(from === undefined ? 0 : all.findIndex(({ cursor }) => cursor === from));
    return { entries: rest.filter(({ fields }) => isMatch(fields)).slice(0, count), cut: false };
  };
  const page = readServiceLog(
    { journal, events, nowMs: rows.length * 1_000 },
    { service: 'shop', limit: 100, ...query },
  );
  const texts = page.lines.map(({ version, process, job, text }) =>
    [version, process, job && `job ${job}`, text].filter((word) => word !== undefined).join(' '),
  );
  return { ...page, reads, texts };
}

const rolledBack = [mark(one), line('a'), mark(two), ...[...'bcdef'].map(line), mark(one), line('g')];

it.each<[Partial<LogQuery>, string[]]>([
  [{ limit: 2 }, ['v2 f', 'v1 g']],
  [{ limit: 2, release: one }, ['v1 a', 'v1 g']],
  [{ limit: 2, release: two }, ['v2 e', 'v2 f']],
  [{ release: '3'.repeat(64) }, []],
  [{ sinceMs: 3_000 }, ['v2 f', 'v1 g']],
])('the log of a rolled-back service answers %j', (query, texts) => {
  expect(read(rolledBack, query).texts).toEqual(texts);
});

it('following a log from before its first line returns each line once', () => {
  const texts: string[] = [];
  for (let page = { ...read([]), more: true }; page.more; texts.push(...page.texts))
    page = read(rolledBack, { cursor: page.cursor, limit: 1 });
  expect(texts).toEqual(['v1 a', 'v2 b', 'v2 c', 'v2 d', 'v2 e', 'v2 f', 'v1 g']);
  expect(read([...rolledBack, line('h')], { cursor: read(rolledBack).cursor }).texts).toEqual(['v1 h']);
});

it('only root marks a release, and only the service writes its lines', () => {
  const bare = { SYSLOG_IDENTIFIER: 'ccs-shop', _UID: '7', MESSAGE: 'exited at once' };
  const rows = [
    mark(one),
    { ...mark(two), _UID: '7' },
    bare,
    { ...bare, _UID: '8' },
    { ...bare, _SYSTEMD_UNIT: 'other.service' },
  ];
  expect(read(rows).texts).toEqual(['v1 exited at once']);
});

it('a coloured line keeps its text and its release after the journal deleted its mark', () => {
  const rows = [line([...Buffer.from('\x1b[1mé')]), { ...mark(two), CLAUDECLUSTER_PREVIOUS: `${one} 7 v1` }];
  expect(read(rows).texts).toEqual(['v1 \x1b[1mé']);
});

it('a page of long lines has at most a megabyte', () => {
  expect(read(Array(50).fill(line('x'.repeat(48_000)))).lines).toHaveLength(20);
});

it('the latest lines that exceed a page continue in an earlier one', () => {
  const lines = Array.from({ length: 30 }, (_, n) => line(`${n}`.padEnd(48_000)));
  const rows = [mark(one), ...lines.slice(0, 15), mark(two), ...lines.slice(15)];
  const newest = read(rows);
  const oldest = read(rows, { cursor: newest.earlier ?? '' });
  expect([...oldest.lines, ...newest.lines].map(({ text }) => Number(text))).toEqual([...lines.keys()]);
  expect(oldest.earlier).toBeUndefined();
});

it("the lines of both slots are those of web, each with its slot's release", () => {
  const check = { ...lineOf('web.2', 'c'), _SYSTEMD_UNIT: 'claudecluster-check-web.2@shop.service' };
  const slots = [markOf('web.1', one), markOf('web.2', two), lineOf('web.2', 'a'), lineOf('web.1', 'b'), check];
  expect(read(slots, { process: 'web' }).texts).toEqual(['v2 a', 'v1 b', 'v2 c']);
  expect(read(slots, { process: 'web.1' }).texts).toEqual(['v1 b']);
});

it('an invalid log cursor is refused', () => {
  expect(() => read([], { cursor: '--system' })).toThrow('invalid log cursor');
});

it('journal entries keep their order when the clock is set back', () => {
  expect(isBefore('s=1;i=9;b=1;m=1;t=9', 's=2;i=1;b=1;m=2;t=1')).toBe(true);
});

const runUnit = (service: string) => `claudecluster-run-0123456789abcdef@${service}.service`;
const markOf = (source: string, release: string) => ({ ...mark(release), CLAUDECLUSTER_SOURCE: source });
/** A line without a unit, as from a process that exited at once. */
const lineOf = (source: string, MESSAGE: string) => ({ MESSAGE, _UID: '7', SYSLOG_IDENTIFIER: `ccs-shop/${source}` });

/** A replica and a run finish their work in the old release after `web` has switched. */
const deployed = [
  ...[mark(one), markOf('worker.1', one), markOf('worker.2', one), markOf('cleanup', one)],
  ...[line('a'), lineOf('worker.1', 'b'), mark(two), markOf('worker.2', two), line('c'), lineOf('worker.1', 'd')],
  ...[lineOf('worker.2', 'e'), lineOf('cleanup', 'f'), markOf('run', two), lineOf('run', 'g')],
];

it.each<[Partial<LogQuery>, string[]]>([
  [{}, ['v1 a', 'v1 worker.1 b', 'v2 c', 'v1 worker.1 d', 'v2 worker.2 e', 'v1 job cleanup f', 'v2 job run g']],
  [{ process: 'web' }, ['v1 a', 'v2 c']],
  [{ process: 'worker' }, ['v1 worker.1 b', 'v1 worker.1 d', 'v2 worker.2 e']],
  [{ process: 'worker.1', release: one }, ['v1 worker.1 b', 'v1 worker.1 d']],
  [{ process: 'work' }, []],
  [{ process: 'cleanup' }, []],
  [{ job: 'cleanup' }, ['v1 job cleanup f']],
  [{ job: 'run' }, ['v2 job run g']],
  [{ release: one }, ['v1 a', 'v1 worker.1 b', 'v1 worker.1 d', 'v1 job cleanup f']],
  [{ release: two }, ['v2 c', 'v2 worker.2 e', 'v2 job run g']],
])('the log of a service with workers and jobs answers %j, backwards and forwards', (query, texts) => {
  expect(read(deployed, query).texts).toEqual(texts);
  expect(read(deployed, { ...query, limit: 2 }).texts).toEqual(texts.slice(-2));
  const followed: string[] = [];
  for (let page = { ...read([]), more: true }; page.more; followed.push(...page.texts))
    page = read(deployed, { ...query, cursor: page.cursor, limit: 1 });
  expect(followed).toEqual(texts);
});

it("another service cannot write a replica's lines or marks, even with the user id that this one had", () => {
  const own = lineOf('worker.1', 'own');
  const rows = [
    markOf('worker.1', one),
    { ...markOf('worker.1', two), _UID: '8' },
    { ...own, _SYSTEMD_UNIT: replicaUnit('shop', 'worker.1') },
    { ...own, _UID: '8' },
    { ...own, _SYSTEMD_UNIT: replicaUnit('shop-staging', 'worker.1') },
    { ...own, _SYSTEMD_UNIT: runUnit('shop-staging') },
    { ...own, _SYSTEMD_UNIT: 'other.service' },
  ];
  expect(read(rows).texts).toEqual(['v1 worker.1 own']);
});

it('the log has what a replica sends to syslog, and the runs of a service whose user no mark names', () => {
  const withoutUser = (source: string) => ({ ...markOf(source, one), CLAUDECLUSTER_MARK: `${one} - v1` });
  const rows = [
    ...['worker.1', 'run'].map(withoutUser),
    { MESSAGE: 'a', _UID: '7', SYSLOG_IDENTIFIER: 'celery', _SYSTEMD_UNIT: replicaUnit('shop', 'worker.1') },
    { ...lineOf('run', 'b'), _SYSTEMD_UNIT: runUnit('shop') },
    lineOf('run', 'of any user'),
  ];
  expect(read(rows).texts).toEqual(['v1 worker.1 a', 'v1 job run b']);
});

it("a replica's lines keep their release after the journal deleted its mark", () => {
  const events = mkdtempSync(join(tmpdir(), 'service-events-'));
  onTestFinished(() => rmSync(events, { recursive: true }));
  writeFileSync(join(events, 'marked.worker.1'), `${one} 7 v1\n`);
  expect(read([lineOf('worker.1', 'a')], {}, events).texts).toEqual(['v1 worker.1 a']);
});

it.each<Partial<LogQuery>>([{ job: 'cleanup' }, { release: one }])(
  'the query %j does not page through the newer lines of a busy web process',
  (query) => {
    const rows = [mark(one), markOf('cleanup', one), lineOf('cleanup', 'a'), mark(two), ...Array(200).fill(line('b'))];
    const { texts, reads } = read(rows, { ...query, limit: 1 });
    expect(texts).toEqual(['v1 job cleanup a']);
    expect(reads).toBeLessThanOrEqual(3);
  },
);

const ofDatabase = (unit: string, MESSAGE: string) => ({ MESSAGE, _SYSTEMD_UNIT: `claudecluster-${unit}.service` });
const withDatabases = [
  ...[mark(one), markOf('postgres', one), markOf('redis.1', one), line('a'), lineOf('postgres', 'b')],
  ...[ofDatabase('postgres@shop', 'c'), ofDatabase('postgres@shop-staging', 'd'), ofDatabase('redis@shop', 'e')],
  ...[lineOf('redis.1', 'f'), mark(two), ofDatabase('postgres@shop', 'g')],
];

it.each<[Partial<LogQuery>, string[]]>([
  [{}, ['v1 a', 'v1 job postgres b', 'v1 redis.1 f']],
  [{ process: 'postgres' }, [' postgres c', ' postgres g']],
  [{ process: 'redis' }, [' redis e', 'v1 redis.1 f']],
  [{ job: 'postgres' }, ['v1 job postgres b']],
])('the log of a service with databases, and a job and a process of their names, answers %j', (query, texts) => {
  expect(read(withDatabases, query).texts).toEqual(texts);
  expect(read(withDatabases, { ...query, cursor: read([]).cursor }).texts).toEqual(texts);
});
