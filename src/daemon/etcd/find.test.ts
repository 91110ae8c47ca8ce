import { chmodSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { tempDir } from '../../../test/support/temp.ts';
import { ClusterError } from '../../errors.ts';
import { findProgram, findPrograms, type ProgramSearchPaths, watchProgram } from './find.ts';

const root = tempDir('find');
let made = 0;

/** A PATH whose last directory has programs of these names, each a shell script. */
function searchPathsWith(programs: Record<string, string>): ProgramSearchPaths & { bin: string } {
  made += 1;
  const cwd = join(root, String(made));
  const bin = join(cwd, 'bin');
  mkdirSync(bin, { recursive: true });
  for (const [name, script] of Object.entries(programs)) {
    writeFileSync(join(bin, name), `#!/bin/sh\n${script}\n`);
    chmodSync(join(bin, name), 0o755);
  }
  return { bin, path: `${join(cwd, 'empty')}:${bin}`, cwd };
}

const versionScript = (version: string): string => `echo 'etcd Version: ${version}'; echo 'Git SHA: none'`;

async function problemOf(script: string): Promise<ClusterError> {
  const found = await findProgram({ name: 'etcd' }, searchPathsWith({ etcd: script }));
  if (!(found instanceof ClusterError)) throw new Error(`it was found: ${JSON.stringify(found)}`);
  return found;
}

describe('the search for etcd and rsync', () => {
  it('finds the etcd and the rsync of this host, with their versions', async () => {
    const found = await findPrograms([{ name: 'etcd' }, { name: 'rsync' }], { path: process.env.PATH, cwd: '/' });
    expect(found.map((one) => one.version)).toEqual([
      expect.stringMatching(/^3\.\d+/),
      expect.stringMatching(/^3\.\d+/),
    ]);
    expect(found.map((one) => one.path)).toEqual([expect.stringMatching(/\/etcd$/), expect.stringMatching(/\/rsync$/)]);
  });

  it('accepts etcd 3.4 and later', async () => {
    for (const version of ['3.4.0', '3.5.21', '3.6.0-rc.1', '4.0.0', '10.1.0']) {
      const { bin, ...searchPaths } = searchPathsWith({ etcd: versionScript(version) });
      expect(await findProgram({ name: 'etcd' }, searchPaths)).toEqual({
        name: 'etcd',
        path: join(bin, 'etcd'),
        version,
      });
    }
  });

  it('reports an outdated etcd with the required version', async () => {
    const error = await problemOf(versionScript('3.3.27'));
    expect(error).toMatchObject({ code: 'operator-needed', message: 'etcd is too old' });
    expect(error.detail).toMatchObject({
      seen: expect.stringMatching(/bin\/etcd is 3\.3\.27$/),
      wanted: 'etcd 3.4 or newer',
      next: expect.stringContaining('apt-get install etcd-server'),
    });
  });

  it('accepts a program that prints no version', async () => {
    expect(await findProgram({ name: 'etcd' }, searchPathsWith({ etcd: 'echo hello' }))).toMatchObject({
      version: null,
    });
  });

  it('reports the output of a program that cannot run', async () => {
    const error = await problemOf(
      'echo "etcd on unsupported platform without ETCD_UNSUPPORTED_ARCH=arm64 set" >&2; exit 1',
    );
    expect(error.detail.seen).toContain('unsupported platform');
  });

  it('uses only the configured path, relative to the working directory', async () => {
    const searchPaths = searchPathsWith({ etcd: versionScript('3.4.1'), other: versionScript('3.5.1') });
    const found = await findProgram({ name: 'etcd', binary: './bin/other' }, searchPaths);
    expect(found).toMatchObject({ path: join(searchPaths.bin, 'other'), version: '3.5.1' });
    const missing = await findProgram({ name: 'etcd', binary: '/no/such/etcd' }, searchPaths);
    expect(missing).toMatchObject({ detail: { seen: 'no program at /no/such/etcd' } });
  });

  it('skips directories and files that are not executable', async () => {
    const searchPaths = searchPathsWith({});
    mkdirSync(join(searchPaths.bin, 'etcd'));
    writeFileSync(join(searchPaths.bin, 'rsync'), '');
    await expect(findPrograms([{ name: 'etcd' }], searchPaths)).rejects.toThrow('etcd is not installed on this host');
    await expect(findPrograms([{ name: 'rsync' }], searchPaths)).rejects.toThrow('rsync is not installed on this host');
  });

  it('detects a newly installed etcd and runs each binary once', async () => {
    const searchPaths = searchPathsWith({ etcd: `echo x >> "$0.asked"; ${versionScript('3.5.16')}` });
    const etcd = watchProgram({ name: 'etcd' }, searchPaths);
    expect([await etcd(), await etcd()]).toMatchObject([{ version: '3.5.16' }, { version: '3.5.16' }]);
    expect(readFileSync(join(searchPaths.bin, 'etcd.asked'), 'utf8')).toBe('x\n');
    writeFileSync(join(searchPaths.bin, 'new'), `#!/bin/sh\n${versionScript('3.6.4')}\n`, { mode: 0o755 });
    renameSync(join(searchPaths.bin, 'new'), join(searchPaths.bin, 'etcd'));
    expect(await etcd()).toMatchObject({ version: '3.6.4' });
    rmSync(join(searchPaths.bin, 'etcd'));
    expect(await etcd()).toMatchObject({ message: 'etcd is not installed on this host' });
  });

  it('names everything that is missing in one error, each with how to install it', async () => {
    const error = await findPrograms([{ name: 'etcd' }, { name: 'rsync' }], searchPathsWith({})).catch(
      (thrown) => thrown,
    );
    expect(error).toMatchObject({ code: 'operator-needed' });
    expect(error.message).toBe('etcd is not installed on this host; rsync is not installed on this host');
    expect(error.detail.next).toMatch(/etcd-server.*apt-get install rsync/s);
    expect(error.detail.seen).toContain('no etcd in PATH');
  });
});
