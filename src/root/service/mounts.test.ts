import { existsSync, mkdirSync, realpathSync, rmSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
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

it('a release that no host has built needs no mount', () =>
  expect(prepareMounts(paths, 'plain', {}, { handOver: true })).toBe(''));

it("each built release sees itself at the place of the build's output, as long as it is on the disk", () => {
  const [old, next] = [mountBuilt('old'), mountBuilt('next', 'dist/web')];
  expect([realpathSync(old), realpathSync(join(next, 'dist/web'))]).toEqual([dirOf('old'), dirOf('next')]);
  rmSync(dirOf('old'), { recursive: true });
  mountBuilt('third');
  expect([existsSync(dirname(old)), existsSync(join(next, 'dist/web'))]).toEqual([false, true]);
});
