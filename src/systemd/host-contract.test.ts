import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { requireHostContract } from './host-package.ts';

const dir = tempDir('host-contract');
afterAll(() => removeDir(dir));
const check = (claudecluster: unknown): (() => void) => {
  writeFileSync(join(dir, 'package.json'), JSON.stringify({ version: '9.9.9', claudecluster }));
  return () => requireHostContract(dir, 2);
};

it('a release that needs the same or an older host contract is accepted', () => {
  check({ host: 1 })();
  check({ host: 2 })();
});

it('a release that needs a newer host contract is refused, naming the package to install', () => {
  expect(check({ host: 3 })).toThrow(
    expect.objectContaining({
      message: expect.stringContaining('needs a newer package'),
      detail: expect.objectContaining({ next: expect.stringContaining('package of 9.9.9') }),
    }),
  );
});

it.each([undefined, null, {}, { host: 0 }, { host: '1' }, []])(
  'a release with the invalid host contract %j is refused',
  (claudecluster) => {
    expect(check(claudecluster)).toThrow(/cannot run on an installed host/);
  },
);
