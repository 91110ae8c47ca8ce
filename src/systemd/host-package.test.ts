import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import manifest from '../../package.json' with { type: 'json' };
import packaging from '../../packaging/package.json' with { type: 'json' };
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { hostContract, readHostPackage } from './host-package.ts';

const home = tempDir('host-package');
afterAll(() => removeDir(home));
const write = (dir: string, version: string, contract: number): void => {
  mkdirSync(dir, { recursive: true });
  writeFileSync(join(dir, 'host.json'), JSON.stringify({ version, contract }));
};

it('a missing host package reads as null without an error', () => {
  expect(readHostPackage(home)).toBeNull();
});

it('the host package reports the contract of the active guard', () => {
  write(home, '0.5.0', 2);
  expect(readHostPackage(home)).toEqual({ package: '0.5.0', helper: '0.5.0', guard: '0.5.0', contract: 2 });
  write(join(home, 'previous'), '0.4.0', 1);
  expect(readHostPackage(home)).toMatchObject({ guard: '0.5.0', contract: 2 });
  writeFileSync(join(home, 'previous', 'in-charge'), '');
  expect(readHostPackage(home)).toEqual({ package: '0.5.0', helper: '0.5.0', guard: '0.4.0', contract: 1 });
});

it('package.json and the source agree on the host contract', () => {
  expect(packaging.hostContract).toBe(hostContract);
  expect(manifest.claudecluster.host).toBeLessThanOrEqual(hostContract);
});
