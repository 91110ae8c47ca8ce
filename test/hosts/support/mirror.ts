/** A mirror for builds on hosts that have no internet: a distribution of Node.js, npm packages and wheels. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Fleet } from './fleet.ts';
import type { Host } from './host.ts';
import { debianWheels, nodeRelease, npmArchives, platform } from './mirror-files.ts';
import { lockedPackages, type NpmPackage } from './mirror-locks.ts';

/** The versions that a mirror can have, by their major version. */
export const nodeVersions = {
  26: { version: '26.15.1', lts: 'Lithium' },
  24: { version: '24.21.0', lts: 'Krypton' },
  22: { version: '22.24.0', lts: 'Jod' },
};

/** Django, gunicorn, WhiteNoise, psycopg2 and dj-database-url. psycopg2 needs libpq5 on the hosts. */
export const djangoWheels = [
  'python3-django',
  'python3-gunicorn',
  'python3-whitenoise',
  'python3-psycopg2',
  'python3-dj-database-url',
  'libjs-jquery',
];

export interface MirrorOptions {
  /** The mirror listens in its network. Default: on loopback. */
  fleet?: Pick<Fleet, 'nodeInLan'>;
  /** Major versions of Node.js. Default: 24. */
  node?: (keyof typeof nodeVersions)[];
  /** Directories with a lock file. Default: none. */
  projects?: string[];
  /** The Debian packages to make wheels of. Default: none. */
  wheels?: string[];
  /** The Debian of these packages. Default: that of `hostTree`. */
  debian?: string;
}

export interface Mirror {
  /** For a manifest's `env`. */
  env: Record<string, string>;
  /** Writes `env` to the host's /etc/claudecluster/build.env. */
  configure(host: Host): Promise<void>;
  /** Adds the packages of the directory's lock files. To add a package manager, install it into a directory with npm. */
  addProject(dir: string): Promise<void>;
  /** Returns the paths that were requested since the last call. */
  takeRequests(): string[];
  /** Like `takeRequests`, but only archives. A build that uses its cache requests none. */
  takeDownloads(): string[];
  stop(): Promise<void>;
}

/** The first call on a machine takes a while, because it makes the files. */
export async function startMirror(options: MirrorOptions = {}): Promise<Mirror> {
  const { fleet, node = [24], projects = [], wheels = [] } = options;
  const dir = mkdtempSync(join(tmpdir(), 'claudecluster-mirror-'));
  const address = fleet === undefined ? '127.0.0.1' : '10.77.0.200';
  const log = join(dir, 'requests');
  writeFileSync(log, '');
  const main = fileURLToPath(new URL('mirror-main.js', import.meta.url));
  const server = spawn(fleet?.nodeInLan ?? process.execPath, [main, dir, address], {
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  const exited = once(server, 'exit');
  const stop = async (): Promise<void> => {
    server.stdin.destroy();
    await exited;
    rmSync(dir, { recursive: true, force: true });
  };
  const [port] = await Promise.race([once(server.stdout, 'data'), exited]);
  const url = `http://${address}:${Number(port)}`;

  const placeOf = (path: string): string => join(dir, encodeURIComponent(path));
  const serveText = (path: string, text: string): void => writeFileSync(placeOf(path), text);
  const serveFile = (path: string, file: string): void => {
    rmSync(placeOf(path), { force: true });
    symlinkSync(file, placeOf(path));
  };

  const versionsOf = new Map<string, Record<string, object>>();
  async function addPackages(packages: NpmPackage[]): Promise<void> {
    const pathOf = ({ name, version }: NpmPackage): string => `/${name}/-/${basename(name)}-${version}.tgz`;
    const needed = packages.filter(isForHosts);
    const archives = await npmArchives(needed.map(({ name, version }) => `${name}@${version}`));
    for (const [at, one] of needed.entries()) serveFile(pathOf(one), archives[at] ?? '');
    for (const one of packages) {
      const { name, version, integrity } = one;
      const versions = versionsOf.get(name) ?? {};
      // Lock files differ in what they say about a package, so their fields add up.
      const known = { ...one, ...versions[version] };
      versions[version] = { ...known, dist: { integrity: integrity ?? known.integrity, tarball: url + pathOf(one) } };
      versionsOf.set(name, versions);
      // pnpm and Yarn refuse a version that is too young.
      const time = Object.fromEntries(Object.keys(versions).map((key) => [key, '2020-01-01T00:00:00.000Z']));
      serveText(`/${name}`, JSON.stringify({ name, versions, time, 'dist-tags': { latest: version } }));
    }
  }
  const addProject = (project: string): Promise<void> => addPackages(lockedPackages(project));

  try {
    if (server.exitCode !== null) throw new Error(`the mirror cannot listen on ${address}`);
    const releases = node.map((major) => nodeVersions[major]);
    const index = releases.map(({ version, lts }) => ({ version: `v${version}`, lts, files: [platform] }));
    serveText('/dist/index.json', JSON.stringify(index));
    for (const { version } of releases) {
      const release = await nodeRelease(version);
      for (const name of readdirSync(release)) serveFile(`/dist/v${version}/${name}`, join(release, name));
    }
    for (const project of projects) await addProject(project);
    for (const file of wheels.length > 0 ? await debianWheels(wheels, options.debian) : []) {
      const name = basename(file);
      serveFile(`/wheels/${name}`, file);
      serveText(
        `/simple/${name.split('-')[0]?.replaceAll('_', '-')}/`,
        `<!DOCTYPE html><a href="/wheels/${name}">${name}</a>`,
      );
    }
  } catch (thrown) {
    await stop();
    throw thrown;
  }

  const env = {
    NODEJS_ORG_MIRROR: `${url}/dist`,
    npm_config_registry: `${url}/`,
    // A lock file may name the registry of this machine.
    npm_config_replace_registry_host: 'always',
    PIP_INDEX_URL: `${url}/simple`,
    PIP_TRUSTED_HOST: address,
    NEXT_TELEMETRY_DISABLED: '1',
  };
  let taken = 0;
  const takeRequests = (): string[] => {
    const paths = readFileSync(log, 'utf8').split('\n').slice(taken, -1);
    taken += paths.length;
    return paths;
  };
  return {
    env,
    async configure(host) {
      const input = Object.entries(env).map(([name, value]) => `${name}=${value}\n`);
      await host.ok(['sh', '-c', 'mkdir -p /etc/claudecluster && cat >/etc/claudecluster/build.env'], {
        input: input.join(''),
      });
    },
    addProject,
    takeRequests,
    takeDownloads: () => takeRequests().filter((path) => /\.(tgz|gz|whl)$/.test(path)),
    stop,
  };
}

/** A package manager goes on without an optional package that it cannot download. */
const isForHosts = ({ name, os = 'linux', cpu = process.arch }: NpmPackage): boolean =>
  os.includes('linux') && cpu.includes(process.arch) && !name.includes('musl');
