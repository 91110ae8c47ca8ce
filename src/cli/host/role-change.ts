/** What `node promote` and `node demote` share: their progress files, a voter's files, and the check of services. */
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { issuingKeysFile } from '../../api/trust.ts';
import { removeDurable, writeTextAtomic } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import type { Session } from '../../client/session.ts';
import { loadClientConfig } from '../../config/client.ts';
import type { ServiceView } from '../../deploy/service-api.ts';
import { ClusterError } from '../../errors.ts';
import type { NodeRole } from '../../ports/membership.ts';
import type { Labels } from '../../ports/services.ts';
import { asOwner, removeAsOwner } from '../../root/as-owner.ts';
import { matchesPlacement } from '../../services/spec.ts';
import type { HostPaths } from '../../systemd/host-paths.ts';
import type { HostNode } from './change-node.ts';

type RoleChange = 'promotion' | 'demotion';

/** It exists from before the change's first file until after its last. */
export const progressFile = ({ operatorConfig }: HostPaths, change: RoleChange): string =>
  join(dirname(operatorConfig), `${change}.json`);

/** Allows time for a worker to start and reach a voter. */
export const workerStartMs = 360_000;

/** After an interrupted change, the configuration does not say whether the node has a vote. Throws ClusterError. */
export function refuseInterrupted({ paths, config: { nodeId } }: HostNode, change: RoleChange): void {
  if (!existsSync(progressFile(paths, change))) return;
  const command = change === 'promotion' ? 'promote --token-file -' : 'demote';
  const next = `complete it first: claudecluster node ${command}`;
  throw new ClusterError('refused', `the ${change} of ${nodeId} was interrupted`, { nodeId, next });
}

const otherRole = (role: NodeRole): NodeRole => (role === 'voter' ? 'worker' : 'voter');

/** Returns the services that would leave the node, because their `hosts` select it only in its present role. */
export function servicesLostAs(
  role: NodeRole,
  services: Pick<ServiceView, 'name' | 'hosts'>[],
  node: { nodeId: string; labels: Labels | undefined },
): string[] {
  return services
    .filter(({ hosts }) => matchesPlacement(hosts, { ...node, role: otherRole(role) }))
    .filter(({ hosts }) => !matchesPlacement(hosts, { ...node, role }))
    .map(({ name }) => name);
}

/** @param role the one that the node would get. Throws ClusterError 'refused'. */
export async function refuseLostServices({ services }: Session, nodeId: string, role: NodeRole): Promise<void> {
  const names = servicesLostAs(role, await services.list(), { nodeId, labels: (await services.labels())[nodeId] });
  if (names.length === 0) return;
  const alternative = role === 'voter' ? 'promote another worker' : 'demote another voter';
  throw new ClusterError('refused', `as a ${role}, ${nodeId} would stop running ${names.join(', ')}`, {
    nodeId,
    seen: `\`hosts\` selects it by \`role: ${otherRole(role)}\``,
    next: `add ${nodeId} or one of its labels to \`hosts\` and deploy, or ${alternative}`,
  });
}

/** What only a voter has in its data directory, beside the issuing keys. */
const voterFiles = [
  'tls/etcd',
  'tls/peer',
  'etcd',
  'etcd-others.json',
  'etcd-revoked.crl',
  'cluster.json',
  'bootstrap.json',
];

export function removeVoterFiles({ config, owner }: HostNode): void {
  const { data } = nodePaths(config.own);
  for (const name of voterFiles) removeAsOwner(data, name, owner);
  asOwner(owner, () => removeDurable(issuingKeysFile(data)));
}

export function writeRootCertificate({ operatorConfig }: HostPaths, pem: string): void {
  writeTextAtomic(loadClientConfig(operatorConfig).tls.cert, pem, undefined, 0o644);
}
