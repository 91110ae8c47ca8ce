/**
 * A host whose cluster was founded anew without it (`claudecluster recover`) leaves the former one, which nobody has to be asked for:
 * that it was founded anew the token proves, whose root is another one for the same cluster.
 */
import { copyFileSync, existsSync, renameSync } from 'node:fs';
import { dirname } from 'node:path';
import { hostAndPort } from '../../base/address.ts';
import { nodePaths } from '../../base/paths.ts';
import { loadNodeConfig } from '../../daemon/config.ts';
import { ClusterError } from '../../errors.ts';
import type { Context } from '../../front/context.ts';
import { readTrust } from '../../grpc/issuing.ts';
import { fingerprint } from '../../grpc/trust.ts';
import { asOwner } from '../../host/managers/systemd/as-owner.ts';
import { ownerNamed } from '../../host/managers/systemd/owner-of.ts';
import { daemonUser, type HostPlaces } from '../../host/managers/systemd/places.ts';
import { trustAt } from './ask-to-join.ts';
import { needRoot } from './host-check.ts';
import { putAside, stampOf } from './put-aside.ts';

/** The admission address and the join token. */
export interface Way {
  at: string;
  token: string;
}

/**
 * Leaves the cluster as it was before a recovery, and returns the node's name and address. Throws ClusterError
 * 'refused', 'trial-busy', or as `trustAt` does; in that case nothing was changed.
 */
export async function leaveFormer(
  ctx: Context,
  places: HostPlaces,
  { at, token }: Way,
): Promise<{ nodeId: string; advertise: string }> {
  const { nodeId, own, base, advertise } = loadNodeConfig(places.nodeConfig);
  needRoot();
  const known = asOwner(ownerNamed(daemonUser), () => readTrust(nodePaths(own).data));
  const there = await trustAt(at, token);
  if (known.clusterId !== there.clusterId || fingerprint(known.root) === fingerprint(there.root)) {
    throw new ClusterError('refused', `${nodeId} cannot rejoin: the token is not from a recovery of its cluster`, {
      nodeId,
      seen: known.clusterId === there.clusterId ? 'it has the same root CA' : `${nodeId} belongs to ${known.clusterId}`,
      wanted: `a node that belonged to ${there.clusterId} before claudecluster recover`,
      next: 'remove this host from its cluster first: claudecluster leave',
    });
  }
  if (existsSync(nodePaths(base).trial)) {
    const next = 'wait for the trial to end, or run: claudecluster node rollback';
    throw new ClusterError('trial-busy', `${nodeId} is on trial`, { nodeId, next });
  }
  const operator = dirname(places.operatorConfig);
  const kept = `${operator}.former-${stampOf(ctx.clock)}`;
  copyFileSync(places.nodeConfig, `${operator}/node-config.yaml`);
  const aside = await putAside(places, ctx.clock, 'former');
  renameSync(operator, kept);
  await ctx.stderr.write(`moved the previous data of ${nodeId} to ${aside}, and root's files to ${kept}\n`);
  return { nodeId, advertise: hostAndPort(advertise).host };
}
