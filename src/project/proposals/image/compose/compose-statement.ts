/** Finds what the Compose services that build a Dockerfile say about its image. */
import { resolve } from 'node:path';
import { asServiceName, proposeName } from '../../proposal-text.ts';
import type { Extra } from '../../propose-extras.ts';
import {
  type ImageCheck,
  listText,
  type Mount,
  type Neighbour,
  notesOnBuildArguments,
  notesOnLeftOut,
  pathInProject,
  type Statement,
  type Statements,
  sizeOf,
} from '../image-statement.ts';
import type { ComposeProject, ProjectService } from './compose-project.ts';
import type { ComposeMount, ComposePort } from './compose-schema.ts';

/** The servers that a host can provide, by the last part of their image's name. */
const servers = [
  {
    image: /^(postgres(ql)?|postgis|pgvector)$/,
    product: 'PostgreSQL',
    variable: 'DATABASE_URL',
    extra: { name: 'database', value: 'postgres' },
  },
  { image: /^(redis|valkey)$/, product: 'Redis', variable: 'REDIS_URL', extra: { name: 'redis', value: 'true' } },
] as const;

/** Keys of a service that change how its image runs, with what replaces each. A command may have a secret. */
const keysLeftOut: Record<string, string> = {
  command: 'write it as `run` if production needs it',
  entrypoint: 'write it as `entrypoint` under `image` if production needs it',
  working_dir: 'set WORKDIR in the Dockerfile',
  user: 'write it as `user` under `image` if production needs it',
  pre_start: 'write it as `releaseCommand`',
  post_start: 'run it from the start script, or as `afterCommand`',
  pre_stop: 'let the application do that when it gets its stop signal',
  secrets: 'set them as variables with `claudecluster secrets set`',
  configs: 'copy them into the image',
  volumes_from: 'list those volumes under `data`',
  ...Object.fromEntries(
    ['privileged', 'cap_add', 'devices'].map((key) => [key, 'an image has no privileges on its host']),
  ),
  ...Object.fromEntries(
    ['secrets', 'ssh', 'additional_contexts'].map((key) => [
      `build.${key}`,
      'run the builder yourself, and deploy its archive',
    ]),
  ),
};

const imageNameOf = ({ image }: ProjectService): string => /([^/:@]+)(:[^/@]*)?(@.*)?$/.exec(image ?? '')?.[1] ?? '';

const tcpPortsOf = (ports: ComposePort[]): number[] =>
  ports
    .filter(({ target, protocol }) => protocol === 'tcp' && target >= 1 && target <= 65_535)
    .map(({ target }) => target);

const portsOf = ({ ports, expose }: ProjectService): number[] => tcpPortsOf(ports?.length ? ports : (expose ?? []));

/** A later file cannot remove a published port without a tag, so one entry with an address keeps the port private. */
function publicPortsOf({ ports, network_mode }: ProjectService): Statement['publicPorts'] {
  if (network_mode === 'host') return 'all';
  const bound = tcpPortsOf((ports ?? []).filter(({ address }) => !['', '0.0.0.0', '::'].includes(address)));
  return tcpPortsOf(ports ?? []).filter((port) => !bound.includes(port));
}

/** A server has ports, and a worker of the same image has its own command. */
const rankOf = (service: ProjectService): number =>
  (service.isDevelopment ? 4 : 0) + (portsOf(service).length > 0 ? 0 : 2) + (service.command ? 1 : 0);

function mountOf({ type, source, target, isReadOnly }: ComposeMount): Mount {
  if (source === undefined || isReadOnly) return { kind: 'other', target };
  if (type === 'volume') return { kind: 'volume', target };
  const path = type === 'bind' ? pathInProject(source) : undefined;
  return path === undefined ? { kind: 'other', target } : { kind: 'project', target, source: path };
}

/** Compose replaces `$NAME` itself, and passes `$$` on as `$`. */
function commandOf([form, ...words]: string[]): ImageCheck['command'] {
  if (form === undefined) return { kind: 'inherited' };
  if (form === 'NONE') return { kind: 'disabled' };
  const written = form === 'CMD-SHELL' ? ['/bin/sh', '-c', words.join(' ')] : words;
  const hasVariables = written.some((word) => /\$[\w{]/.test(word.replaceAll('$$', '')));
  return { kind: hasVariables ? 'template' : 'command', argv: written.map((word) => word.split('$$').join('$')) };
}

function checkOf(file: string, { healthcheck }: ProjectService): ImageCheck | undefined {
  if (!healthcheck) return undefined;
  const { test, disable, ...timings } = healthcheck;
  return {
    source: `the healthcheck in ${file}`,
    command: commandOf(disable === 'true' ? ['NONE'] : (test ?? [])),
    timings: Object.fromEntries(Object.entries(timings).map(([key, value = '']) => [key.replace('_', '-'), value])),
  };
}

function isUsedBy({ depends_on, links, environment }: ProjectService, neighbour: string): boolean {
  const values = Object.values(environment ?? {}).map(({ text }) => text);
  const texts = [...Object.keys(depends_on ?? {}), ...(links ?? []), ...values];
  return texts.some((text) => text.split(/[^\w.-]+/).includes(neighbour));
}

function describeNeighbours(
  file: string,
  own: ProjectService[],
  others: ProjectService[],
): Pick<Statement, 'neighbours' | 'extras' | 'notes'> {
  // Beside a second application, a server may belong to that one alone.
  const isShared = others.some(({ build }) => build);
  const neighbours: Neighbour[] = [];
  const extras: Extra[] = [];
  const missing: string[] = [];
  for (const neighbour of others) {
    const { name, container_name, hostname } = neighbour;
    const hosts = [name, container_name ?? [], hostname ?? []].flat();
    const server = servers.find(({ image }) => image.test(imageNameOf(neighbour)));
    const isFree = server !== undefined && !extras.some((extra) => extra.name === server.extra.name);
    if (!isFree || (isShared && !own.some((service) => isUsedBy(service, name)))) {
      neighbours.push({ hosts, replacement: undefined });
      missing.push(name);
      continue;
    }
    const reason = `${file} has ${server.product} as ${listText([name])}.`;
    const advice = `${reason} \`${server.extra.name}\` replaces it and starts empty. \`claudecluster setup\` installs ${server.product}, and the application gets ${server.variable}.`;
    neighbours.push({ hosts, replacement: server.extra.name });
    extras.push({ ...server.extra, reason, purpose: `give it ${server.product} on its host`, advice });
  }
  const note = `The proposal does not provide ${listText(missing)} of ${file}. Deploy or rent those that the application needs, and give it their addresses. For one on the host's 127.0.0.1, list its port in \`hostPorts\` under \`image\`.`;
  return { neighbours, extras, notes: missing.length > 0 ? [note] : [] };
}

function notesOnEnvFiles(dir: string, file: string, { env_file = [] }: ProjectService): string[] {
  const missing = env_file.map(({ path }) => path).filter((path) => sizeOf(dir, path) === undefined);
  if (missing.length === 0) return [];
  return [
    `${file} reads variables from ${listText(missing)}, which the project lacks. Set those that production needs in \`env\`, or with \`claudecluster secrets set\`.`,
  ];
}

/** @param own the services of the image, the server first */
function statementOf(dir: string, project: ComposeProject, own: [ProjectService, ...ProjectService[]]): Statement {
  const { title: file, services } = project;
  const [service, ...workers] = own;
  const others = services.filter((other) => !own.includes(other));
  const { neighbours, extras, notes: notesOnNeighbours } = describeNeighbours(file, own, others);
  // Another stage or command may listen on another port than the deployed image, and have another check.
  const runsAsDeployed = !service.isDevelopment && !service.command;
  const check = checkOf(file, service);
  const notes = [
    ...notesOnNeighbours,
    ...notesOnBuildArguments(file, Object.keys(service.build?.args ?? {})),
    ...notesOnLeftOut(`${listText([service.name])} in ${file}`, service, keysLeftOut),
    ...notesOnEnvFiles(dir, file, service),
  ];
  if (workers.length > 0)
    notes.push(
      `${file} also runs this Dockerfile as ${listText(workers.map(({ name }) => name))}. Copy the commands that you need to \`processes\` and \`releaseCommand\`.`,
    );
  if (check !== undefined && !runsAsDeployed)
    notes.push(`The proposal leaves out ${check.source}, because it checks another command or stage.`);
  return {
    file,
    build: service.imageBuild,
    ports: runsAsDeployed ? portsOf(service) : [],
    doubtfulPorts: service.isDevelopment ? [] : portsOf(service),
    publicPorts: publicPortsOf(service),
    healthPath: undefined,
    check: runsAsDeployed ? check : undefined,
    mounts: own.flatMap(({ volumes }) => volumes?.map(mountOf) ?? []),
    variables: service.environment ?? {},
    neighbours,
    stop: { signal: service.stop_signal ?? undefined, timeout: service.stop_grace_period ?? undefined },
    extras,
    notes,
  };
}

export function findComposeStatements(dir: string, project: ComposeProject, dockerfile: string): Statements {
  const { title, services, notes, unreadFile } = project;
  // A project that publishes its image often runs that one, such as acme/shop. A name without an owner is an official image.
  const isBuilt = services.some(({ build, imageBuild }) => build ?? imageBuild);
  const ownNames = isBuilt ? [] : [proposeName(dir), asServiceName(resolve(dir))];
  const isPublished = (service: ProjectService): boolean =>
    ownNames.includes(asServiceName(imageNameOf(service))) && service.image?.includes('/') === true;
  const building = services.filter((service) => service.imageBuild?.dockerfile === dockerfile || isPublished(service));
  // A worker may name only the built image.
  const sharesImage = ({ build, image }: ProjectService): boolean =>
    !build && Boolean(image) && building.some((service) => service.image === image);
  const [server, ...workers] = services
    .filter((service) => building.includes(service) || sharesImage(service))
    .sort((one, other) => rankOf(one) - rankOf(other));
  if (server === undefined) {
    const note = `No service that ${title} starts builds ${listText([dockerfile])}, so the proposal takes nothing from there. If the application needs volumes, list their directories under \`data\`.`;
    return { statements: [], notes: services.length > 0 ? [note, ...notes] : notes, unreadFile };
  }
  // Another stage of the Dockerfile is another image, with its own volumes.
  const ofSameStage = workers.filter(({ build }) => !build || build.target === server.build?.target);
  return { statements: [statementOf(dir, project, [server, ...ofSameStage])], notes };
}
