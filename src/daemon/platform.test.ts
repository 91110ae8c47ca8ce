import { mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { watchPlatform } from './platform.ts';

function host() {
  const dir = tempDir('platform');
  onTestFinished(() => removeDir(dir));
  const time = { ms: 0 };
  return {
    dir,
    time,
    install: (name: string, script: string) =>
      writeFileSync(join(dir, name), `#!/bin/sh\necho ${name} >> ${dir}/runs\n${script}\n`, { mode: 0o755 }),
    watch: () => watchPlatform({ nowMs: () => time.ms }, { path: `/nonexistent:${dir}` }, join(dir, 'python3')),
    runs: () => readFileSync(join(dir, 'runs'), 'utf8').trim().split('\n').sort(),
  };
}

const patiently = { timeout: 20_000 };

it('an upgrade of the host shows after a minute, and an unchanged program does not run again', async () => {
  const { time, install, watch, runs } = host();
  install('node', 'echo v20.19.2');
  install('python3', 'echo Python 3.11.2');
  const platform = watch();
  await expect.poll(platform, patiently).toEqual({ arch: process.arch, node: '20.19.2', python: '3.11.2' });
  install('python3', 'echo Python 3.13.0rc1');
  time.ms = 60_000;
  await expect.poll(platform, patiently).toEqual({ arch: process.arch, node: '20.19.2', python: '3.13.0' });
  expect(runs()).toEqual(['node', 'python3', 'python3']);
});

it('a program that is broken or has been removed is not reported', async () => {
  const { dir, time, install, watch } = host();
  install('node', 'echo v20.19.2; exit 1');
  install('python3', 'echo Python 3.11.2');
  const platform = watch();
  await expect.poll(platform, patiently).toEqual({ arch: process.arch, python: '3.11.2' });
  rmSync(join(dir, 'python3'));
  time.ms = 60_000;
  await expect.poll(platform, patiently).toEqual({ arch: process.arch });
});

it('the platform has the version of the C library', async () => {
  const { install, watch } = host();
  install('ldd', 'echo "ldd (Debian GLIBC 2.36-9+deb12u10) 2.36"');
  await expect.poll(watch(), patiently).toEqual({ arch: process.arch, libc: '2.36' });
});

it('Go and Ruby show as soon as they are installed, and Go is never run', async () => {
  const { dir, install, watch, runs } = host();
  const platform = watch();
  mkdirSync(join(dir, 'bin'));
  install('bin/go', '');
  writeFileSync(join(dir, 'VERSION'), 'go1.24.4\ntime 2025-05-29T19:37:36Z\n');
  symlinkSync('bin/go', join(dir, 'go'));
  install('ruby', 'echo "ruby 3.1.2p20 (2022-04-12)"');
  await expect.poll(platform, patiently).toEqual({ arch: process.arch, go: '1.24.4', ruby: '3.1.2' });
  expect(runs()).toEqual(['ruby']);
});

it('a Python that has just been installed shows without that minute', async () => {
  const { install, watch } = host();
  const platform = watch();
  await expect.poll(platform, patiently).toEqual({ arch: process.arch });
  install('python3', 'echo Python 3.13.5');
  await expect.poll(platform, patiently).toEqual({ arch: process.arch, python: '3.13.5' });
});
