/** What the nodes of a cluster require of a release: its fields, its size, and the platforms that it must run on. */
import { ClusterError } from '../../errors.ts';
import type { NodeInfo, Platform } from '../../ports/membership.ts';
import { defaultPushBytesMax } from '../../release/disk-space.ts';
import { describeRemoval, newFieldsOf } from '../../release/field-traits.ts';
import { protocol9Needs } from '../../release/service-spec.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { namesText, visible } from '../manifest/field-types.ts';
import type { Manifest } from '../manifest/manifest.ts';

/** What can be too old on a node. */
export const nodeParts = ['release', 'package', 'supervisor'] as const;
export type NodePart = (typeof nodeParts)[number];

export interface TargetNode extends Pick<NodeInfo, 'nodeId' | 'role' | 'labels'> {
  /** Absent if the node is offline or does not report it. */
  platform?: Platform;
  /** What the node must update before it reads the new fields, or null. Absent if the voter that was asked runs 0.9.0. */
  outdatedFor9?: NodePart | null;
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

/** Any voter may lead when the push starts, so this is the largest of their limits. The leader enforces its own in any case. */
export function pushBytesMaxOf(nodes: TargetNode[]): number {
  const limits = nodes.flatMap(({ role, pushBytesMax = [] }) => (role === 'voter' ? pushBytesMax : []));
  return limits.length > 0 ? Math.max(...limits) : defaultPushBytesMax;
}

/** Returns the name of a part in messages, and how to update it on `nodes`. */
export const describePart = (part: NodePart, nodes: string): { what: string; remedy: string } =>
  ({
    release: { what: 'claudecluster', remedy: 'run `claudecluster setup`' },
    package: { what: 'the package', remedy: `run \`claudecluster setup\` to install the current package on ${nodes}` },
    supervisor: {
      what: 'the service supervisor',
      remedy: `end \`supervise --services-of\` on ${nodes}, which restarts the services there`,
    },
  })[part];

function describeOutdated(nodes: TargetNode[]): { seen: string; remedy: string }[] {
  const isOlder = `is older than ${protocol9Needs.version}`;
  if (nodes.some(({ outdatedFor9 }) => outdatedFor9 === undefined))
    return [{ seen: `a voter ${isOlder}; \`claudecluster status\` shows which`, remedy: 'run `claudecluster setup`' }];
  return nodeParts.flatMap((part) => {
    const names = namesText(nodes.filter(({ outdatedFor9 }) => outdatedFor9 === part).map(({ nodeId }) => nodeId));
    const { what, remedy } = describePart(part, names);
    return names === '' ? [] : { seen: `${what} ${isOlder} on ${names}`, remedy };
  });
}

/**
 * Every node counts, not only those in `hosts`: any voter may lead, and labels can move the service to any node.
 * Throws ClusterError 'refused' if the manifest has a field that a node cannot read.
 */
export function refuseNewFields(manifest: Manifest, nodes: TargetNode[]): void {
  const fields = newFieldsOf(manifest).map((field) => `\`${field}\``);
  const causes = describeOutdated(nodes);
  if (fields.length === 0 || causes.length === 0) return;
  const remedies = causes.map(({ remedy }) => remedy).join(', and ');
  throw new ClusterError('refused', `not all nodes support ${namesText(fields)}`, {
    seen: causes.map(({ seen }) => seen).join(', and '),
    wanted: `claudecluster ${protocol9Needs.version} and its package on all nodes`,
    next: `${remedies}, or ${describeRemoval(newFieldsOf(manifest))}`,
  });
}
