/** Makes the files that mirror.ts serves, from the npm registry and Debian's archive. Each is made once, and cached. */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { basename, join } from 'node:path';
import { promisify } from 'node:util';
import { undoAfterPart } from '../../../scripts/checks/leftovers.js';
import { cache, hostTree } from './tree.ts';

const run = promisify(execFile);
const root = join(cache, 'mirror');
export const platform = `linux-${process.arch}`;
const npmVersion = '11.21.3';

async function inFreshDirectory(work: (dir: string) => Promise<void>): Promise<void> {
  mkdirSync(root, { recursive: true });
  const dir = mkdtempSync(join(root, 'fresh-'));
  undoAfterPart('rm', '-rf', '--one-file-system', dir);
  await work(dir).finally(() => rmSync(dir, { recursive: true, force: true }));
}

/** Returns the directory `name` of the cache. If it is missing, `fill` makes its content, and may use `scratch`. */
export async function cached(name: string, fill: (dir: string, scratch: string) => Promise<void>): Promise<string> {
  const dir = join(root, name);
  if (existsSync(dir)) return dir;
  await inFreshDirectory(async (scratch) => {
    mkdirSync(join(scratch, name));
    await fill(join(scratch, name), scratch);
    if (!existsSync(dir)) renameSync(join(scratch, name), dir);
  });
  return dir;
}

/** Returns the archive of each NAME@VERSION. */
export async function npmArchives(specs: string[]): Promise<string[]> {
  const fileOf = (spec: string): string => join(root, `${spec.replace(/^@/, '').replace(/[/@]/g, '-')}.tgz`);
  const missing = [...new Set(specs)].filter((spec) => !existsSync(fileOf(spec)));
  if (missing.length > 0) {
    await inFreshDirectory(async (cwd) => {
      await run('npm', ['pack', '--silent', '--ignore-scripts', ...missing], { cwd });
      for (const name of readdirSync(cwd)) renameSync(join(cwd, name), join(root, name));
    });
  }
  return specs.map(fileOf);
}

/** Returns a directory with SHASUMS256.txt and an archive in the official layout, with npm and the headers. */
export function nodeRelease(version: string): Promise<string> {
  const name = `node-v${version}-${platform}`;
  return cached(`${name}-npm-${npmVersion}`, async (dir, scratch) => {
    const [node = '', npm = ''] = await npmArchives([`node-${platform}@${version}`, `npm@${npmVersion}`]);
    const [top, archive] = [join(scratch, name), join(dir, `${name}.tar.gz`)];
    mkdirSync(join(top, 'lib/node_modules/npm'), { recursive: true });
    await run('tar', ['-xzf', node, '--strip-components=1', '--exclude=package/package.json', '-C', top]);
    await run('tar', ['-xzf', npm, '--strip-components=1', '-C', join(top, 'lib/node_modules/npm')]);
    for (const program of ['npm', 'npx'])
      symlinkSync(`../lib/node_modules/npm/bin/${program}-cli.js`, join(top, 'bin', program));
    await run('tar', ['-cf', archive, '--use-compress-program=gzip -1', '-C', scratch, name]);
    const sha256 = createHash('sha256').update(readFileSync(archive)).digest('hex');
    writeFileSync(join(dir, 'SHASUMS256.txt'), `${sha256}  ${basename(archive)}\n`);
  });
}

/** Returns a wheel for each Python distribution that these packages install on the hosts' Debian. */
export async function debianWheels(packages: string[], debian?: string): Promise<string[]> {
  const tree = await hostTree(packages, debian);
  const script = readFileSync(new URL('mirror-wheels.py', import.meta.url), 'utf8');
  const id = createHash('sha256').update(tree).update(script).digest('hex').slice(0, 12);
  const dir = await cached(`wheels-${id}`, async (to) => {
    const { stdout } = await run('chroot', [tree, '/usr/bin/python3', '-B', '-c', script], { maxBuffer: 1 << 28 });
    for (const [name, content] of Object.entries<string>(JSON.parse(stdout)))
      writeFileSync(join(to, name), content, 'base64');
  });
  return readdirSync(dir).map((name) => join(dir, name));
}
