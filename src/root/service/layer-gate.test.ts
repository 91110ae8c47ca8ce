import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { servicePaths } from '../../systemd/service-paths.ts';
import { withLayerGate } from './layer-gate.ts';

it('an import may make layers, unless the service is adopted', async () => {
  const root = tempDir('layer-gate');
  onTestFinished(() => removeDir(root));
  const shop = servicePaths(hostPaths(root), 'shop');
  for (const dir of [shop.runDir, shop.base]) mkdirSync(dir, { recursive: true });
  const mayMakeLayers = (): Promise<boolean> => withLayerGate(shop, async (layered) => layered);
  expect(await mayMakeLayers()).toBe(true);
  writeFileSync(join(shop.base, 'adoption.json'), '{}');
  expect(await mayMakeLayers()).toBe(false);
});
