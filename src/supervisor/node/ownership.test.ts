import { readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { createOwnership } from './ownership.ts';

const base = tempDir('presence');
afterAll(() => removeDir(base));

it('a supervisor recreates its deleted lock, so that no second supervisor starts', async () => {
  const make = (): ReturnType<typeof createOwnership> =>
    createOwnership({
      base,
      problems: { report: () => undefined, resolved: () => undefined },
      handle: () => ({ ok: true }),
    });
  const first = make();
  await first.claim();
  rmSync(join(base, 'run', 'supervisor.lock'));
  await first.ensure();
  await expect(make().claim()).rejects.toMatchObject({ code: 'refused' });
  await first.end();
  expect(readdirSync(join(base, 'run'))).toEqual([]);
});
