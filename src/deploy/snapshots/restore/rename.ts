/** A rename takes all that a service has, also its queued jobs. So nothing may write or run under the old name. Pure. */
import { ClusterError } from '../../../errors.ts';
import type { NodeInfo } from '../../../ports/membership.ts';
import type { SnapshotInfo } from '../../../ports/snapshots.ts';
import type { Definition } from '../../model/definition.ts';
import { nameSome } from '../../model/task-rules.ts';
import { snapshotHostsOf, throwFirst } from '../rules.ts';
import type { HostRecord } from '../stored.ts';
import { idsOf, snapshotText } from './choose.ts';
import { refuseBusy } from './plan-restore.ts';

/** Throws ClusterError 'refused' unless the service is stopped, and one snapshot can have all its data. */
export function requireStopped(source: Definition, members: NodeInfo[]): void {
  const { name, stopped, missed } = source;
  throwFirst(refuseBusy(source));
  if (!stopped)
    throw new ClusterError('refused', `${name} is not stopped, so a rename would lose its later writes`, {
      next: `run \`claudecluster stop ${name}\` first`,
    });
  const hosts = idsOf(snapshotHostsOf(source, members));
  if (hosts.length > 1)
    throw new ClusterError('refused', `${name} has its own data on each of ${nameSome(hosts)}`, {
      wanted: 'a service on one host',
      next: `to copy the data of one host, omit --rename, and name a snapshot from \`claudecluster snapshots list ${name}\``,
    });
  if (hosts.some((nodeId) => missed.includes(nodeId)))
    throw new ClusterError('refused', `${name} has not stopped on ${nameSome(hosts)} yet`, {
      next: 'try again when that host is online',
    });
}

/**
 * Throws ClusterError 'refused' unless the snapshot has the last state of the service.
 * @param source null if this cluster lacks it
 * @param record of the host that took the snapshot. Its times are the leader's, like those of the deployment
 */
export function requireLastState(
  copyOf: string,
  snapshot: SnapshotInfo,
  source: Definition | null,
  record: HostRecord | undefined,
): void {
  if (source === null) {
    if (snapshot.final) return;
    throw new ClusterError('refused', `${copyOf} may have run after snapshot ${snapshotText(snapshot)}`, {
      wanted: 'the snapshot of its removal',
      next: `run \`claudecluster services remove ${copyOf} --keep-data\` in its cluster, which takes one, or omit --rename`,
    });
  }
  const savedMs = record?.last?.id === snapshot.id ? record.save.doneMs : undefined;
  if (savedMs !== undefined && savedMs >= Date.parse(source.last?.endedAt ?? '')) return;
  throw new ClusterError('refused', `snapshot ${snapshotText(snapshot)} may lack the last writes of ${copyOf}`, {
    wanted: 'its newest snapshot, taken after its stop',
    next: `omit the ID and --from, so that ${copyOf} is saved first`,
  });
}
