/** The nodes that a release is packed for, and the format of service.json that all of them read. */
import { ClusterError } from '../../errors.ts';
import type { NodeInfo, Platform } from '../../ports/membership.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { fieldsOfFormat2 } from '../../release/service-spec.ts';
import { namesText } from './field-types.ts';
import type { Manifest } from './manifest.ts';

export interface TargetNode extends Pick<NodeInfo, 'nodeId' | 'role' | 'labels'> {
  /** Absent if the node is offline or does not report it. */
  platform?: Platform;
  /** What the node must update before it reads format 2. Absent if it does. */
  outdated?: 'release' | 'package' | 'supervisor';
  /** The size of the largest release that the node accepts. Absent if it does not report it. */
  pushBytesMax?: number;
}

/**
 * Every node counts, not only those in `hosts`: any voter may lead, and labels can move the service to any node.
 * Throws ClusterError 'refused' if the manifest needs a format that a node cannot read.
 */
export function chooseFormat(manifest: Manifest, nodes: TargetNode[]): { v: ServiceSpec['v']; notes: string[] } {
  const namesOf = (part: TargetNode['outdated']): string =>
    namesText(nodes.filter(({ outdated }) => outdated === part).map(({ nodeId }) => nodeId));
  const [releases, packages, supervisors] = [namesOf('release'), namesOf('package'), namesOf('supervisor')];
  if (releases + packages + supervisors === '') return { v: 2, notes: [] };
  const seen = [
    releases && `claudecluster is older than 0.5.0 on ${releases}`,
    packages && `the claudecluster package is older than 0.5.0 on ${packages}`,
    supervisors && `the service supervisor is older than 0.5.0 on ${supervisors}`,
  ];
  const steps = [
    releases && 'run `claudecluster update`',
    packages && `install the current package on ${packages}`,
    supervisors && `end \`supervise --services-of\` on ${supervisors}, which restarts the services there`,
  ];
  const [cause = '', remedy = ''] = [seen, steps].map((parts) => parts.filter(Boolean).join(', and '));
  const fields = fieldsOfFormat2(manifest);
  if (fields.length > 0) {
    throw new ClusterError('refused', `not every node supports ${namesText(fields)}`, {
      seen: cause,
      wanted: 'claudecluster 0.5.0 or newer on all nodes, with its package on installed hosts',
      next: `${remedy}, or remove ${fields.length === 1 ? 'this field' : 'these fields'} from the manifest`,
    });
  }
  const effects = [
    manifest.health.kind === 'http' && 'health checks send no X-Forwarded-Proto',
    manifest.unit === undefined && 'SIGTERM reaches all processes at once',
    manifest.unit === undefined && manifest.data !== undefined && '`data` gets no subdirectories',
  ].filter((text) => text !== false);
  const effect = effects.length > 0 ? `: ${namesText(effects)}` : '';
  return { v: 1, notes: [`This release has the older format${effect}. The cause: ${cause}. To change it, ${remedy}.`] };
}
