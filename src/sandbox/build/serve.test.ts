import { chmodSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { createBuildProgram } from '../../../test/support/build-program.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { orElse } from '../../base/files.ts';
import { buildCache, cacheBytesMax, closeCache } from './cache.ts';

const read = (...path: string[]): string => readFileSync(join(...path), 'utf8');
/** A container without an init process keeps zombies. */
const isRunning = (pid: string): boolean => orElse(() => !/\) Z /.test(read('/proc', pid, 'stat')), false);
const pidsIn = (log: string): string[] => [...log.matchAll(/^pid (\d+)$/gm)].map(([, pid = '']) => pid);

describe('the program of a build', () => {
  it('runs the script on a writable copy of the source, and sends the result as a release', async () => {
    const { dir, log, error } = await createBuildProgram().build({
      files: { 'src/é.txt': 'one', 'make.sh': '#!/bin/sh\necho two >> src/é.txt' },
      script: './make.sh; echo out; echo error > /dev/stderr; cat; ls -A; find . -type f -mtime +1',
    });
    expect(error).toBeUndefined();
    expect(log).toBe('out\nerror\nmake.sh\nsrc\n');
    expect(read(dir, 'src/é.txt')).toBe('onetwo\n');
  });

  it('sends only `buildOutput`, and says if the script did not create it', async () => {
    const { build } = createBuildProgram();
    const { dir } = await build({ files: { a: 'a' }, script: 'mkdir out; cp a out/b', output: 'out' });
    expect(readdirSync(dir)).toEqual(['.claudecluster', 'b']);
    const { error } = await build({ files: { a: 'a' }, script: 'true', output: 'out' });
    expect(error).toMatchObject({
      message: expect.stringContaining('buildOutput'),
      detail: { seen: 'out does not exist' },
    });
  });

  it('stops at the first command that fails, and reports its exit code', async () => {
    const { error, log } = await createBuildProgram().build({ script: 'echo before\n(exit 3)\necho after' });
    expect(log).toBe('before\n');
    expect(error).toMatchObject({ code: 'release-invalid', message: 'the build failed with exit code 3' });
  });

  it('names `packages` and `setup` when a program is missing', async () => {
    const { error } = await createBuildProgram().build({ script: 'no-such-tool' });
    expect(error?.detail.next).toMatch(/no-such-tool.*`packages`.*claudecluster setup/);
  });

  it("gives the script the manifest's variables over the host's, without those of Node.js, and with its own directories", async () => {
    const { build, cacheDir } = createBuildProgram();
    const { log } = await build({
      env: { A: 'host', B: 'host' },
      manifestEnv: { B: 'manifest', NODE_ENV: 'production', NODE_OPTIONS: '--require dd-trace/init', HOME: '/srv' },
      script: 'touch "$HOME/a" "$TMPDIR/a"; env',
    });
    const expected = ['A=host', 'B=manifest', 'CI=true', 'CLAUDECLUSTER_SERVICE=shop', `HOME=${cacheDir}/scratch/home`];
    expect(log.split('\n')).toEqual(expect.arrayContaining(expected));
    expect(log).not.toMatch(/^(NODE_ENV|NODE_OPTIONS|VITEST)/m);
  });

  it('keeps the caches for the next build, but neither its home nor its work tree', async () => {
    const { build } = createBuildProgram();
    const first =
      'mkdir -p "$npm_config_cache" ~/locked/a; touch "$npm_config_cache/kept" left; chmod 0 ~/locked; false';
    await build({ script: first });
    const { log } = await build({ script: 'ls "$npm_config_cache"; ls ~; ls; touch a' });
    expect(log).toBe('kept\n');
  });

  it("masks secrets and a mirror's password in the log and in the error", async () => {
    const { build } = createBuildProgram();
    const input = { secrets: { TOKEN: 'very-secret' }, env: { PIP_INDEX_URL: 'http://me:hunter22@127.0.0.1/' } };
    const failed = await build({ ...input, script: 'echo "$TOKEN $PIP_INDEX_URL"; false' });
    expect(failed.log).toBe('*** http://me:***@127.0.0.1/\n');
    const refused = await build({ ...input, script: 'ln -s "../$TOKEN" link' });
    expect(JSON.stringify(refused.error)).toContain('***');
    expect(JSON.stringify([failed.error, refused.error])).not.toMatch(/very-secret|hunter22/);
  });

  it('kills the processes that the script leaves behind, also in another session or without its environment', async () => {
    const script = `env -i sleep 600 & echo "pid $!"
      setsid sh -c 'echo "pid $$"; touch ready; exec sleep 600' &
      until [ -e ready ]; do sleep 0.01; done`;
    const { log, error } = await createBuildProgram().build({ script });
    expect([error, pidsIn(log).length]).toEqual([undefined, 2]);
    await expect.poll(() => pidsIn(log).filter(isRunning)).toEqual([]);
  });

  it('kills a script that ignores SIGTERM at the timeout', async () => {
    const { error } = await createBuildProgram().build({ script: 'trap "" TERM; sleep 600', timeoutMs: 100 });
    expect(error).toMatchObject({
      message: 'the build did not finish within 0.1s',
      detail: { next: expect.stringContaining('buildTimeout') },
    });
  });

  it('kills the script when the client goes away', async () => {
    const { log, dir } = await createBuildProgram().build({
      script: 'sleep 600 & echo "pid $!"; wait',
      cancelAt: /pid/,
    });
    expect([dir, pidsIn(log).length]).toEqual(['', 1]);
    await expect.poll(() => pidsIn(log).filter(isRunning)).toEqual([]);
  });
});

describe('the source of a build', () => {
  const large = 'x'.repeat(3 << 20);

  it('is uploaded only as far as it has changed, and only the last one is kept', async () => {
    const { build, cacheDir } = createBuildProgram();
    const first = await build({ files: { large, small: 'one' }, script: 'echo changed > large' });
    const second = await build({ files: { large, small: 'two' }, script: 'true' });
    expect(first.uploadedBytes).toBeGreaterThan(large.length);
    expect(second.uploadedBytes).toBeLessThan(1_000);
    expect(read(second.dir, 'large') === large).toBe(true);
    const names = ['releases', 'data/manifests'].flatMap((dir) => readdirSync(join(cacheDir, 'sources/store', dir)));
    expect(new Set(names.map((name) => name.split('.')[0])).size).toBe(1);
  });

  const overwrite = (file: string, text: string): void => {
    chmodSync(file, 0o644);
    writeFileSync(file, text);
  };
  const replaceWithFile = (dir: string): void => {
    removeDir(dir);
    writeFileSync(dir, '');
  };
  it.each<[string, (store: string, hash: string) => void]>([
    ['a changed file', (store, hash) => overwrite(join(store, 'releases', hash, 'kept'), 'KEPT')],
    ['a damaged list', (store, hash) => overwrite(join(store, 'data/manifests', `${hash}.list`), 'no')],
    ['a damaged marker', (store) => overwrite(join(store, 'service-name'), '\0')],
    ['a file instead of the store', replaceWithFile],
  ])('arrives intact although the cache has %s', async (_, damage) => {
    const { build, cacheDir } = createBuildProgram();
    await build({ files: { kept: 'kept', other: 'one' }, script: 'true' });
    const store = join(cacheDir, 'sources/store');
    damage(store, readdirSync(join(store, 'releases'))[0] ?? '');
    const { log, error } = await build({ files: { kept: 'kept', other: 'two' }, script: 'cat kept other' });
    expect([error, log]).toEqual([undefined, 'kepttwo']);
  });
});

describe('the cache of builds', () => {
  it('has 2 GiB, or less on a small disk', () => {
    expect([500, 20].map((size) => cacheBytesMax(size * 1024 ** 3) / 1024 ** 3)).toEqual([2, 1]);
  });

  it('loses the installed files last, and measures the caches of packages only every tenth time without an install', async () => {
    const cache = buildCache(tempDir('cache'));
    const fill = (name: string, mebibytes: number): void => {
      mkdirSync(join(cache.root, name), { recursive: true });
      writeFileSync(join(cache.root, name, 'file'), Buffer.alloc(mebibytes << 20));
    };
    const closing = { workDir: tempDir('work'), bytesMax: 4 << 20, isInstallReused: true };
    fill('installed', 3);
    fill('npm', 1);
    for (let count = 0; count < 10; count += 1) {
      expect(await closeCache(cache, closing)).toEqual([]);
      fill('npm', 2);
    }
    expect(await closeCache(cache, closing)).toEqual([expect.stringContaining('"npm"')]);
  });

  it('loses its largest parts until it is within its bound', async () => {
    const cache = buildCache(tempDir('cache'));
    for (const [name, mebibytes] of Object.entries({ npm: 3, pip: 1, other: 2, scratch: 1 })) {
      mkdirSync(join(cache.root, name));
      writeFileSync(join(cache.root, name, 'file'), Buffer.alloc(mebibytes << 20));
    }
    expect(await closeCache(cache, { workDir: tempDir('work'), bytesMax: 3 << 20 })).toEqual([
      'removed the cache "npm" (3 MiB): a service keeps 3 MiB on this host',
    ]);
    expect(readdirSync(cache.root)).toEqual(['other', 'pip', 'sizes.json']);
  });
});
