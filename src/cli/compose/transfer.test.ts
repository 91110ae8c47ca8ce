import { mkdirSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { makeRelease } from '../../../test/support/minimal-releases.ts';
import { tempDir } from '../../../test/support/temp.ts';
import { importerOf } from './transfer.ts';

it('a local build is not imported when it would use the disk reserve', async () => {
  const scratch = tempDir('importer');
  const dir = join(scratch, 'build');
  await makeRelease(dir);
  const base = join(scratch, 'node');
  mkdirSync(base);
  const refused = importerOf({ diskReserveBytes: Number.MAX_SAFE_INTEGER })(base, dir);
  await expect(refused).rejects.toMatchObject({ code: 'disk' });
  await importerOf({ diskReserveBytes: 0 })(base, dir);
  expect(readdirSync(join(base, 'releases'))).toHaveLength(1);
});
