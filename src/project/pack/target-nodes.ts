/** What the nodes of a cluster require of a release: its format, its size, and the platforms that it must run on. */
import { ClusterError } from '../../errors.ts';
import type { NodeInfo, Platform } from '../../ports/membership.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { defaultPushBytesMax } from '../../release/disk-space.ts';
import { fieldsAbove, type LaterProtocol, laterProtocols } from '../../release/field-traits.ts';
import { fieldsOfFormat2, format2Needs, laterNeeds, needsOf } from '../../release/service-spec.ts';
import { findScript } from '../../services/expand.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { namesText, visible } from '../manifest/field-types.ts';
import { commandsOf, type Manifest } from '../manifest/manifest.ts';

/** Like `outdated`, for the fields of each later protocol, or null. Absent if the voter that was asked is older itself. */
type OutdatedFor = { [Key in `outdatedFor${LaterProtocol}`]?: TargetNode['outdated'] | null };

export interface TargetNode extends OutdatedFor, Pick<NodeInfo, 'nodeId' | 'role' | 'labels'> {
  /** Absent if the node is offline or does not report it. */
  platform?: Platform;
  /** What the node must update before it reads format 2. Absent if it does. */
  outdated?: 'release' | 'package' | 'supervisor';
  /** The size of the largest release that the node accepts. Absent if it does not report it. */
  pushBytesMax?: number;
}

/** A node that will run the service, and that has reported its platform. */
export type Host = Platform & { nodeId: string };

export const hostsOf = ({ hosts }: Manifest, nodes: TargetNode[]): Host[] =>
  nodes.flatMap((node) =>
    node.platform && matchesPlacement(hosts, node) ? { ...node.platform, nodeId: node.nodeId } : [],
  );

/** "Python 3.11 on n1 and n2; Python 3.13 on n3", or '' without hosts. */
export function describeHosts(hosts: Host[], factOf: (host: Host) => string): string {
  const namesWith = (fact: string): string[] =>
    hosts.filter((host) => factOf(host) === fact).map(({ nodeId }) => nodeId);
  return [...new Set(hosts.map(factOf))]
    .slice(0, 4)
    .map((fact) => `${visible(fact)} on ${namesText(namesWith(fact))}`)
    .join('; ');
}

/**
 * Any voter may lead when the push starts, so this is the largest of their limits. Older voters report none, and may
 * have raised it. The leader enforces its own in any case.
 */
export function pushBytesMaxOf(nodes: TargetNode[]): number {
  const voters = nodes.filter(({ role }) => role === 'voter');
  const limits = voters.flatMap(({ pushBytesMax }) => pushBytesMax ?? []);
  if (limits.length > 0) return Math.max(...limits);
  return voters.length > 0 ? Number.POSITIVE_INFINITY : defaultPushBytesMax;
}

/** Whether a daemon of 0.5.0 may lead. */
export const hasOlderVoter = (nodes: TargetNode[]): boolean =>
  nodes.some(({ role, outdatedFor5 = 'release' }) => role === 'voter' && outdatedFor5 === 'release');

/** Returns pairs of what is too old and its remedy. `update` is the command that brings a newer release. */
function describeOutdated(nodes: TargetNode[], update: string, later?: LaterProtocol): string[][] {
  const key = later ? (`outdatedFor${later}` as const) : 'outdated';
  const isOlder = `is older than ${(later ? laterNeeds[later] : format2Needs).version} on`;
  const namesOf = (part: TargetNode['outdated']): string =>
    namesText(nodes.filter((node) => node[key] === part).map(({ nodeId }) => nodeId));
  const [releases, packages, supervisors] = [namesOf('release'), namesOf('package'), namesOf('supervisor')];
  return [
    releases && [`claudecluster ${isOlder} ${releases}`, `run \`claudecluster ${update}\``],
    packages && [
      `the package ${isOlder} ${packages}`,
      `run \`claudecluster setup\` to install the current package on ${packages}`,
    ],
    supervisors && [
      `the service supervisor ${isOlder} ${supervisors}`,
      `end \`supervise --services-of\` on ${supervisors}, which restarts the services there`,
    ],
  ].filter((cause) => Array.isArray(cause));
}

function joinCauses(causes: string[][]): [seen: string, remedy: string] {
  const join = (part: number): string => causes.map((cause) => cause[part]).join(', and ');
  return [join(0), join(1)];
}

const orRemove = (remedy: string, fields: string[]): string =>
  `${remedy}, or remove ${fields.length === 1 ? 'this field' : 'these fields'} from the manifest`;

function refuseNewerFields(manifest: Manifest, nodes: TargetNode[], protocol: LaterProtocol): void {
  const { version } = laterNeeds[protocol];
  const fields = fieldsAbove(protocol - 1, manifest);
  const causes = nodes.some((node) => node[`outdatedFor${protocol}`] === undefined)
    ? [[`a voter is older than ${version}; \`claudecluster status\` shows which`, 'run `claudecluster setup`']]
    : describeOutdated(nodes, 'setup', protocol);
  if (fields.length === 0 || causes.length === 0) return;
  const [seen, remedy] = joinCauses(causes);
  const names = fields.map((field) => (field === 'workspace' ? 'one package of a workspace' : `\`${field}\``));
  throw new ClusterError('refused', `not all nodes support ${namesText(names)}`, {
    seen,
    wanted: `claudecluster ${needsOf(manifest).version} and its package on all nodes`,
    next: fields.includes('workspace') ? `${remedy}, or deploy the workspace's root` : orRemove(remedy, fields),
  });
}

/**
 * Every node counts, not only those in `hosts`: any voter may lead, and labels can move the service to any node.
 * Throws ClusterError 'refused' if the manifest needs a format that a node cannot read.
 */
export function chooseFormat(
  manifest: Manifest,
  nodes: TargetNode[],
  requested?: 1,
): { v: ServiceSpec['v']; notes: string[] } {
  for (const protocol of laterProtocols) refuseNewerFields(manifest, nodes, protocol);
  // Builds need the package too.
  const update = manifest.built || manifest.packages ? 'setup' : 'update';
  const older = describeOutdated(nodes, update);
  const causes = [...(requested ? [['you passed --format 1', 'omit --format']] : []), ...older];
  if (causes.length === 0) return { v: 2, notes: [] };
  const [seen, remedy] = joinCauses(causes);
  const fields = fieldsOfFormat2(manifest);
  if (fields.length > 0) {
    throw new ClusterError('refused', `the older format of releases does not support ${namesText(fields)}`, {
      seen,
      wanted: 'the current format, which needs claudecluster 0.5.0 and its package on all nodes',
      next: orRemove(remedy, fields),
    });
  }
  const pastes = commandsOf(manifest).some(({ argv }) => argv[findScript(argv)]?.replaceAll('$$', '').includes('$'));
  const effects = [
    manifest.health.kind === 'http' && 'health checks send no X-Forwarded-Proto',
    manifest.unit === undefined && 'SIGTERM reaches all processes at once',
    manifest.unit === undefined && manifest.data !== undefined && '`data` gets no subdirectories',
    pastes && older.length > 0 && 'older hosts paste values into shell scripts',
  ].filter((text) => text !== false);
  const effect = effects.length > 0 ? ` With it, ${namesText(effects)}.` : '';
  return {
    v: 1,
    notes: [`This release has the older format, because ${seen}.${effect} For the current one, ${remedy}.`],
  };
}
