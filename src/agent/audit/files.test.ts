import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { systemClock } from '../../adapters/system-clock.ts';
import { type Audit, createAudit } from './audit.ts';
import { lastChanges, lastLines } from './files.ts';
import type { AuditEvent } from './line.ts';

let base: string;
let audit: Audit;
beforeEach(() => {
  base = tempDir('last-lines');
  const logger = { warn: () => undefined };
  audit = createAudit({
    ...{ dir: join(base, 'audit'), lock: join(base, 'lock'), clock: systemClock, logger },
    ...{ fileBytes: 700, files: 9 },
  });
});
afterEach(() => removeDir(base));

const event = (change: Partial<AuditEvent>): AuditEvent => ({
  ...{ who: 'operator/ann', fingerprint: 'ab'.repeat(32), peer: '10.0.0.9:5000', method: 'ControlUpdate' },
  ...{ what: 'pause u-1', outcome: 'done', ...change },
});

it('recent changes list each operator call once and omit command lines', async () => {
  await audit.write(event({ who: 'node/n1', method: 'Drain' }));
  await audit.write(event({ outcome: 'begun', call: 'c1' }));
  await audit.write(event({ method: 'ExecuteTask', what: 'cat /srv/secret', call: 'c2' }));
  await audit.write(event({ outcome: 'refused', call: 'c1' }));
  const dir = join(base, 'audit');
  const listed = (await lastChanges(dir, 10)).map(({ what, outcome }) => `${what}: ${outcome}`);
  expect(listed).toEqual(['pause u-1: refused', 'a command: done']);
  expect(await lastChanges(dir, 1)).toHaveLength(1);
});

it('the last audit lines can span several files', async () => {
  for (let number = 1; number <= 9; number += 1) await audit.write(event({ what: `change ${number}` }));
  const last = await lastLines(join(base, 'audit'), 7);
  expect(last.map((text) => JSON.parse(text).what)).toEqual([3, 4, 5, 6, 7, 8, 9].map((number) => `change ${number}`));
});

it('a node without changes has no audit lines', async () => {
  expect(await lastChanges(join(base, 'none'), 10)).toEqual([]);
});
