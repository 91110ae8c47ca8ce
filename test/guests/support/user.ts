/** The user of a guest, with this tree's client and the project `shop`. */
import { execFile } from 'node:child_process';
import { cpSync, existsSync, writeFileSync } from 'node:fs';
import { basename, delimiter, join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, beforeEach, expect } from 'vitest';
import { stringify } from 'yaml';
import { buildRelease } from '../../../scripts/build.js';
import { majors, runtimeCache, runtimePackage } from '../../../scripts/lib/runtime.js';
import { makeSetupFiles } from '../../../scripts/package.js';
import { runtimeArchive } from '../../../src/release/runtime-archive.js';
import { cli } from '../../support/cli.ts';
import { removeDir, tempDir } from '../../support/temp.ts';
import { nowMs } from '../../support/wait.ts';
import { createGuest, type Guest } from './guest.ts';
import type { System } from './image.ts';
import type { Architecture } from './qemu.ts';

const run = promisify(execFile);

export interface User {
  guest(): Guest;
  /** The project's directory. */
  project: string;
  /** Runs the client in the project, and expects the exit code (default: 0). Prints and returns its output. */
  type(args: string[], exitCode?: number): Promise<string>;
  /** Deploys shop.pl with these further fields in its manifest. Otherwise like `type`. */
  deploy(version: string, fields?: object, exitCode?: number): Promise<string>;
  /** Returns the body of a page of https://shop.test. Throws unless its status and its certificate are good. */
  get(path: string): Promise<string>;
}

/** Boots a bare guest for the tests of a file. A test that fails prints the end of the guest's journal. */
export function useGuest(arch: Architecture, memoryMib?: number, system?: System, volume?: 'attached'): User {
  const dir = tempDir('guest');
  const at = (name: string): string => join(dir, name);
  let guest: Guest;

  beforeAll(async () => {
    guest = await createGuest(arch, dir, memoryMib, system);
    cpSync(new URL('shop.pl', import.meta.url), at('shop/shop.pl'));
    await Promise.all([guest.boot(volume), installClient(arch, dir)]);
  });
  beforeEach(({ onTestFailed }) => {
    onTestFailed(async () => console.log(await guest.sh('journalctl --no-hostname -n 300').catch(String)));
  });
  afterAll(async () => {
    await guest?.cutPower();
    removeDir(dir);
  });

  const type: User['type'] = async (args, exitCode = 0) => {
    const PATH = [guest.bin, process.env.PATH].join(delimiter);
    const env = { PATH, HOME: dir, XDG_CACHE_HOME: at('cache'), XDG_CONFIG_HOME: at('config') };
    const options = { bundle: at('dist/index.js'), cwd: at('shop'), env, timeoutMs: 1_700_000 };
    const startMs = nowMs();
    const { code, stdout, stderr } = await cli(args, options);
    console.log(`$ claudecluster ${args.join(' ')} # ${Math.round((nowMs() - startMs) / 1_000)}s\n${stderr}${stdout}`);
    expect(code, stderr + stdout).toBe(exitCode);
    return stderr + stdout;
  };
  return {
    guest: () => guest,
    project: at('shop'),
    type,
    deploy(version, fields, exitCode) {
      const manifest = { name: 'shop', run: 'perl shop.pl serve', domain: 'shop.test', health: '/', ...fields };
      writeFileSync(at('shop/claudecluster.yaml'), stringify(manifest));
      return type(['deploy', '--version', version, '--yes'], exitCode);
    },
    async get(path) {
      if (!existsSync(at('ca.pem'))) writeFileSync(at('ca.pem'), await type(['domains', 'export-ca']));
      const route = ['--noproxy', '*', '--connect-to', `::127.0.0.1:${guest.httpsPort}`, '--cacert', at('ca.pem')];
      return (await run('curl', ['-fsS', '--max-time', '120', ...route, `https://shop.test${path}`])).stdout;
    },
  };
}

/** Puts the files of the npm package into `dir`, and the guest's Node.js into the client's cache. */
async function installClient(arch: Architecture, dir: string): Promise<void> {
  await buildRelease({ out: join(dir, 'dist') });
  await makeSetupFiles({ out: join(dir, 'dist-host'), release: join(dir, 'dist') });
  for (const major of majors) {
    const runtime = await runtimeArchive(runtimePackage(arch, major), runtimeCache);
    cpSync(runtime, join(dir, 'cache/claudecluster/runtimes', basename(runtime)));
  }
}
