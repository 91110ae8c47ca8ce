#!/usr/bin/env node
/**
 * Builds a Debian package and an install tarball per architecture, and a release archive with its Node.js runtimes for
 * `claudecluster update`. The output is reproducible: every timestamp is that of the commit.
 */
import { execFile } from 'node:child_process';
import { chmod, copyFile, cp, lutimes, mkdir, mkdtemp, readdir, rename, rm, utimes, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { create as createTar } from 'tar';
import { files, layOutPackage, packageHome } from './lib/package-files.js';
import { architectures, majors, nodeFor, runtimeHash, runtimePackage } from './lib/runtime.js';
import { isMain, messageOf, readOptions } from './script-support.js';

const run = promisify(execFile);
const repo = dirname(dirname(fileURLToPath(import.meta.url)));
const help = `Usage: node scripts/package.js [--out DIR] [--arch amd64|arm64] [--release DIR] [--for-setup DIR]

Makes DIR/claudecluster_VERSION_ARCH.deb, DIR/claudecluster-VERSION-ARCH-install.tar.gz (default: both architectures) and
DIR/claudecluster-VERSION-release.tar.gz. DIR defaults to packages. --release uses an existing build.
--for-setup makes only the files that \`claudecluster setup\` installs, in that directory.
Exit codes: 0 made, 1 failed, 2 usage.
`;

/**
 * Gives every entry of a tree the same timestamp, because archives record it.
 * @param {string} dir
 * @param {number} seconds
 */
async function setTimes(dir, seconds) {
  for (const entry of await readdir(dir, { withFileTypes: true })) {
    const path = join(dir, entry.name);
    if (entry.isDirectory()) await setTimes(path, seconds);
    else await lutimes(path, seconds, seconds);
  }
  await utimes(dir, seconds, seconds);
}

/**
 * @param {string} out
 * @param {string} dir
 * @param {string[]} names
 * @param {number} level
 */
async function archive(out, dir, names, level) {
  const argv = ['--sort=name', '--owner=0', '--group=0', '--numeric-owner', '--format=gnu', '-C', dir];
  const gzip = [`--use-compress-program=gzip -n -${level}`];
  await run('tar', [...gzip, ...argv, '-cf', out, ...names]);
  return out;
}

/**
 * Copies a Node.js binary to its path below `dir`.
 * @param {string} dir
 * @param {string} arch
 * @param {import('./lib/runtime.js').Major} [major]
 */
async function layOutRuntime(dir, arch, major) {
  const file = join(dir, runtimePackage(arch, major).path);
  await mkdir(dirname(file), { recursive: true });
  await copyFile(await nodeFor(arch, major), file);
  await chmod(file, 0o755);
}

/**
 * Lays out the package's files and scripts with an installer that replaces dpkg. Returns the directory to pack.
 * @param {string} work
 * @param {{ root: string, arch: string, version: string, seconds: number }} parts
 */
async function layOutTarball(work, { root, arch, version, seconds }) {
  const dir = join(work, `tarball-${arch}`);
  const inside = join(dir, `claudecluster-${version}`);
  await mkdir(join(inside, 'scripts'), { recursive: true });
  await rename(root, join(inside, 'root'));
  for (const name of ['preinst', 'postinst', 'prerm', 'postrm']) {
    await copyFile(join(files, 'debian', name), join(inside, 'scripts', name));
    await chmod(join(inside, 'scripts', name), 0o755);
  }
  await copyFile(join(files, 'tarball/claudecluster'), join(inside, 'claudecluster'));
  await chmod(join(inside, 'claudecluster'), 0o755);
  await setTimes(dir, seconds);
  return dir;
}

/**
 * @param {string} root
 * @param {{ out: string, version: string, arch: string, seconds: number, level: number }} parts
 */
async function debianPackage(root, { out, version, arch, seconds, level }) {
  const deb = join(out, `claudecluster_${version}_${arch}.deb`);
  await setTimes(root, seconds);
  const env = { ...process.env, SOURCE_DATE_EPOCH: String(seconds) };
  await run('sh', [join(files, 'setup/make-deb'), root, arch, deb, '-Zgzip', `-z${level}`], { env });
  await rm(join(root, 'DEBIAN'), { recursive: true });
  return deb;
}

/**
 * Runs `body` with a temporary directory.
 * @template T
 * @param {(work: string) => Promise<T>} body
 */
async function withWork(body) {
  const work = await mkdtemp(join(tmpdir(), 'claudecluster-package-'));
  process.umask(0o022);
  try {
    return await body(work);
  } finally {
    await run('chmod', ['-R', 'u+w', work]);
    await rm(work, { recursive: true, force: true });
  }
}

/**
 * Builds all packages for `archs` in `out` and returns their paths. Builds this tree unless `release` names a stamped
 * build. `debOnly` leaves out the archives, which take most of the time. `level` is that of gzip.
 * @param {{ out: string, archs?: string[], release?: string | undefined, debOnly?: boolean, level?: number }} options
 */
export function makePackages({ out, archs = architectures, release, debOnly = false, level = 6 }) {
  return withWork(async (work) => {
    const made = [];
    const { root: shared, version, seconds } = await layOutPackage(work, release);
    const archiveDir = join(work, 'archive');
    const dist = join(archiveDir, 'release');
    await cp(join(shared, packageHome, 'release'), dist, { recursive: true });
    await mkdir(out, { recursive: true });
    for (const arch of archs) await layOutRuntime(join(archiveDir, 'runtimes', runtimeHash(arch, dist)), arch);
    await setTimes(archiveDir, seconds);
    const releaseArchive = join(out, `claudecluster-${version}-release.tar.gz`);
    if (!debOnly) made.push(await archive(releaseArchive, archiveDir, ['release', 'runtimes'], level));
    for (const arch of archs) {
      const root = join(work, arch);
      await cp(shared, root, { recursive: true, verbatimSymlinks: true });
      for (const major of majors) await layOutRuntime(join(root, packageHome), arch, major);
      made.push(await debianPackage(root, { out, version, arch, seconds, level }));
      if (debOnly) continue;
      const tarball = join(out, `claudecluster-${version}-${arch}-install.tar.gz`);
      made.push(await archive(tarball, await layOutTarball(work, { root, arch, version, seconds }), ['.'], level));
    }
    return made;
  });
}

/**
 * Writes what `claudecluster setup` installs on hosts into `out` (src/cli/setup/host-package.ts). It is one archive,
 * because npm changes the modes of files and drops links. It needs neither Linux nor the network.
 * @param {{ out: string, release?: string | undefined }} options
 */
export function makeSetupFiles({ out, release }) {
  return withWork(async (work) => {
    const { version, buildHash, builtAt, id, seconds } = await layOutPackage(work, release);
    await cp(join(files, 'setup'), join(work, 'setup'), { recursive: true });
    await mkdir(out, { recursive: true });
    const [file, about] = [join(out, 'files.tar.gz'), join(out, 'files.json')];
    await rm(about, { force: true });
    /** @param {import('tar').WriteEntry} entry The option `portable` would make the release's files writable. */
    const onWriteEntry = (entry) => void Object.assign(entry, { uid: 0, gid: 0, uname: '', gname: '' });
    await createTar({ file, cwd: work, gzip: true, mtime: new Date(seconds * 1000), onWriteEntry }, ['root', 'setup']);
    const runtimes = Object.fromEntries(
      architectures.map((arch) => [arch, majors.map((major) => runtimePackage(arch, major))]),
    );
    await writeFile(about, `${JSON.stringify({ version, buildHash, builtAt, id, runtimes }, null, 2)}\n`);
    return [file, about];
  });
}

/** @param {string[]} argv */
async function main(argv) {
  const options = readOptions(argv, ['out', 'arch', 'release', 'for-setup']);
  if (options === null || (options.arch !== undefined && !architectures.includes(options.arch))) {
    process.stderr.write(help);
    return 2;
  }
  try {
    const archs = options.arch === undefined ? architectures : [options.arch];
    const out = resolve(options.out ?? join(repo, 'packages'));
    const { release, 'for-setup': forSetup } = options;
    const made = await (forSetup ? makeSetupFiles({ out: forSetup, release }) : makePackages({ out, archs, release }));
    process.stdout.write(`${made.join('\n')}\n`);
    return 0;
  } catch (thrown) {
    process.stderr.write(`package: ${messageOf(thrown)}\n`);
    return 1;
  }
}

if (isMain(import.meta.url)) process.exitCode = await main(process.argv.slice(2));
