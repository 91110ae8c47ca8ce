/** Turns a command of an image into one of the host (design/images.md). It runs as the service's user. */

import { existsSync, mkdirSync } from 'node:fs';
import { basename, join } from 'node:path';
import { entriesIn, quietly } from '../../base/files.ts';
import {
  type ImageSettings,
  type ImageUser,
  imageCommand,
  imageMounts,
  imageRoot,
  imageState,
  withoutImageRoot,
} from '../../ports/images.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { placeOf } from '../../release/image-settings.ts';
import { dataRoot } from '../../services/data.ts';
import type { Variables } from '../../services/environment.ts';
import { ignoresArguments } from '../../services/expand.ts';
import { lossMarkOf, type NetworkPlan } from '../../services/network.ts';
import type { KeptPath } from '../../services/overlays/kept-paths.ts';
import { postgresRoot, socketDirectory } from '../../services/postgres.ts';
import { isProcessType, throughLauncher } from './buildpacks.ts';
import { ignoredChangesFilter } from './ignored-changes.ts';
import type { KeeperOrder } from './network/keeper.ts';
import { keepaliveFilter } from './network/old-pasta.ts';
import { enteringProgram } from './program.ts';
import { createCopies, findCopies, type ResolverCopy } from './resolver-files.ts';
import { namespaceFilter } from './seccomp.ts';

/** An image with the directories of the host that it uses. The paths are absolute. */
export interface Image {
  settings: ImageSettings;
  /** The release, with its layers in place. */
  dir: string;
  /** The tree with the copies of its `writable` directories. Default: `dir`, where a unit has mounted them. */
  copy?: string;
  /** The merged tree of the overlay on which it runs. Default: the image is read-only. */
  overlay?: string | undefined;
  /** The result of `readInherited`. Default: none. */
  inherited?: KeptPath[];
  /** Directories that a job sees in place of paths below the root of the data. Default: none. */
  lent?: { source: string; path: string }[];
  /** The state directory, after `createData`. */
  state: string;
  /**
   * Holds /tmp, /var/tmp, /run and the resolver's files, which a process shares with its checks. Default: new directories
   * in memory, and the host's present files.
   */
  scratch?: string;
  /** Default: it shares the host's network. */
  network?: ImageNetwork | undefined;
}

/** A check joins the network of the process `pid`. Every other command gets a new one. */
export type ImageNetwork = { kind: 'own'; plan: NetworkPlan } | { kind: 'joined'; pid: number };

export const ownNetwork = (plan: NetworkPlan | undefined): ImageNetwork | undefined => plan && { kind: 'own', plan };

/** The surroundings of a check of the process `pid`. An image without its own network needs no change. */
export function besideProcess<Launch extends Pick<Destination, 'image'>>(launch: Launch, pid: number): Launch {
  const { image } = launch;
  return image?.network === undefined ? launch : { ...launch, image: { ...image, network: { kind: 'joined', pid } } };
}

/**
 * Processes, jobs and runs go through the image's ENTRYPOINT. Checks, `quorum` commands, dumps and `run --no-entrypoint`
 * are direct.
 */
export type Entry = 'entrypoint' | 'direct';

export interface Invocation {
  argv: string[];
  env: Variables;
}

/** `spec` is that of `readSpec`. Without `image`, commands run on the host. */
export interface Destination {
  spec: Pick<ServiceSpec, 'data' | 'writable'>;
  env: Variables;
  image?: Image | undefined;
}

const { hostDirectories, hostFiles, temporary } = imageMounts;
const ofHost = [...hostDirectories, ...hostFiles];
/** Of each temporary directory. An image may have left a whole build there. */
const recreatedMax = 100;

/**
 * Returns what the host must start for the expanded `argv`. For an image, the result has none of the service's variables
 * under its own name, so programs of the host may wrap it. Of the variables that those add, the command gets only TERM,
 * LISTEN_FDS and `markVariable`. A failure to enter or to start is one line on standard error, with exit code
 * 126 or 127. An empty `argv` only enters. Throws an Error if the entrypoint would ignore the command.
 */
export function invocationOf(argv: string[], { spec, env, image }: Destination, entry: Entry): Invocation {
  if (image === undefined) return { argv, env };
  const lastSteps = entry === 'direct' ? ['run', ...argv] : stepsThroughEntrypoint(argv, image, env);
  const { user } = image.settings;
  // The watcher stays in the host's namespaces, where the application cannot trace it.
  const watch = user.ignoresChanges && entry === 'entrypoint' ? ['watch_restarts'] : [];
  const steps = [...watch, ...stepsInto(image, spec, entry).flat(), ...stepsAsUser(user), ...lastSteps];
  return { argv: [...enteringProgram(), ...steps], env: numbered(env) };
}

/** These come last, because the filter would also skip the calls that drop capabilities. */
const stepsAsUser = ({ uid, ignoresChanges }: ImageUser): string[] => [
  ...(uid === 0 ? ['ordinary_root'] : []),
  ...(ignoresChanges ? ['no_new_privileges', 'seccomp', ignoredChangesFilter()] : []),
];

/** For a command of the host in a unit that may enter an image: it takes that right away again. */
export function withoutNamespaces({ argv, env }: Invocation): Invocation {
  const steps = ['no_new_privileges', 'seccomp', namespaceFilter(), 'variables', 'exec'];
  return { argv: [...enteringProgram(), ...steps, ...argv], env: numbered(env) };
}

/** Under their own names, variables such as LD_PRELOAD would run the service's code before the last step. */
function numbered(env: Variables): Variables {
  const renamed = Object.entries(env).flatMap(([name, value], index) => [
    [`CLAUDECLUSTER_NAME_${index}`, name],
    [`CLAUDECLUSTER_VALUE_${index}`, value],
  ]);
  return Object.fromEntries(renamed);
}

function stepsThroughEntrypoint(argv: string[], { settings, dir }: Image, env: Variables): string[] {
  const { entrypoint, command } = settings;
  if (argv[0] === imageCommand) {
    if (entrypoint.length + command.length === 0)
      throw new Error('the image has no command. Set `run` in the manifest');
    return ['run', ...entrypoint, ...command];
  }
  if (ignoresArguments(entrypoint))
    throw new Error(
      "the image's ENTRYPOINT is in shell form, and would ignore the command. Write it as a JSON list, or set `image.entrypoint: []` in the manifest. For one command, use claudecluster run --no-entrypoint",
    );
  const usual = ['run', ...entrypoint, ...argv];
  if (!isProcessType(entrypoint) || argv[0]?.startsWith('-')) return usual;
  const launched = throughLauncher(argv, join(dir, imageRoot), settings, env.PATH);
  if (launched !== null) return ['run', ...launched];
  // A server may have subcommands, such as `migrate`.
  return [
    'say',
    `${argv[0]} is no program or process type of the image, so ${entrypoint[0]} gets it as an argument`,
    ...usual,
  ];
}

/** Returns the line for a one-off command that has failed, or '' if no entrypoint can be the cause. */
export function describeEntrypoint({ image }: Destination, entry: Entry): string {
  const { entrypoint = [] } = image?.settings ?? {};
  if (entry === 'direct' || entrypoint.length === 0 || isProcessType(entrypoint)) return '';
  return `claudecluster: the image's entrypoint, ${entrypoint[0]}, got this command as its arguments. To skip it, use claudecluster run --no-entrypoint\n`;
}

/** A command that has its own copies also keeps them up to date. A check uses those of its process. */
function prepareResolver({ scratch, network }: Image, entry: Entry): { copies: ResolverCopy[]; steps: string[][] } {
  if (scratch === undefined) return { copies: [], steps: [] };
  // The keeper follows the host there.
  if (network?.kind === 'own') return { copies: createCopies(scratch, network.plan.domains), steps: [] };
  if (entry === 'direct') return { copies: findCopies(scratch), steps: [] };
  const copies = createCopies(scratch, []);
  const pairs = copies.flatMap(({ path, copy }) => [path, copy]);
  return { copies, steps: pairs.length === 0 ? [] : [['follow', String(pairs.length), ...pairs]] };
}

function mountHostPath(path: string, copies: ResolverCopy[], { overlay }: Image): string[][] {
  const target = join(imageRoot, path);
  const { copy } = copies.find((one) => one.path === path) ?? {};
  // The sandbox of a copy of the service has no name servers.
  if (copy === undefined) return existsSync(path) ? [['bind', path, target]] : [];
  return [['bind', copy, target], ...(overlay === undefined ? [['protect', target]] : [])];
}

function createNamespaces({ settings, dir, state, network }: Image, resolverCopies: ResolverCopy[]): string[][] {
  const user = ['user', String(settings.user.uid), String(settings.user.gid)];
  if (network === undefined) return [user];
  if (network.kind === 'joined') return [['join', String(network.pid)], user];
  const { keeper, ...plan } = network.plan;
  const order: KeeperOrder = { ...plan, resolverCopies, lossMark: { path: lossMarkOf(state), release: basename(dir) } };
  const program = [...keeper, JSON.stringify(order)];
  // The keeper stays in the host's namespaces, so it comes first.
  const steps = [['keeper', String(program.length), ...program], user, ['network']];
  const filter = keepaliveFilter();
  return filter === null ? steps : [...steps, ['seccomp', filter]];
}

function stepsInto(image: Image, spec: Destination['spec'], entry: Entry): string[][] {
  const { settings, dir, state, scratch, network, lent = [], inherited = [] } = image;
  const resolver = prepareResolver(image, entry);
  const { data = [] } = spec;
  const sockets = socketDirectory(state);
  const hasSocketsElsewhere = sockets !== postgresRoot(state) && existsSync(sockets);
  return [
    ...resolver.steps,
    ...createNamespaces(image, resolver.copies),
    ['bind', dir, dir],
    ['chdir', dir],
    ...mountImage(image, spec),
    ...ofHost.flatMap((path) => mountHostPath(path, resolver.copies, image)),
    ['process_one', join(imageRoot, '/proc')],
    ['cgroup', join(imageRoot, '/sys/fs/cgroup')],
    ['tmpfs', join(imageRoot, '/dev/shm')],
    ...temporary.map((path) => mountTemporary(path, scratch)),
    ['bind', state, join(imageRoot, imageState)],
    ...lent.map(({ source, path }) => ['bind', source, join(imageRoot, dataRoot(imageState), path)]),
    ...(hasSocketsElsewhere ? [['bind', sockets, join(imageRoot, postgresRoot(imageState))]] : []),
    ['root', imageRoot],
    // The application can replace the following paths by links. From here on, those lead nowhere outside the image.
    ...temporary.flatMap((path) => directoriesBelow(join(dir, imageRoot), path)).map((path) => ['mkdir', path]),
    ...data.map((path) => ['bind', join(dataRoot(imageState), path), withoutImageRoot(placeOf(settings, path))]),
    ...inherited.filter(({ path }) => existsSync(join(dataRoot(state), path))).flatMap(mountInherited),
    ['chdir', settings.workdir],
    ...(network?.kind === 'own' ? [['ready']] : []),
  ];
}

/** The copies of `writable` lie over an overlay too, because all processes and jobs of the release share them. */
function mountImage({ dir, copy = dir, overlay }: Image, { writable = [] }: Destination['spec']): string[][] {
  const copiesOn = (tree: string): string[][] =>
    writable.map((place) => ['bind', join(copy, place), join(tree, withoutImageRoot(place))]);
  if (overlay !== undefined) return [...copiesOn(overlay), ['bind', overlay, imageRoot]];
  // Linux has `protect` since 5.12. A service's unit has made the release read-only anyway.
  return [['bind', imageRoot, imageRoot], ...copiesOn(imageRoot), ['protect', imageRoot]];
}

/** The image may lack the directory, and its parents. */
function mountInherited({ path, place }: KeptPath): string[][] {
  const directories = place.split('/').map((_, at, names) => names.slice(0, at + 1).join('/'));
  return [...directories.slice(1).map((dir) => ['mkdir', dir]), ['bind', join(dataRoot(imageState), path), place]];
}

/** On a full disk, the service starts with a directory in memory. */
function mountTemporary(path: string, scratch: string | undefined): string[] {
  const target = join(imageRoot, path);
  if (scratch === undefined) return ['tmpfs', target];
  const source = join(scratch, path);
  quietly(() => mkdirSync(source, { recursive: true }));
  return existsSync(source) ? ['bind', source, target] : ['tmpfs', target];
}

/** Applications expect the directories that their Dockerfile has made, such as /run/php. Parents come first. */
function directoriesBelow(root: string, top: string): string[] {
  const found = [top];
  for (const path of found) {
    for (const entry of entriesIn(join(root, path)))
      if (entry.isDirectory() && found.length <= recreatedMax) found.push(join(path, entry.name));
  }
  return found.slice(1);
}
