/**
 * Prepares a host that is already a node to join again with a new token. A worker whose certificate expired, or that
 * missed a CA rotation, keeps its name, configuration and data (a voter issues its own certificate at startup). A host
 * that was excluded by `claudecluster recover` archives its data first. It needs no consent from the old cluster: a
 * token with the same cluster ID and a different root CA proves the recovery.
 */
import { copyFileSync, existsSync, readFileSync, renameSync } from 'node:fs';
import { dirname } from 'node:path';
import { fingerprint, readTrust } from '../../api/trust.ts';
import { lifetimeOf } from '../../api/validity.ts';
import { hostAndPort } from '../../base/address.ts';
import { nodePaths } from '../../base/paths.ts';
import type { Context } from '../../client/context.ts';
import { loadNodeConfig } from '../../config/node.ts';
import { ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import { asOwner, lookUpUser } from '../../root/as-owner.ts';
import { daemonUser, type HostPaths } from '../../systemd/host-paths.ts';
import { archiveNode, stampOf } from './archive-node.ts';
import { refuseOnTrial, requireRoot } from './preconditions.ts';
import { fetchTrust } from './request-join.ts';

/**
 * Detects a worker that was offline while its certificate expired or the CAs were rotated. Returns its name and
 * address, or null for any other host. Throws ClusterError as `fetchTrust` does.
 */
export async function lockedOutWorker(
  paths: HostPaths,
  clock: Pick<Clock, 'wallIso'>,
  target: JoinTarget,
): Promise<{ node: string; advertise: string } | null> {
  // Only root can read these files, and only root may join.
  if (process.getuid?.() !== 0 || !existsSync(paths.nodeConfig)) return null;
  const { role, nodeId, advertise, tls, own } = loadNodeConfig(paths.nodeConfig);
  if (role !== 'worker') return null;
  const isExpired = Date.parse(clock.wallIso()) >= lifetimeOf(readFileSync(tls.cert)).endsMs;
  if (!isExpired && !(await hasOtherCas(nodePaths(own).data, target))) return null;
  return { node: nodeId, advertise: hostAndPort(advertise).host };
}

/** Checks whether the token belongs to the same cluster but to a different root CA. */
async function hasOtherCas(data: string, { at, token }: JoinTarget): Promise<boolean> {
  const [own, now] = [readTrust(data), await fetchTrust(at, token)];
  return own.clusterId === now.clusterId && own.root !== now.root;
}

/** The admission address and the join token. */
export interface JoinTarget {
  at: string;
  token: string;
}

/**
 * Leaves the cluster as it was before a recovery, and returns the node's name and address. Throws ClusterError
 * 'refused', 'trial-busy', or as `fetchTrust` does; in that case nothing was changed.
 */
export async function leavePreviousGeneration(
  ctx: Context,
  paths: HostPaths,
  { at, token }: JoinTarget,
): Promise<{ nodeId: string; advertise: string }> {
  const { nodeId, own, base, advertise } = loadNodeConfig(paths.nodeConfig);
  requireRoot();
  const known = asOwner(lookUpUser(daemonUser), () => readTrust(nodePaths(own).data));
  const remoteTrust = await fetchTrust(at, token);
  if (known.clusterId !== remoteTrust.clusterId || fingerprint(known.root) === fingerprint(remoteTrust.root)) {
    throw new ClusterError('refused', `${nodeId} cannot rejoin: the token is not from a recovery of its cluster`, {
      nodeId,
      seen:
        known.clusterId === remoteTrust.clusterId
          ? 'it has the same root CA'
          : `${nodeId} belongs to ${known.clusterId}`,
      wanted: `a node that belonged to ${remoteTrust.clusterId} before claudecluster recover`,
      next: 'remove this host from its cluster first: claudecluster leave',
    });
  }
  refuseOnTrial({ nodeId, base });
  const operator = dirname(paths.operatorConfig);
  const kept = `${operator}.former-${stampOf(ctx.clock)}`;
  copyFileSync(paths.nodeConfig, `${operator}/node-config.yaml`);
  const archiveDir = await archiveNode(paths, ctx.clock, 'former');
  renameSync(operator, kept);
  await ctx.stderr.write(`moved the previous data of ${nodeId} to ${archiveDir}, and root's files to ${kept}\n`);
  return { nodeId, advertise: hostAndPort(advertise).host };
}
