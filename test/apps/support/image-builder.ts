/**
 * This machine's buildah, with a store of its own in the cache. It contacts no registry: the base images are made of
 * Debian's packages, under the names that Dockerfiles expect.
 */
import { execFile } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { nodeVersions } from '../../hosts/support/mirror.ts';
import { cached, nodeRelease } from '../../hosts/support/mirror-files.ts';
import { cache, debianMirror } from '../../hosts/support/tree.ts';
import { removeDir, tempDir } from '../../support/temp.ts';

const run = promisify(execFile);
/** The alternative, STORAGE_DRIVER=vfs, copies the whole image in each step. */
const driver = process.env.STORAGE_DRIVER ?? 'overlay';
const store = join(cache, `buildah-${driver}`);

/** Writes buildah's configuration, and returns the variables that select it. */
export function builderVariables(): Record<string, string> {
  const storage = join(store, 'storage.conf');
  const registries = join(store, 'registries.conf');
  mkdirSync(store, { recursive: true });
  writeFileSync(storage, `[storage]\ndriver = "${driver}"\ngraphroot = "${store}/images"\nrunroot = "${store}/run"\n`);
  // A missing base image must fail, instead of coming from a public registry.
  writeFileSync(registries, '[[registry]]\nprefix = "*.io"\nblocked = true\n');
  return {
    CONTAINERS_STORAGE_CONF: storage,
    CONTAINERS_REGISTRIES_CONF: registries,
    BUILDAH_ISOLATION: 'chroot',
  };
}

/** Returns standard output. Throws if buildah fails. */
export async function buildah(...args: string[]): Promise<string> {
  const env = { ...process.env, ...builderVariables() };
  const { stdout } = await run('buildah', args, { env, maxBuffer: 1 << 26 });
  return stdout.trim();
}

/** Builds localhost/NAME, and returns that name. buildah repeats only the steps that have changed. */
export async function buildImage(name: string, dockerfile: string, context?: string): Promise<string> {
  const image = `localhost/${name}`;
  const dir = tempDir('dockerfile');
  try {
    writeFileSync(join(dir, 'Dockerfile'), dockerfile);
    await buildah(
      'build',
      '--layers',
      '--pull-never',
      '--tag',
      image,
      '--file',
      join(dir, 'Dockerfile'),
      context ?? dir,
    );
    return image;
  } finally {
    removeDir(dir);
  }
}

/** Runs a script in the image, with `dir` as its directory. Returns standard output. */
export async function runInImage(image: string, dir: string, script: string): Promise<string> {
  const container = await buildah('from', '--pull-never', image);
  try {
    return await buildah('run', `--volume=${dir}:/mnt`, '--workingdir=/mnt', container, 'sh', '-ec', script);
  } finally {
    await buildah('rm', container);
  }
}

/** Debian 13 without manuals and translations, like Docker's slim image. */
export async function debianImage(): Promise<string> {
  const context = await cached('debian-13-slim', async (dir, scratch) => {
    const tree = join(scratch, 'tree');
    await run('debootstrap', ['--variant=minbase', 'trixie', tree, await debianMirror()], { maxBuffer: 1 << 26 });
    // A server that its package starts in a build would listen on this machine's network.
    writeFileSync(join(tree, 'usr/sbin/policy-rc.d'), '#!/bin/sh\nexit 101\n', { mode: 0o755 });
    const unused = ['usr/share/doc', 'usr/share/man', 'usr/share/locale', 'var/cache/apt', 'var/lib/apt/lists'];
    const excludes = unused.map((path) => `--exclude=./${path}/*`);
    await run('tar', ['-cf', join(dir, 'root.tar'), '--numeric-owner', ...excludes, '-C', tree, '.']);
  });
  return buildImage('debian:13-slim', 'FROM scratch\nADD root.tar /\nCMD ["bash"]\n', context);
}

/** The line of a Dockerfile that installs these packages. */
export const installing = (packages: string[]): string =>
  `RUN apt-get -qq update && DEBIAN_FRONTEND=noninteractive apt-get -qq install --no-install-recommends ${packages.join(' ')} && rm -r /var/lib/apt/lists/* /var/cache/apt/*`;

/** Debian with the hosts' version of Node.js, and npm. */
export async function nodeImage(): Promise<string> {
  const { version } = nodeVersions[24];
  const dockerfile = `FROM ${await debianImage()}
RUN --mount=type=bind,target=/mnt tar -xf /mnt/*.tar.gz --strip-components=1 --exclude=include -C /usr/local
`;
  return buildImage('node:bare', dockerfile, await nodeRelease(version));
}
