import { existsSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { hostPaths } from '../../systemd/host-paths.ts';
import { servicePaths } from '../../systemd/service-paths.ts';
import { archiveServices } from './archive-node.ts';

function createHost() {
  const root = mkdtempSync(join(tmpdir(), 'claudecluster-archive-'));
  onTestFinished(() => rmSync(root, { recursive: true }));
  return { root, paths: hostPaths(root), run: vi.fn(async () => {}) };
}

it('a host that leaves archives its services, so that none starts at the next boot', async () => {
  const { root, paths, run } = createHost();
  const { base, events, runDir } = servicePaths(paths, 'shop');
  for (const dir of [base, events, runDir]) mkdirSync(dir, { recursive: true });
  await archiveServices(paths, root, run);
  const archived = join(root, 'deployed-services/shop');
  expect([base, events, runDir, archived].filter((path) => existsSync(path))).toEqual([archived]);
  expect(run).toHaveBeenCalledWith(join(paths.package, 'service-units'), ['close', '*']);
});

it('a host whose package does not support services has none to archive', async () => {
  const { root, paths, run } = createHost();
  await archiveServices(paths, root, run);
  expect(run).not.toHaveBeenCalled();
});
