/** Tests the audit log on a real disk: it survives rotation and power failures, and reveals tampering. */
import { appendFileSync, readdirSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { systemClock } from '../../adapters/system-clock.ts';
import { type Audit, type AuditDeps, createAudit, maxRefusalKinds } from './audit.ts';
import { checkAudit } from './check.ts';
import { appendDurably, auditFiles } from './files.ts';
import { type AuditEvent, type AuditHead, parseLine } from './line.ts';

let base: string;
let dir: string;
beforeEach(() => {
  base = tempDir('audit');
  dir = join(base, 'audit');
});
afterEach(() => removeDir(base));

const event = (what: string): AuditEvent => ({
  ...{ who: 'operator/ann', fingerprint: 'ab'.repeat(32), peer: '10.0.0.9:5000', method: 'SetQuarantine' },
  ...{ what, outcome: 'done' },
});

function open(more: Partial<AuditDeps> = {}): Audit {
  const logger = { warn: () => undefined };
  return createAudit({
    ...{ dir, lock: join(base, 'lock'), fileBytes: 2_000_000, files: 32, clock: systemClock, logger },
    ...more,
  });
}

async function write(audit: Audit, count: number): Promise<AuditHead[]> {
  const heads: AuditHead[] = [];
  for (let number = 1; number <= count; number += 1) {
    await audit.write(event(`change ${number}`));
    heads.push((await audit.head()) as AuditHead);
  }
  return heads;
}

const newest = async (): Promise<string> => (await auditFiles(dir)).at(-1)?.path ?? '';
const linesOf = (path: string): string[] => readFileSync(path, 'utf8').split('\n').slice(0, -1);

it('the audit chain continues across daemon restarts and concurrent node commands', async () => {
  const [daemon, nodeCommand] = [open(), open()];
  await Promise.all([write(daemon, 5), write(nodeCommand, 5)]);
  await write(open(), 1);
  expect(await checkAudit(dir, [])).toMatchObject({ first: 1, last: { seq: 11 }, torn: 0, broken: null });
});

it('the audit log rotates full files, keeps the newest and records which lines it removed', async () => {
  const heads = await write(open({ fileBytes: 600, files: 3 }), 20);
  expect(readdirSync(dir)).toHaveLength(3);
  const checked = await checkAudit(dir, heads);
  expect(checked).toMatchObject({ last: { seq: 20 }, broken: null });
  expect(checked.first).toBeGreaterThan(10);
  // One more file is missing than the chain records.
  const [oldest] = await auditFiles(dir);
  rmSync(oldest?.path ?? '');
  expect((await checkAudit(dir, heads)).broken).toMatchObject({
    at: dir,
    why: expect.stringContaining('did not remove'),
  });
});

it('the audit log continues after a line torn by a power failure and marks it', async () => {
  const heads = await write(open(), 3);
  appendFileSync(await newest(), '{"seq":4,"at":"2026');
  expect(await checkAudit(dir, heads)).toMatchObject({ last: { seq: 3 }, broken: null });
  await write(open(), 2);
  expect(parseLine(linesOf(await newest())[4] ?? '')).toMatchObject({ seq: 4, torn: true });
  expect(await checkAudit(dir, heads)).toMatchObject({ last: { seq: 5 }, torn: 1, broken: null });
});

/** Each case modifies a log of ten lines, and gives the expected line number and reason. */
const tampering: [string, (lines: string[]) => string[], number, string][] = [
  [
    'a word changed',
    (all) => all.map((text, at) => (at === 3 ? text.replace('change 4', 'nothing') : text)),
    4,
    'line 4 was changed',
  ],
  ['a line removed', (all) => all.filter((_, at) => at !== 3), 4, 'line 5 follows line 3'],
  [
    'a line made unreadable',
    (all) => all.map((text, at) => (at === 3 ? text.slice(0, 40) : text)),
    4,
    'is no longer readable',
  ],
  ['two lines swapped', (all) => [all[1] ?? '', all[0] ?? '', ...all.slice(2)], 2, 'line 1 follows line 2'],
  [
    'the last line changed',
    (all) => all.map((text, at) => (at === 9 ? text.replace('change', 'x') : text)),
    10,
    'line 10 is not',
  ],
  ['the end cut off', (all) => all.slice(0, 7), 7, 'the cluster has seen line 10, but the last one here is 7'],
];
it.each(tampering)('the audit check locates tampering: %s', async (_, change, number, why) => {
  const heads = await write(open(), 10);
  const path = await newest();
  writeFileSync(path, `${change(linesOf(path)).join('\n')}\n`);
  expect((await checkAudit(dir, heads.slice(-1))).broken).toEqual({
    at: `${path}:${number}`,
    why: expect.stringContaining(why),
  });
});

it('a rewritten audit chain is consistent but differs from the hashes in the store', async () => {
  const heads = await write(open(), 4);
  truncateSync(await newest(), 0);
  await write(open(), 6);
  expect(await checkAudit(dir, [])).toMatchObject({ broken: null });
  expect((await checkAudit(dir, heads)).broken?.why).toContain('not the one that the cluster has seen');
  rmSync(dir, { recursive: true });
  expect((await checkAudit(dir, heads)).broken?.why).toContain('the last one here is none');
});

it('a full disk fails only callers that wait for their audit line, and the chain continues afterwards', async () => {
  let full = false;
  const warnings: unknown[] = [];
  const audit = open({
    logger: { warn: (fields) => void warnings.push(fields) },
    append: async (path, text) => {
      if (!full) return appendDurably(path, text);
      appendFileSync(path, text.slice(0, 30)); // A partial write, as on a full disk.
      throw Object.assign(new Error('no space left on device'), { code: 'ENOSPC' });
    },
  });
  await write(audit, 2);
  full = true;
  await expect(audit.write(event('a change'))).rejects.toMatchObject({
    code: 'refused',
    detail: { seen: expect.stringContaining('ENOSPC'), next: expect.stringContaining('free up disk space') },
  });
  audit.note(event('a rollback'));
  await audit.close();
  expect(warnings).toMatchObject([{ what: 'a rollback', seen: expect.stringContaining('ENOSPC') }]);
  full = false;
  await write(audit, 1);
  expect(await checkAudit(dir, [])).toMatchObject({ last: { seq: 3 }, torn: 1, broken: null });
});

it('the audit log finds its last line in a large file and despite trailing garbage', async () => {
  const heads = await write(open(), 3);
  appendFileSync(await newest(), 'x'.repeat(200_000));
  const audit = open();
  for (let number = 0; number < 40; number += 1) await audit.write(event('long '.repeat(400)));
  heads.push(...(await write(open(), 1)));
  expect(await checkAudit(dir, heads)).toMatchObject({ last: { seq: 44 }, torn: 1, broken: null });
});

it('ten thousand refusals produce a few audit lines with their count', async () => {
  const audit = open();
  const refused = { ...event(''), who: 'viewer/tv', outcome: 'denied' };
  for (let number = 0; number < 10_000; number += 1) audit.refusal(refused);
  for (let number = 0; number < 1_000; number += 1) audit.refusal({ ...refused, who: '', peer: `10.0.${number}.1:1` });
  await audit.close();
  const lines = linesOf(await newest()).map(parseLine);
  expect(lines).toHaveLength(maxRefusalKinds + 2);
  expect(lines.slice(-2)).toMatchObject([{ who: 'viewer/tv', times: 9_999 }, { times: 1_000 - maxRefusalKinds + 1 }]);
});
