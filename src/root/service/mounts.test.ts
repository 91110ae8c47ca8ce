import { existsSync, mkdirSync, realpathSync, rmSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { layerSource } from '../../release/layers.ts';
import { writeLayers } from '../../release/record-layers.ts';
import { buildPath } from '../../services/build-protocol.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { servicePaths } from '../../systemd/service-paths.ts';
import { prepareMounts } from './mounts.ts';

const root = realpathSync(tempDir('mounts'));
afterAll(() => removeDir(root));
const paths = servicePaths(hostPaths(root), 'shop');
const dirOf = (release: string): string => join(paths.base, 'releases', release);

/** Returns where the unit of a built release sees `buildPath`. */
function mountBuilt(release: string, output?: string): string {
  mkdirSync(dirOf(release), { recursive: true });
  const text = prepareMounts(paths, release, { built: { arch: 'x64', ...(output && { output }) } }, { handOver: true });
  const [, source = '', target] = /^\[Service\]\nBindReadOnlyPaths=-(.*):(.*)\n$/.exec(text) ?? [];
  expect(target).toBe(dirname(buildPath));
  return join(source, basename(buildPath));
}

it('a unit gets the layers of each release with the same settings, so systemd needs no reload', async () => {
  const texts = new Set<string>();
  for (const release of ['a'.repeat(64), 'b'.repeat(64)]) {
    const layer = { id: release, path: 'node_modules' };
    const ends = [layerSource(paths.base, layer), join(dirOf(release), layer.path)];
    for (const dir of ends) mkdirSync(dir, { recursive: true });
    await writeLayers(paths.base, release, [layer]);
    const text = prepareMounts(paths, release, {}, { handOver: true, unit: 'worker.1' });
    const links = /BindReadOnlyPaths=-(.*):(.*)/.exec(text)?.slice(1);
    expect(links?.map((link) => realpathSync(link))).toEqual(ends);
    texts.add(text);
  }
  expect(texts.size).toBe(1);
});

it('only a unit that enters an image may create namespaces', () => {
  expect(prepareMounts(paths, 'image', { image: {} }, { handOver: true })).toContain(
    'RestrictNamespaces=user mnt cgroup\n',
  );
  expect(prepareMounts(paths, 'image', { image: {} }, { handOver: true, outside: true })).toBe('');
});

it('a release that no host has built needs no mount', () =>
  expect(prepareMounts(paths, 'plain', {}, { handOver: true })).toBe(''));

it("each built release sees itself at the place of the build's output, as long as it is on the disk", () => {
  const [old, next] = [mountBuilt('old'), mountBuilt('next', 'dist/web')];
  expect([realpathSync(old), realpathSync(join(next, 'dist/web'))]).toEqual([dirOf('old'), dirOf('next')]);
  rmSync(dirOf('old'), { recursive: true });
  mountBuilt('third');
  expect([existsSync(dirname(old)), existsSync(join(next, 'dist/web'))]).toEqual([false, true]);
});
