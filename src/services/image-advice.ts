/** The remedies for an image that needs what its sandbox lacks, such as another user, a low port or a writable path. Pure. */

import { posix } from 'node:path';
import { isWithin } from '../base/paths.ts';
import type { ReleaseSettings } from '../ports/deployment.ts';
import { isRoot, type KnownImage } from '../ports/images.ts';
import type { SilentPort } from '../ports/services.ts';
import { type DeniedWrite, parseDeniedWrite } from './denied-write.ts';
import { likelyHttpPort } from './http-port.ts';
import {
  bindsForeignAddress,
  lowPortIn,
  needsRoot,
  type Obstacle,
  obstacleIn,
  refusesRoot,
  wantsLowPort,
  withPythonCalls,
} from './image-signs.ts';
import { findRefusedConnections } from './refused-connection.ts';
import { isOpenPath } from './release-writes.ts';
import { isCache } from './writable-paths.ts';

const lowestPort = 1024;
const directoriesMax = 5;
const refusedPortsMax = 5;
/** Any other path would need quotes in the manifest, or could hide commands for the terminal. */
const plainPath = /^[\w./@+-]{1,200}$/;

const onPort = 'make it listen on $PORT, through `run` or a variable in `env`';
const ifSlow = 'If it only starts slowly, raise `ready`.';
/** For an image that exposes no port, in a manifest that expects a server. */
export const ifWorker =
  'If it is a worker that serves nothing, remove `domain`, `internal`, `health` and the top-level `port`.';
const addressAdvice =
  "it uses an address that its own network lacks, such as that of the host's name. Make it listen on 0.0.0.0.";
const skipEntrypoint =
  "set `entrypoint: []` under `image`, and name the program in `run`. That also skips the entrypoint's other steps, such as writing a configuration or migrating a database.";

const obstacleAdvice: Record<Obstacle, string> = {
  's6-overlay': `it starts with s6-overlay, which must be process 1, and an image never is. Use an image without s6-overlay, such as the application's official one. Or ${skipEntrypoint}`,
  'process 1': `its init system must be process 1, which an image never is. Use an image without it. Or ${skipEntrypoint}`,
  s6: 'it starts its programs with s6, which must write to its own directory. List that under `writable`.',
  tar: 'its GNU tar cannot unpack, because the sandbox blocks the system call openat2. Unpack in the Dockerfile, or use `bsdtar` (package libarchive-tools) or `busybox tar`.',
  'set-id':
    'a change of mode was refused. The sandbox forbids the set-user-ID and set-group-ID bits, as in `chmod g+s` or `chmod 2775`. An image has one user and one group, so leave those bits out.',
  'log of process 1': 'it cannot log to /proc/1/fd on this host. Make it write to /dev/stdout or /dev/stderr.',
  'own name':
    'it cannot resolve its host name. An image has the name and the /etc/hosts of its host, so add the line `127.0.1.1 NAME` there, with the name that `hostname` prints. If the release is blocked, deploy it with --again.',
};
/** Their image cannot start at all, so advice on its other lines would mislead. */
const initSystems: Obstacle[] = ['s6-overlay', 'process 1', 's6'];

/** A reference may be written as a plain value, which has no room for a setting. */
function portLine(port: number, { origin, port: present }: KnownImage): string {
  const example = origin !== undefined && present === undefined ? ` (\`image: {ref: …, port: ${port}}\`)` : '';
  return `\`port: ${port}\` under \`image\`${example}`;
}

/** @param silent from the last health check */
export function adviseOnImagePort(
  silent: SilentPort | undefined,
  { image, port, quorum }: Partial<ReleaseSettings>,
): string[] {
  if (image === undefined || silent === undefined) return [];
  const checked = silent.port;
  const actual = likelyHttpPort(silent.others);
  if (image.port !== undefined) return [adviseOnOwnPort(image, actual)];
  if (quorum !== undefined) return [adviseOnMemberPort(actual)];
  if (port && port !== checked)
    return [
      `the check uses port ${checked}, because \`health\` names it or \`dev up\` has assigned it in place of \`port\`. Write ${portLine(actual ?? port, image)}, or ${onPort}.`,
    ];
  if (actual !== undefined)
    return [`it listens on port ${actual} instead of $PORT. Write ${portLine(actual, image)}, or ${onPort}.`];
  const exposed = likelyHttpPort(image.exposed?.filter((one) => one !== checked) ?? []);
  const remedy =
    exposed === undefined
      ? 'Write its port as `port` under `image`'
      : `It exposes ${exposed}, so write ${portLine(exposed, image)}`;
  return [`it does not listen on $PORT. ${remedy}, or ${onPort}. ${otherCauses(image)}`];
}

const otherCauses = ({ exposed = [] }: KnownImage): string => (exposed.length > 0 ? ifSlow : `${ifSlow} ${ifWorker}`);

/** Another port may be that of an inner server, whose HTTP server has not started. */
function adviseOnOwnPort(image: KnownImage, actual: number | undefined): string {
  if (actual !== undefined)
    return `it listens on port ${actual}, but \`image.port\` is ${image.port}. If ${actual} is its HTTP port, write ${portLine(actual, image)}.`;
  const exposed = likelyHttpPort(image.exposed ?? []);
  const remedy =
    exposed === undefined || exposed === image.port
      ? ''
      : ` It exposes ${exposed}, so try ${portLine(exposed, image)}.`;
  return `it does not listen on port ${image.port}, which \`image.port\` names.${remedy} ${otherCauses(image)}`;
}

/** The members of a quorum cannot have `image.port`. */
const adviseOnMemberPort = (actual: number | undefined): string =>
  actual === undefined
    ? `it does not listen on $PORT. Correct \`port\`, or ${onPort}. ${ifSlow}`
    : `it listens on port ${actual} instead of $PORT. Set \`port: ${actual}\` in the manifest, or ${onPort}.`;

/** `output` has no colours. With `hidesPath`, the sentences quote nothing of it but the number of a port. */
export function adviseOnImage(output: readonly string[], image: KnownImage, hidesPath: boolean): string[] {
  const obstacles = [...new Set(output.flatMap((text) => obstacleIn(text) ?? []))];
  const init = initSystems.find((name) => obstacles.includes(name));
  if (init !== undefined) return [obstacleAdvice[init]];

  const withoutRoot = withPythonCalls(output).filter((text) => isRoot(image) || !needsRoot(text));
  const writes = withoutRoot.flatMap((text) => parseDeniedWrite(text, 'image') ?? []);
  return [
    ...adviseOnUser(withPythonCalls(output), image),
    ...obstacles.map((name) => obstacleAdvice[name]),
    ...(image.port === undefined ? adviseOnLowPort(output, image) : adviseOnHostPorts(output, image)),
    ...(image.port !== undefined && output.some(bindsForeignAddress) ? [addressAdvice] : []),
    ...(writes.length > 0 ? adviseOnWrites(hidesPath ? [] : writes, image) : []),
  ];
}

function adviseOnUser(output: readonly string[], image: KnownImage): string[] {
  if (!isRoot(image)) return output.some(needsRoot) ? ['it needs root. Write `user: root` under `image`.'] : [];
  const refusal = output.findLast(refusesRoot);
  if (refusal === undefined) return [];
  // Every user owns all files, but PostgreSQL names its superuser after this one.
  const user = /initdb|pg_ctl|postgres/i.test(refusal) ? 'postgres' : '1000';
  return [
    `it refuses to run as root, and a change of user has no effect in an image. Write \`user: ${user}\` under \`image\`, or the name of another ordinary user.`,
  ];
}

function adviseOnLowPort(output: readonly string[], image: KnownImage): string[] {
  const signs = output.filter(wantsLowPort);
  if (signs.length === 0) return [];
  const named = likelyHttpPort(signs.flatMap((text) => lowPortIn(text) ?? []));
  const port = named ?? likelyHttpPort(image.exposed?.filter((one) => one < lowestPort) ?? []) ?? 80;
  return [
    `on the host's network, an image cannot listen on a port below ${lowestPort}. Write ${portLine(port, image)}, which gives it a network of its own, or ${onPort}.`,
  ];
}

function adviseOnHostPorts(output: readonly string[], { port, hostPorts = [], defaults }: KnownImage): string[] {
  const refusals = findRefusedConnections(output);
  const refused = refusals.flatMap((one) => (one.to === 'loopback' ? one.port : []));
  const added = [...new Set(refused)].filter((one) => one !== port && !hostPorts.includes(one)).slice(-refusedPortsMax);
  const why = 'The image has its own loopback';
  // The manifest needs its own `port` beside them.
  const ownPort = defaults?.includes('port') ? ` and \`port: ${port}\`` : '';
  const lineWith = (more: (number | string)[]): string =>
    `\`hostPorts: [${[...hostPorts, ...more].join(', ')}]\`${ownPort} under \`image\``;
  if (added.length > 0)
    return [
      `a connection to port ${added.join(', ')} on localhost was refused. ${why}. If that server runs on the host, write ${lineWith(added)}. If it is part of the image, it has not started.`,
    ];
  if (refusals.length === 0 || refusals.some(({ to }) => to !== 'unknown')) return [];
  return [
    `a connection was refused. ${why}. If that server runs on the host's localhost, add its port: ${lineWith(['PORT'])}.`,
  ];
}

function adviseOnWrites(writes: DeniedWrite[], { workdir = '/', writable, data }: KnownImage): string[] {
  const resolve = (path: string): string => posix.resolve(workdir, path);
  const named = writes.flatMap(({ path, target }) =>
    path && plainPath.test(path) ? { path: resolve(path), target } : [],
  );
  if (named.length === 0)
    return [
      "it cannot write a file, because the image is read-only. List its directory in the manifest: under `data` if its files must survive deployments, or under `writable` for a cache. It is usually the image's VOLUME, or what its documentation mounts with `docker run -v`.",
    ];

  const denied = named.filter(({ path }) => !isOpenPath(path, { workdir, writable, data }));
  const last = denied.at(-1);
  if (last === undefined) return [];
  const problem = `it cannot write ${last.path}, because the image is read-only`;
  const contains = (dir: string, paths: string[]): boolean => paths.some((path) => isWithin(resolve(path), dir));
  const canList = (dir: string): boolean => dir !== '/' && !contains(dir, data);
  if (!canList(directoryOf(last)))
    return [
      `${problem}. Make it write to /tmp, or to a directory of its own that you list under \`data\`, or under \`writable\` for a cache.`,
    ];

  const added = [...new Set(denied.map(directoryOf))].filter(canList).slice(-directoriesMax);
  const lineOf = (field: string, listed: string[], more: string[]): string => {
    const outermost = [...listed, ...more].filter((path) => !more.some((dir) => dir !== path && contains(dir, [path])));
    return `\`${field}: [${outermost.join(', ')}]\``;
  };
  const kept = added.filter((dir) => denied.some((write) => directoryOf(write) === dir && !isRecreated(write)));
  const caches = added.filter((dir) => !kept.includes(dir));
  const allWritable = lineOf('writable', writable, added);
  // `data` around the code or the system would keep their first version forever.
  const holdsSystem = (dir: string): boolean => contains(dir, ['/etc', '/usr/lib', '/var/lib', ...writable]);
  const canKeep = !added.some((dir) => contains(dir, [workdir]) || holdsSystem(dir));
  const ownDirectory = 'move them to a directory of their own, and list that under `data`';
  if (kept.length === 0) {
    const toKeep = canKeep ? `set ${lineOf('data', data, added)} instead` : ownDirectory;
    return [`${problem}. Set ${allWritable} in the manifest. If those files must survive deployments, ${toKeep}.`];
  }
  const toDiscard = `If each deployment may discard them, set ${allWritable}`;
  if (!canKeep) {
    // Some images keep all their state in the WORKDIR, and only the plan knows their volumes.
    const mayBeVolume = kept.includes(workdir) && !holdsSystem(workdir);
    const inPlace = `set ${lineOf('data', data, [workdir])} if that directory is a VOLUME or has no code. Otherwise `;
    return [
      `${problem}. To keep its files, ${mayBeVolume ? inPlace : ''}${ownDirectory}. ${toDiscard} in the manifest.`,
    ];
  }
  const apart = caches.filter((dir) => !kept.some((outer) => isWithin(dir, outer)));
  const lines = [lineOf('data', data, kept), ...(apart.length > 0 ? [lineOf('writable', writable, apart)] : [])];
  return [`${problem}. To keep its files, set ${lines.join(' and ')} in the manifest. ${toDiscard} instead.`];
}

/** Entrypoints render such configuration at each start. `data` would keep the rest of it from the first image. */
const renderedConfiguration = /^(\/usr\/local)?\/etc\/((nginx|apache2|httpd|php\d*)(\/|$)|.*\.d$)/;
/** Elsewhere a pid file may lie beside the state. Apache adds a random suffix until it has written the file. */
const lonePidFile = /\/(logs?|run)\/[^/]+\.pid(\.\w+)?$/;

function isRecreated(write: DeniedWrite & { path: string }): boolean {
  const dir = directoryOf(write);
  return isCache(dir) || renderedConfiguration.test(dir) || lonePidFile.test(write.path);
}

/** A server creates several directories in its own part of /var, and reports only the first. */
function directoryOf({ path, target }: DeniedWrite & { path: string }): string {
  const dir = target === 'directory' ? path : posix.dirname(path);
  return /^\/var\/(cache|lib|log|spool)\/[^/]+/.exec(dir)?.[0] ?? dir;
}
