import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { hostPaths } from '../systemd/host-paths.ts';
import { configFile } from './context.ts';
import { fakeWorld } from './testing/world.ts';

const root = tempDir('host');
afterAll(() => removeDir(root));

it('an installed host without a cluster gets an error that suggests init and join', () => {
  const paths = hostPaths(root);
  const { ctx } = fakeWorld(undefined, { env: {} });
  const file = (): string => configFile(ctx, {}, 'operator', paths);
  expect(file).toThrow('no configuration file was specified');
  mkdirSync(paths.package, { recursive: true });
  expect(file).toThrow(
    expect.objectContaining({
      code: 'usage',
      message: 'this host does not belong to a cluster yet',
      detail: expect.objectContaining({
        next: expect.stringMatching(/claudecluster init --advertise .*\n.*claudecluster join .*\n/),
      }),
    }),
  );
  mkdirSync(dirname(paths.operatorConfig), { recursive: true });
  for (const one of [paths.nodeConfig, paths.operatorConfig]) writeFileSync(one, '');
  expect(file()).toBe(paths.operatorConfig);
});
