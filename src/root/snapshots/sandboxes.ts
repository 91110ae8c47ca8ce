/** The sandbox of each role of a snapshot's steps (design/snapshots.md), as the text of a unit. */

import { existsSync, lstatSync, mkdirSync, symlinkSync } from 'node:fs';
import { freemem } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { ClusterError } from '../../errors.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { layerSource, readLayers } from '../../release/layers.ts';
import { sharedLink } from '../../release/tree-hash.js';
import { buildPath } from '../../services/build-protocol.ts';
import { dataRoot, linkData } from '../../services/data.ts';
import {
  type Dirs,
  roleOfStep,
  type StepInput,
  type StepName,
  writableMounts,
} from '../../services/snapshots/steps.ts';
import { servicesSlice } from '../../systemd/service-paths.ts';
import { linkLocalResolvers, memoryBytesMin, memoryShare } from '../service/builds.ts';
import { readUnitFiles, readUnitTemplate, settings, type UnitHost } from '../service/derived-unit.ts';
import { imageSandbox, prepareMounts } from '../service/mounts.ts';
import { admitMounts, requirePlainState } from '../service/volumes.ts';
import { admitRepository } from './repository-directory.ts';

export interface Sandbox {
  /** The unit's text in pieces, without its program and streams. */
  unit: string[];
  /** As the step sees them. */
  dirs: Dirs;
  /** The host's directories that the step's user must own. */
  owned: string[];
  /** Like `owned`, but only that user writes there, so they need no new owner while its id stays the same. */
  kept?: string[];
}

type Role = (typeof roleOfStep)[StepName];
type InputOf<R extends Role> = { [N in StepName]: (typeof roleOfStep)[N] extends R ? StepInput<N> : never }[StepName];
type Prepare<R extends Role> = (host: UnitHost, input: InputOf<R>, root: string) => Promise<Sandbox>;

/** `root` is an empty directory. Throws ClusterError or errno errors. */
export function prepareSandbox(host: UnitHost, input: StepInput, root: string): Promise<Sandbox> {
  if ('state' in input.dirs) requirePlainState(host.paths);
  // systemd would follow a link. Only root can write to the parents.
  for (const dir of Object.values(input.dirs))
    if (!lstatSync(dir).isDirectory()) throw new ClusterError('refused', `${dir} is not a directory`);
  const prepare = { restic: forRestic, service: forService, reader: forReader, copy: forCopy }[roleOfStep[input.step]];
  return prepare(host, input as never, root);
}

/** Mounts the layers of the release in `dir`, which the step sees at `seenAt`. systemd skips a missing one. */
const mountLayers = (base: string, dir: string, seenAt = dir): string[] =>
  readLayers(base, basename(dir)).map(
    (layer) => `BindReadOnlyPaths=-${layerSource(base, layer)}:${join(seenAt, layer.path)}`,
  );

function linkInRoot(root: string, path: string, target: string): void {
  mkdirSync(dirname(join(root, path)), { recursive: true });
  symlinkSync(target, join(root, path));
}

const forRestic: Prepare<'restic'> = async (host, input, root) => {
  const { name, base } = host.paths;
  if (!existsSync('/usr/bin/restic')) {
    const next = 'run claudecluster setup, or on that host: apt-get install restic';
    throw new ClusterError('operator-needed', 'restic is not installed on this host', { next });
  }
  const { repository } = input.order.keys;
  // A copy reads as the other service's restic. Another user would take the directory away from its running save.
  const owner = input.order.service;
  const local = repository.startsWith('s3:') ? [] : [repository];
  const place = { base: join(dirname(base), owner), wallMs: Date.now() };
  for (const dir of local) admitRepository(dir, input.step === 'open' && input.order.create, place);
  // The service sees its base directory, and another unit may get restic's uid later, so the parent stays root's.
  const cache = join(base, 'snapshot-cache', owner === name ? 'restic' : 'copies');
  mkdirSync(cache, { recursive: true, mode: 0o700 });
  const { template, dropIns } = await readUnitFiles(host, `claudecluster-restic@${owner}.service`);
  const parts = Object.entries(input.dirs as Dirs);
  const uploads = input.step === 'upload' || input.step === 'upload-round';
  const { release } = input.dirs as Dirs;
  return {
    unit: [
      template,
      `User=ccr-${owner}`,
      `RootDirectory=${root}`,
      `BindPaths=${cache}:/cache ${local.join(' ')}`,
      'Environment=RESTIC_CACHE_DIR=/cache',
      ...parts.map(([part, dir]) => `${uploads ? 'BindReadOnlyPaths' : 'BindPaths'}=${dir}:/snapshot/${part}`),
      // The data is saved even if a layer is missing. The task then reports the release as damaged.
      ...(uploads && release !== undefined ? mountLayers(base, release, '/snapshot/release') : []),
      ...(uploads ? ['CapabilityBoundingSet=CAP_DAC_READ_SEARCH', 'AmbientCapabilities=CAP_DAC_READ_SEARCH'] : []),
      ...(local.length > 0 ? ['PrivateNetwork=yes'] : linkLocalResolvers().map((one) => `IPAddressAllow=${one}`)),
      ...dropIns,
    ],
    dirs: Object.fromEntries(parts.map(([part]) => [part, `/snapshot/${part}`])),
    owned: [cache, ...local, ...(input.step === 'download' ? [input.dirs.copy] : [])],
  };
};

const forService: Prepare<'service'> = async (host, input) => {
  const { paths } = host;
  const dumps = '/var/lib/claudecluster/dumps';
  await admitMounts(host);
  if (input.step === 'collect') {
    const { state, out } = input.dirs;
    const own = `[Service]\nBindPaths=${out}:${dumps}\nOOMScoreAdjust=900\n`;
    // A new owner would change the times of the spool, and restic would read all of it again.
    return { unit: [(await readUnitTemplate(host))(own)], dirs: { state, out: dumps }, owned: [], kept: [out] };
  }
  const { dirs } = input;
  const { spec } = input.order;
  if (spec?.data !== undefined) linkData(paths.base, paths.state);
  // Only the manifest's own command for dumps enters an image.
  const outside = spec?.snapshots?.dump === undefined;
  const mounts = prepareMounts(paths, basename(dirs.release), spec ?? {}, { handOver: false, outside });
  // It keeps the service's priority, because it holds locks that the application waits for.
  const own = `[Service]\nBindPaths=${dirs.dumps}:${dumps}\nOOMScoreAdjust=900\n${mounts}`;
  return { unit: [(await readUnitTemplate(host))(own)], dirs: { ...dirs, dumps }, owned: [dirs.dumps] };
};

/** These would make it wait for the guard or the databases, refuse a sealed host, or pass on secrets. */
const notForReader = 'Wants|After|ConditionPathExists|(?:Load|Set|Import)Credential\\w*|Environment(?:File)?';

/** Another host talks to its rsync, so it sees only the host's programs and the data. */
const forReader: Prepare<'reader'> = async (host, { dirs }, root) => {
  // Below another root, systemd mounts the state directory at its public path.
  const state = dirname(host.paths.jobOutput);
  linkInRoot(root, dirs.state, state);
  const ofService = (await readUnitTemplate(host))('');
  return {
    unit: [
      ofService.replace(settings(notForReader), '').replace(/^BindReadOnlyPaths=\/var\/lib\/claudecluster\/.*\n/m, ''),
      '[Service]',
      `RootDirectory=${root}`,
      'MountAPIVFS=yes',
      'BindReadOnlyPaths=/usr /bin /lib -/lib64',
      `ReadOnlyPaths=+${state}`,
      'WorkingDirectory=/',
      'PrivateNetwork=yes',
      'RestrictAddressFamilies=',
      'RestrictAddressFamilies=AF_UNIX',
      'AmbientCapabilities=',
      'CapabilityBoundingSet=',
      'OOMScoreAdjust=900',
    ],
    dirs: { state },
    owned: [],
  };
};

/** A rehearsal uses the host's releases, and like the service it may listen on a low port. */
const withReleases = (base: string, { order, dirs }: StepInput<'rehearse'>): string[] => [
  `BindReadOnlyPaths=${order.running.dir} ${order.next.dir}`,
  ...[order.running, order.next].flatMap(({ dir }) => mountLayers(base, dir)),
  ...writableMounts(dirs.copy, order).map(({ from, to }) => `BindPaths=${from}:${to}`),
  'CapabilityBoundingSet=CAP_NET_BIND_SERVICE',
  'AmbientCapabilities=CAP_NET_BIND_SERVICE',
];

type OnSnapshot = Exclude<InputOf<'copy'>, { step: 'programs' | 'receive' }>;

function imagesOf(input: OnSnapshot): ServiceSpec[] {
  if (input.step === 'unpack' || input.step === 'replay') return [];
  if (input.step === 'command' && input.order.hostPath !== undefined) return [];
  const specs = input.step === 'rehearse' ? [input.order.running.spec, input.order.next.spec] : [input.order.spec];
  return specs.filter(({ image }) => image !== undefined);
}

/** Requests may wait for it, so it does not yield to the host's services as a build does. */
const forReceiver = [`Slice=${servicesSlice}`, 'Nice=0', 'IOSchedulingClass=best-effort'];

/** A build's sandbox without its variables, its name servers, and an operator's additions. */
const forCopy: Prepare<'copy'> = async (host, input, root) => {
  const { template } = await readUnitFiles(host, `claudecluster-build@${host.paths.name}.service`);
  const { dirs } = input;
  const paths = Object.values<string>(dirs);
  const unit = [
    template.replace(settings('LoadCredential|SetCredential'), '').replace(/^Bind.*resolv.*\n/m, ''),
    'User=cct-%i',
    `RootDirectory=${root}`,
    ...paths.map((path) => `BindPaths=${path}`),
    'PrivateNetwork=yes',
    // Unlike a build, a restore is never refused for lack of memory, and it may use swap.
    `MemoryMax=${Math.max(memoryBytesMin, Math.floor(freemem() * memoryShare.default))}`,
  ];
  if (input.step === 'programs') return { unit, dirs, owned: [] };
  if (input.step === 'receive') return { unit: [...unit, ...forReceiver], dirs, owned: [], kept: paths };
  return { unit: [...unit, ...prepareSnapshotCopy(host, input, root)], dirs, owned: paths };
};

/** Links the paths of the service to the copy, and returns the settings with which its programs run there. */
function prepareSnapshotCopy({ paths }: UnitHost, input: OnSnapshot, root: string): string[] {
  const { base, state, jobOutput } = paths;
  const images = imagesOf(input);
  const link = (path: string, part: string): void => linkInRoot(root, path, join(input.dirs.copy, part));
  // Builds and applications store absolute paths.
  for (const path of [state, dirname(jobOutput)]) link(path, 'state');
  link(dirname(buildPath), 'built');
  if (input.step === 'rehearse') link(join(base, sharedLink), dataRoot('state'));
  return [
    ...(input.step === 'start' || input.step === 'rehearse' ? ['MemorySwapMax=0'] : []),
    ...(input.step === 'rehearse' ? withReleases(base, input) : []),
    ...(images.length > 0 ? imageSandbox({ hasOwnNetwork: images.some(({ network }) => network) }) : []),
  ];
}
