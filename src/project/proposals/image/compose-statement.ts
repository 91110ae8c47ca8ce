/** Finds what the Compose services that build a Dockerfile say about its image. */

import { proposeName } from '../proposal-text.ts';
import type { Extra } from '../propose-extras.ts';
import { type ComposeFile, type ComposeService, readComposeFiles } from './compose-file.ts';
import { listText, notesOnBuildArguments, type Statement, type Statements } from './image-statement.ts';

type Named = [name: string, service: ComposeService];

/** The servers that a host can provide, by the last part of their image's name. */
const servers: { image: RegExp; product: string; variable: string; extra: Pick<Extra, 'name' | 'value'> }[] = [
  {
    image: /^(postgres(ql)?|postgis|pgvector)$/,
    product: 'PostgreSQL',
    variable: 'DATABASE_URL',
    extra: { name: 'database', value: 'postgres' },
  },
  { image: /^(redis|valkey)$/, product: 'Redis', variable: 'REDIS_URL', extra: { name: 'redis', value: 'true' } },
];

/** Keys of a service that change how its image runs, with what replaces each. */
const keysLeftOut: Record<string, string> = {
  command: 'write it as `run` if production needs it',
  entrypoint: 'write it as `entrypoint` under `image` if production needs it',
  env_file: 'set its variables in `env` or with `claudecluster secrets set`',
  secrets: 'set them as variables with `claudecluster secrets set`',
  configs: 'copy them into the image',
  extends: 'list the inherited volumes under `data`',
  volumes_from: 'list those volumes under `data`',
  ...Object.fromEntries(['privileged', 'cap_add', 'devices'].map((key) => [key, 'an image runs without privileges'])),
};

const isForDevelopment = (target = ''): boolean => /dev|test|debug|local|^(base|build(er)?|deps)$/i.test(target);
const imageNameOf = ({ image }: ComposeService): string => /([^/:@]+)(:[^/@]*)?(@.*)?$/.exec(image ?? '')?.[1] ?? '';
const portsOf = ({ ports, expose }: ComposeService): number[] =>
  (ports.length > 0 ? ports : expose).filter((port) => port >= 1 && port <= 65_535);

/** A server has ports, and a worker of the same image has its own command. */
const rankOf = ([, service]: Named): number => (portsOf(service).length > 0 ? 0 : 2) + (service.command ? 1 : 0);

function isUsedBy(service: ComposeService, neighbour: string): boolean {
  const values = [...service.depends_on, ...service.links, ...service.environment.map(([, value]) => value ?? '')];
  return values.some((value) => value.split(/[^\w.-]+/).includes(neighbour));
}

function describeNeighbours(file: string, own: Named[], others: Named[]): Pick<Statement, 'extras' | 'notes'> {
  // Beside a second application, a server may belong to that one alone.
  const isShared = others.some(([, service]) => service.build);
  const extras: Extra[] = [];
  const missing: string[] = [];
  for (const [name, neighbour] of others) {
    const server = servers.find(({ image }) => image.test(imageNameOf(neighbour)));
    const isUsed = !isShared || own.some(([, service]) => isUsedBy(service, name));
    if (server === undefined || !isUsed || extras.some((extra) => extra.name === server.extra.name)) {
      missing.push(name);
      continue;
    }
    const reason = `${file} has ${server.product} as ${listText([name])}.`;
    const advice = `${reason} \`${server.extra.name}\` replaces it and starts empty. \`claudecluster setup\` installs ${server.product}, and the application must read ${server.variable}.`;
    extras.push({ ...server.extra, reason, purpose: `give it ${server.product} on its host`, advice });
  }
  const note = `The proposal does not provide ${listText(missing)} of ${file}. Deploy or rent those that the application needs, and give it their addresses. For one on the host's 127.0.0.1, list its port in \`hostPorts\` under \`image\`.`;
  return { extras, notes: missing.length > 0 ? [note] : [] };
}

/** @param own the services of the image, the server first */
function statementOf({ file, services, include }: ComposeFile, own: [Named, ...Named[]]): Statement {
  const [[name, service], ...workers] = own;
  const others = Object.entries(services).filter(([other]) => !own.some(([one]) => one === other));
  const neighbours = describeNeighbours(file, own, others);
  const build = service.imageBuild;
  const isDevelopment = isForDevelopment(build?.target);
  // Another stage or command may listen on another port than the deployed image, and have another check.
  const runsAsDeployed = !isDevelopment && !service.command;
  const check = service.healthcheck ? { ...service.healthcheck, source: `the healthcheck in ${file}` } : undefined;
  const isRequired = (value: string | null): boolean => value === null || /^\$(\w+|\{\w+(:?\?[^}]*)?\})$/.test(value);
  const notes = [
    ...neighbours.notes,
    ...notesOnBuildArguments(file, service.build?.args.map(([argument]) => argument) ?? []),
    ...Object.entries(keysLeftOut)
      .filter(([key]) => service[key])
      .map(([key, remedy]) => `The proposal leaves out \`${key}\` of ${listText([name])} in ${file}: ${remedy}.`),
  ];
  if (workers.length > 0)
    notes.push(
      `${file} also runs this Dockerfile as ${listText(workers.map(([worker]) => worker))}. Copy the commands that you need to \`processes\` and \`releaseCommand\`.`,
    );
  if (check !== undefined && !runsAsDeployed)
    notes.push(`The proposal leaves out ${check.source}, because it checks another command or stage.`);
  if (include) notes.push(`The proposal does not read the files that ${file} includes.`);
  return {
    file,
    build: build && { ...build, target: isDevelopment ? undefined : build.target },
    ports: runsAsDeployed ? portsOf(service) : [],
    doubtfulPorts: isDevelopment ? [] : portsOf(service),
    healthPath: undefined,
    check: runsAsDeployed ? check : undefined,
    mounts: own.flatMap(([, one]) => one.mounts),
    setVariables: service.environment.filter(([, value]) => !isRequired(value)).map(([variable]) => variable),
    requiredVariables: service.environment.filter(([, value]) => isRequired(value)).map(([variable]) => variable),
    extras: neighbours.extras,
    notes,
  };
}

export function readComposeStatements(dir: string, dockerfile: string): Statements {
  const { files, notes } = readComposeFiles(dir);
  const all = files.flatMap(({ services }) => Object.entries(services));
  // A project that publishes its image often runs that one, such as acme/shop. A name without an owner is an official image.
  const publishedName = all.some(([, { build }]) => build) ? undefined : proposeName(dir);
  const isOwn = (service: ComposeService): boolean =>
    service.imageBuild?.dockerfile === dockerfile ||
    (imageNameOf(service) === publishedName && service.image?.includes('/') === true);
  const building = all.filter(([, service]) => isOwn(service));
  // A file that overrides another one repeats only the name, and a worker may name only the built image.
  const sharesImage = ([name, { build, image }]: Named): boolean =>
    !build && building.some(([other, service]) => (image ? image === service.image : name === other));
  const statements: Statement[] = [];
  for (const compose of files) {
    const [server, ...workers] = Object.entries(compose.services)
      .filter((named) => isOwn(named[1]) || sharesImage(named))
      .sort((one, other) => rankOf(one) - rankOf(other));
    // Another stage of the Dockerfile is another image, with its own volumes.
    const ofSameStage = workers.filter(([, { build }]) => !build || build.target === server?.[1].build?.target);
    if (server !== undefined) statements.push(statementOf(compose, [server, ...ofSameStage]));
    else
      notes.push(
        `No service in ${compose.file} builds ${listText([dockerfile])}, so the proposal leaves that file out. If it gives the application volumes, list their directories under \`data\`.`,
      );
  }
  return { statements, notes };
}
