/** The remedies for an image that needs what its sandbox lacks, such as another user or a low port. Pure. */

import type { ReleaseSettings } from '../ports/deployment.ts';
import { isRoot, type KnownImage } from '../ports/images.ts';
import type { SilentPort } from '../ports/services.ts';
import { likelyHttpPort } from './http-port.ts';
import {
  bindsForeignAddress,
  lowPortIn,
  meetsReadOnlyImage,
  needsRoot,
  type Obstacle,
  obstacleIn,
  refusesRoot,
  wantsLowPort,
  withPythonCalls,
} from './image-signs.ts';
import { findRefusedConnections } from './refused-connection.ts';

const lowestPort = 1024;
const refusedPortsMax = 5;

const onPort = 'make it listen on $PORT, through `run` or a variable in `env`';
const ifSlow = 'If it only starts slowly, raise `ready`.';
/** For an image that exposes no port, in a manifest that expects a server. */
export const ifWorker =
  'If it is a worker that serves nothing, remove `domain`, `internal`, `health` and the top-level `port`.';
const addressAdvice =
  "it uses an address that its own network lacks, such as that of the host's name. Make it listen on 0.0.0.0.";
const readOnlyAdvice =
  'this release of the image is read-only. Deploy it without `image.readOnly`, or list the directory under `data` or `writable`.';
const skipEntrypoint =
  "set `entrypoint: []` under `image`, and name the program in `run`. That also skips the entrypoint's other steps, such as writing a configuration or migrating a database.";

const obstacleAdvice: Record<Obstacle, string> = {
  's6-overlay': `it starts with s6-overlay, which must be process 1, and an image never is. Use an image without s6-overlay, such as the application's official one. Or ${skipEntrypoint}`,
  'process 1': `its init system must be process 1, which an image never is. Use an image without it. Or ${skipEntrypoint}`,
  tar: 'its GNU tar cannot unpack, because the sandbox blocks the system call openat2. Unpack in the Dockerfile, or use `bsdtar` (package libarchive-tools) or `busybox tar`.',
  'set-id':
    'a change of mode was refused. The sandbox forbids the set-user-ID and set-group-ID bits, as in `chmod g+s` or `chmod 2775`. An image has one user and one group, so leave those bits out.',
  'log of process 1': 'it cannot log to /proc/1/fd on this host. Make it write to /dev/stdout or /dev/stderr.',
  'own name':
    'it cannot resolve its host name. An image has the name and the /etc/hosts of its host, so add the line `127.0.1.1 NAME` there, with the name that `hostname` prints. If the release is blocked, deploy it with --again.',
};
/** Their image cannot start at all, so advice on its other lines would mislead. */
const initSystems: Obstacle[] = ['s6-overlay', 'process 1'];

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

/** `output` has no colours. The sentences quote nothing of it but the number of a port. */
export function adviseOnImage(output: readonly string[], image: KnownImage): string[] {
  const obstacles = [...new Set(output.flatMap((text) => obstacleIn(text) ?? []))];
  const init = initSystems.find((name) => obstacles.includes(name));
  if (init !== undefined) return [obstacleAdvice[init]];

  return [
    ...adviseOnUser(withPythonCalls(output), image),
    ...obstacles.map((name) => obstacleAdvice[name]),
    ...(image.port === undefined ? adviseOnLowPort(output, image) : adviseOnHostPorts(output, image)),
    ...(image.port !== undefined && output.some(bindsForeignAddress) ? [addressAdvice] : []),
    ...(output.some((text) => meetsReadOnlyImage(text) && (isRoot(image) || !needsRoot(text))) ? [readOnlyAdvice] : []),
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
