/**
 * Installs the package that this client carries (`makeSetupFiles` in scripts/package.js). The client uploads its files
 * and Node.js, and the host makes the .deb, so the user's computer needs no Debian tools.
 */
import { createReadStream } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { z } from 'zod';
import { readTextOrNull } from '../../base/files.ts';
import { parseOrNull } from '../../base/parse-as.ts';
import type { Context } from '../../client/context.ts';
import { ownVersion } from '../../client/own-version.ts';
import { ClusterError } from '../../errors.ts';
import { cacheDirectory } from '../../project/pack/digest-cache.ts';
import { runtimeArchive } from '../../release/runtime-archive.js';
import { withoutPasst } from './apt.ts';
import type { RemoteResult, RootShell } from './root-shell.ts';

export interface HostPackage {
  version: string;
  /** Of the release in it. */
  buildHash: string;
  /** The time of its commit, ISO 8601. The client's own stamp has the time at which npm built it. */
  builtAt: string;
  /** Differs between two packages of one version if their programs do. */
  id: string;
  /** Fetches Node.js for this Debian architecture once. Call it before any host is changed. Throws ClusterError. */
  prepare(arch: string): Promise<void>;
  /**
   * Installs or replaces the package, with HAProxy, restic, skopeo and passt. Nothing that runs changes. Returns sentences
   * about what it has left out. Throws ClusterError.
   */
  install(shell: RootShell, arch: string): Promise<string[]>;
}

/** A Node.js of the package: its npm package, the hash of its binary, and its path below the package's directory. */
const runtimeSchema = z.object({
  name: z.string(),
  version: z.string(),
  integrity: z.string(),
  sha256: z.string(),
  path: z.string(),
});
type Runtime = z.infer<typeof runtimeSchema>;

const aboutSchema = z.object({
  version: z.string(),
  buildHash: z.string(),
  builtAt: z.string(),
  id: z.string(),
  runtimes: z.record(z.string(), z.array(runtimeSchema)),
});

/** It also removes what interrupted runs have left. apt reads the package as its own user, so the directory is public. */
const unpack = `find /var/cache -maxdepth 1 -name 'claudecluster-setup.*' -mmin +60 -exec rm -rf {} +
work=$(mktemp -d /var/cache/claudecluster-setup.XXXXXX) && chmod 755 "$work" || exit
tar --no-same-owner -xzpf - -C "$work" && echo "$work" || { rm -rf "$work"; exit 1; }`;

/** Throws ClusterError 'not-found' if this copy of the client has no package, or that of another build. */
export async function openHostPackage({ bundle, env }: Pick<Context, 'bundle' | 'env'>): Promise<HostPackage> {
  const dir = join(dirname(dirname(bundle)), 'dist-host');
  const about = parseOrNull(readTextOrNull(join(dir, 'files.json')), aboutSchema);
  if (about === null || about.buildHash !== (await ownVersion(bundle))?.buildHash) {
    throw new ClusterError('not-found', 'this copy of claudecluster has no package for hosts', {
      seen: about ? `${dir} belongs to another build` : `no ${join(dir, 'files.json')}`,
      next: 'run setup from a client that npm has installed; in a clone, first run: npm run prepare',
    });
  }
  const { runtimes, ...names } = about;
  const cache = join(dirname(cacheDirectory(env) ?? join(tmpdir(), 'claudecluster', 'any')), 'runtimes');
  const fetched = new Map<Runtime, Promise<string>>();

  const runtimesFor = (arch: string): Runtime[] => {
    if (runtimes[arch] !== undefined) return runtimes[arch];
    const wanted = Object.keys(runtimes).join(' or ');
    throw new ClusterError('refused', `there is no package for the architecture ${arch}`, { wanted });
  };
  const archiveOf = (runtime: Runtime): Promise<string> =>
    fetched.getOrInsertComputed(runtime, () =>
      runtimeArchive(runtime, cache, env).catch((cause: Error) => {
        const next = `check that this works, then run setup again: npm pack ${runtime.name}@${runtime.version}`;
        const seen = cause.message.trim().slice(0, 600);
        throw new ClusterError('unavailable', 'cannot fetch Node.js for the hosts', { seen, next }, cause);
      }),
    );

  return {
    ...names,
    prepare: async (arch) => void (await Promise.all(runtimesFor(arch).map(archiveOf))),
    async install(shell, arch) {
      const unpacked = await shell(['sh', '-c', unpack], { input: createReadStream(join(dir, 'files.tar.gz')) });
      const work = outputOf(unpacked, 'upload the package').trim().split('\n').at(-1);
      const step = ['sh', `${work}/setup/install`];
      for (const runtime of runtimesFor(arch)) {
        const { path, sha256 } = runtime;
        if ((await shell([...step, 'has-runtime', path, sha256])).code === 0) continue;
        const input = createReadStream(await archiveOf(runtime));
        outputOf(await shell([...step, 'add-runtime', path, sha256], { input }), 'upload Node.js');
      }
      const output = outputOf(await shell([...step, 'package', arch]), 'install the package');
      return /^lacks passt$/m.test(output) ? [withoutPasst] : [];
    },
  };
}

function outputOf({ code, stdout, stderr }: RemoteResult, action: string): string {
  if (code === 0) return stdout;
  throw new ClusterError('operator-needed', `cannot ${action}`, {
    seen: stderr.trim().slice(-2_000) || `exit code ${code}`,
    next: 'correct this on the host, then run setup again',
  });
}

/** Prints nothing unless dpkg has completed the installation, or the tarball's installer has made it. */
const describeInstalled = `state=$(dpkg-query --show --showformat='\${db:Status-Status}' claudecluster 2>/dev/null)
[ "$state" = installed ] || [ -e /usr/lib/claudecluster/tarball/files ] || exit 0
cat /usr/lib/claudecluster/host.json 2>/dev/null || echo '{}'`;

/** Returns null if the host has no complete package. The id is '' for one that is too old to upgrade. */
export async function installedPackage(shell: RootShell): Promise<{ id: string } | null> {
  const { stdout } = await shell(['sh', '-c', describeInstalled]);
  return parseOrNull(stdout, z.object({ id: z.string().catch('') }));
}
