import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { beforeEach, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { tryLock } from '../../base/lock.ts';
import { previousRelease } from '../../base/previous-release.ts';
import { supervisorPaths } from '../../supervisor/services/layout.ts';
import { type HostPaths, hostPaths } from '../../systemd/host-paths.ts';
import { requireSupport } from './require-support.ts';

const { contract } = previousRelease;

let paths: HostPaths;
beforeEach(() => {
  const root = tempDir('support');
  paths = hostPaths(root);
  return () => removeDir(root);
});

it('an installed host serves commands unless its package is before the previous release', () => {
  const check = (): void => requireSupport({ nodeId: 'n1', ...paths }, paths);
  const install = (of: number): void =>
    writeFileSync(join(paths.package, 'host.json'), JSON.stringify({ version: '0.8.0', contract: of }));
  mkdirSync(paths.package, { recursive: true });
  expect(check, 'during an upgrade of the package').not.toThrow();
  install(contract);
  expect(check).not.toThrow();
  install(contract - 1);
  expect(check).toThrow('must be upgraded through');
});

it.each([
  ['supervise services', true],
  [`supervise services with contract ${contract - 1}`, true],
  [`supervise services with contract ${contract}`, false],
])('a node whose service supervisor says "%s" refuses commands: %s', (activity, refuses) => {
  const { base } = paths;
  const check = (): void => requireSupport({ nodeId: 'n1', base, own: base }, paths);
  expect(check, 'before its start').not.toThrow();
  mkdirSync(dirname(supervisorPaths(base).lock), { recursive: true });
  tryLock(supervisorPaths(base).lock, activity);
  if (refuses) expect(check).toThrow('is older than');
  else expect(check).not.toThrow();
});
