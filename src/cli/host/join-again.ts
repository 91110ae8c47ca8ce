/**
 * A worker that no voter hears any more, for it was off for longer than its certificate lasts, or while the cluster got new CAs. A new
 * token lets it in again under its name; its configuration and data stay. (A voter certifies itself when it starts.)
 */
import { existsSync, readFileSync } from 'node:fs';
import { hostAndPort } from '../../base/address.ts';
import { nodePaths } from '../../base/paths.ts';
import { loadNodeConfig } from '../../daemon/config.ts';
import { readTrust } from '../../grpc/issuing.ts';
import { lifeOf } from '../../grpc/validity.ts';
import type { HostPlaces } from '../../host/managers/systemd/places.ts';
import type { Clock } from '../../ports/clock.ts';
import { trustAt } from './ask-to-join.ts';

/**
 * Detects a worker that was offline while its certificate expired or the CAs were rotated. Returns its name and
 * address, or null for any other host. Throws ClusterError as `trustAt` does.
 */
export async function endedWorker(
  places: HostPlaces,
  clock: Pick<Clock, 'wallIso'>,
  asked: { at: string; token: string },
): Promise<{ node: string; advertise: string } | null> {
  // Only root can read these files, and only root may join.
  if (process.getuid?.() !== 0 || !existsSync(places.nodeConfig)) return null;
  const { role, nodeId, advertise, tls, own } = loadNodeConfig(places.nodeConfig);
  if (role !== 'worker') return null;
  const isOver = Date.parse(clock.wallIso()) >= lifeOf(readFileSync(tls.cert)).endsMs;
  if (!isOver && !(await hasOtherCas(nodePaths(own).data, asked))) return null;
  return { node: nodeId, advertise: hostAndPort(advertise).host };
}

/** Checks whether the token belongs to the same cluster but to a different root CA. */
async function hasOtherCas(data: string, { at, token }: { at: string; token: string }): Promise<boolean> {
  const [own, now] = [readTrust(data), await trustAt(at, token)];
  return own.clusterId === now.clusterId && own.root !== now.root;
}
