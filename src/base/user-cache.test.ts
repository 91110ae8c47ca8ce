import { chmodSync, mkdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { compileCacheOf } from './user-cache.ts';

it("the client keeps compiled code only in its user's own cache, and a node's release never does", () => {
  const env = { XDG_CACHE_HOME: tempDir('user-cache') };
  onTestFinished(() => removeDir(env.XDG_CACHE_HOME));
  const [dir, client] = [join(env.XDG_CACHE_HOME, 'claudecluster'), '/opt/claudecluster/dist/index.js'];
  expect(compileCacheOf(client, env)).toBeNull();
  mkdirSync(join(dir, 'digests'), { recursive: true, mode: 0o700 });
  expect(compileCacheOf(client, env)).toBe(join(dir, 'compiled'));
  expect(compileCacheOf('/srv/n1/releases/abc/index.js', env)).toBeNull();
  expect(compileCacheOf(client, env, statSync(dir).uid + 1)).toBeNull();
  chmodSync(dir, 0o777);
  expect(compileCacheOf(client, env)).toBeNull();
});
