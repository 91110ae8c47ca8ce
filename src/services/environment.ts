/** The environment of a release's programs: the service, its checks and its jobs. */

import { existsSync, readdirSync, rmSync } from 'node:fs';
import { dirname, isAbsolute, join } from 'node:path';
import { hostAndPort } from '../base/address.ts';
import { orElse, quietly } from '../base/files.ts';
import { readUserTextOrNull } from '../base/user-text.ts';
import { type ImageSettings, imageDefaultPath, imageState, withoutImageRoot } from '../ports/images.ts';
import type { ServiceSpec } from '../ports/services.ts';
import { type NodeMajor, readNodeMajor } from '../release/host-node.ts';
import { loopbackUrlOf } from '../release/parts.ts';
import { readServiceVersion } from '../release/service-tree.ts';
import { readMembers } from './assignment.ts';
import { nodeDirectory } from './build-protocol.ts';
import type { DatabaseAccess } from './database-access.ts';
import { type Accesses, databaseAddress } from './database-access.ts';
import {
  byKind,
  type DatabaseFields,
  type DatabaseKind,
  type DatabasePaths,
  type Engine,
  enginesOf,
  usedEngines,
} from './databases.ts';
import { readEnvFile } from './env-file.ts';
import { expandValues } from './expand.ts';
import { innerTargetVariables } from './network.ts';
import { postgresVariables } from './postgres.ts';
import { rulesOf } from './spec-format.ts';

export type Variables = Record<string, string>;

export interface EnvironmentInput {
  spec: ServiceSpec;
  /** buildHash. */
  release: string;
  /** The release's directory. With it, PATH has the Node.js that the release has brought, or asks for. */
  dir?: string;
  /** The base directory. With it, a release without `database` gets the database of an earlier one. */
  base?: string;
  /** The state directory. */
  state: string;
  envFile: string;
  port: number | null;
  secrets: Variables;
  /** Without its entry, the URL of PostgreSQL names its Unix socket, and Redis has none. */
  access?: Accesses;
  /** What the host sets unless the service does: PATH, and the variables of `nodeVariables` and `memberVariables`. */
  host: Variables;
  /** Where the host's proxy listens for HTTP. Default: port 80. */
  proxyHttp?: string | undefined;
  /** With it, the variables are those inside this image. `state` and `dir` are still paths of the host. */
  image?: ImageSettings | undefined;
}

/** Throws an Error if the values with `expand` are too large. */
export function serviceEnvironment({
  spec,
  release,
  dir,
  base,
  state,
  envFile,
  port,
  secrets,
  access = {},
  host,
  proxyHttp,
  image,
}: EnvironmentInput): Variables {
  const given = { ...readEnvFile(envFile).values, ...secrets };
  const own = { ...spec.env, ...spec.expand, ...given };
  const used = usedEngines({ base, state }, spec).filter((one) => spec[one.field] || !(one.urlVariable in own));
  const network = image && spec.network;
  const ownPort = network?.port ?? port;
  const seenState = image === undefined ? state : imageState;
  const ofDatabases = databaseVariables(used, seenState, access);
  const defaults = {
    ...(image === undefined
      ? directoryDefaults(withNodeOf(dir, host), spec, state)
      : imageDefaults(host, image, dir ?? release)),
    ...ofDatabases,
    ...releaseVariables(spec, release, dir),
    ...spec.env,
  };
  const overrides = {
    ...given,
    // A later edit of the environment file must not split the processes between two databases.
    ...Object.fromEntries(enginesOf(spec).map(({ urlVariable }) => [urlVariable, ofDatabases[urlVariable] ?? ''])),
    ...(network ? innerTargetVariables(spec) : targetVariables(spec, proxyHttp)),
    STATE_DIRECTORY: seenState,
    ...(ownPort === null ? {} : { PORT: String(ownPort) }),
  };
  const all: Variables = { ...defaults, ...expandValues(spec.expand ?? {}, defaults, overrides), ...overrides };
  if (dir === undefined || !spec.built?.node) return all;
  // Native modules were compiled for this Node.js, so it also precedes a PATH that the service sets.
  return { ...all, PATH: [join(dir, nodeDirectory, 'bin'), all.PATH].filter(Boolean).join(':') };
}

const directoryDefaults = (host: Variables, spec: ServiceSpec, state: string): Variables => ({
  ...host,
  LANG: 'C.UTF-8',
  HOME: state,
  // Python would write __pycache__ into the release, and hold back its output. An adopted unit has the same path for
  // all releases, so a cache could confuse them.
  ...(!rulesOf(spec).cachesBytecode || spec.unit !== undefined
    ? { PYTHONDONTWRITEBYTECODE: '1' }
    : { PYTHONPYCACHEPREFIX: bytecodeRoot(state) }),
  PYTHONUNBUFFERED: '1',
});

/** These describe files or users that an image does not have. */
const onlyOnHost = /^(PATH|HOME|USER|LOGNAME|SHELL|PWD|TMPDIR|LANG|LC_\w+|CREDENTIALS_DIRECTORY|MEMORY_PRESSURE_\w+)$/;

function imageDefaults(host: Variables, image: ImageSettings, dir: string): Variables {
  const userPrograms = image.env.PATH?.split(':').find((path) => /\/\.local\/bin\/?$/.test(path));
  return {
    PATH: imageDefaultPath,
    LANG: 'C.UTF-8',
    USER: image.user.name,
    LOGNAME: image.user.name,
    // The sources have the same paths in all releases, so each release has its own cache.
    PYTHONPYCACHEPREFIX: join(bytecodeRoot(imageState), dir),
    PYTHONUNBUFFERED: '1',
    // Python would look for the packages of `pip install --user` below our HOME.
    ...(userPrograms && { PYTHONUSERBASE: dirname(userPrograms) }),
    ...image.env,
    ...Object.fromEntries(Object.entries(host).filter(([name]) => !onlyOnHost.test(name))),
    HOME: homeIn(image),
  };
}

/** A service without the image's defaults ignores a HOME that the image has set for root, unless the manifest lists it. */
export function homeIn({ env: { HOME: home }, user, places }: ImageSettings): string {
  if (!home) return imageState;
  const isListed = Object.values(places).some((place) => `${home}/`.startsWith(`${withoutImageRoot(place)}/`));
  return user.isSubstitute && !user.ignoresChanges && !isListed ? imageState : home;
}

const redisVariables = ({ port, password }: DatabaseAccess): Variables => ({
  // With an empty user, redis-cli and some libraries fail to log in. Without a path, an application can append /1.
  REDIS_URL: `redis://default:${password}@${databaseAddress}:${port}`,
  CLAUDECLUSTER_REDIS_HOST: databaseAddress,
  CLAUDECLUSTER_REDIS_PORT: String(port),
  CLAUDECLUSTER_REDIS_USER: 'default',
  CLAUDECLUSTER_REDIS_PASSWORD: password,
});

const variablesOf: Record<DatabaseKind, (state: string, access: DatabaseAccess | undefined) => Variables> = {
  postgres: postgresVariables,
  redis: (_, access) => (access ? redisVariables(access) : {}),
};

const databaseVariables = (used: Engine[], state: string, access: Accesses): Variables =>
  Object.assign({}, ...used.map(({ kind }) => variablesOf[kind](state, access[kind])));

/** The variables of a release's databases with placeholders, for `requires`. The host checks it before they have ports. */
export function promisedVariables(paths: DatabasePaths, spec: DatabaseFields): Variables {
  const placeholders = byKind(() => ({ port: 0, password: 'placeholder' }));
  return databaseVariables(usedEngines(paths, spec), paths.state, placeholders);
}

/** The URLs of `uses`. They replace secrets of the same names, which staging may have copied from production. */
export const targetVariables = ({ uses = {} }: ServiceSpec, proxy: string | undefined): Variables =>
  Object.fromEntries(Object.entries(uses).map(([variable, service]) => [variable, loopbackUrlOf(service, proxy)]));

/** This process's own PATH comes first, because in `dev up` it locates the user's interpreters. */
export function defaultPath(nodeDir = dirname(process.execPath)): string {
  const dirs = [...(process.env.PATH ?? '').split(':'), nodeDir, '/usr/local/bin', '/usr/bin', '/bin'];
  return [...new Set(dirs.filter(isAbsolute))].join(':');
}

/** The PATH of sandboxes on an installed host. The package's `tar` precedes the system's, and its Node.js comes last. */
export function installedPath(packageDir: string): string {
  const dirs = defaultPath('/usr/bin').split(':');
  dirs.splice(dirs.indexOf('/usr/bin'), 0, join(packageDir, 'shims'));
  return [...dirs, packagedNodeDir(packageDir, 24)].join(':');
}

/** A directory with nothing but that `node` of the package. */
export const packagedNodeDir = (packageDir: string, major: NodeMajor): string =>
  join(packageDir, major === 24 ? 'bin' : `bin${major}`);

/**
 * Replaces the package's Node.js at the end of an `installedPath` with the one that the release or source in `dir` asks
 * for. Any other PATH stays as it is. Throws ClusterError 'release-invalid'.
 */
export function withNodeOf(dir: string | undefined, host: Variables): Variables {
  const dirs = host.PATH?.split(':') ?? [];
  const packageDir = dirname(dirs.at(-1) ?? '');
  if (dir === undefined || !dirs.includes(join(packageDir, 'shims'))) return host;
  return { ...host, PATH: dirs.with(-1, packagedNodeDir(packageDir, readNodeMajor(dir))).join(':') };
}

/** The commit comes from the stamp in the release's `dir`, which the hash does not cover. Never throws. */
export function releaseVariables({ name, version }: ServiceSpec, release: string, dir: string | undefined): Variables {
  const commit = dir === undefined ? '' : orElse(() => readServiceVersion(dir).gitCommit, '');
  return {
    CLAUDECLUSTER_SERVICE: name,
    CLAUDECLUSTER_VERSION: version,
    CLAUDECLUSTER_RELEASE: release,
    ...commitVariable(commit),
  };
}

export const commitVariable = (commit: string): Variables => (commit === '' ? {} : { CLAUDECLUSTER_COMMIT: commit });

/**
 * The node's name and the address at which other nodes reach it, without a port. The guard runs before every start, so
 * it reads the configuration without a YAML parser. A value that it cannot find is omitted. Never throws.
 */
export function nodeVariables(configFile: string): Variables {
  const text = orElse(() => readUserTextOrNull(configFile), null) ?? '';
  // The first setting has the indentation of the top level.
  const indent = /^( *)["']?\w/m.exec(text)?.[1] ?? '';
  const setting = (key: string): string | undefined =>
    new RegExp(`^${indent}["']?${key}["']?\\s*:\\s+["']?([\\w.:[\\]-]+)`, 'm').exec(text)?.[1];
  const [node, address] = [setting('nodeId'), setting('advertise') ?? setting('listen')];
  return {
    ...(node && { CLAUDECLUSTER_NODE: node }),
    ...(address && { CLAUDECLUSTER_ADDRESS: hostAndPort(address).host }),
  };
}

/** CLAUDECLUSTER_MEMBERS, if the assignment in this base directory has members. Never throws. */
export function memberVariables(base: string): Variables {
  const members = readMembers(base).map(({ nodeId, host }) => `${nodeId}=${host}`);
  return members.length === 0 ? {} : { CLAUDECLUSTER_MEMBERS: members.join(',') };
}

/** Python repeats the absolute path of each source file below it. All releases share the standard library's part. */
const bytecodeRoot = (state: string): string => join(state, '.claudecluster-bytecode');

/** Deletes the bytecode of the releases that are no longer in the directory `releases`. Never throws. */
export function pruneBytecode(state: string, releases: string): void {
  quietly(() => {
    const cached = join(bytecodeRoot(state), releases);
    for (const name of readdirSync(cached))
      if (!existsSync(join(releases, name))) rmSync(join(cached, name), { recursive: true, force: true });
  });
}
