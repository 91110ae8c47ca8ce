/** Starts the task of `run --at`. The client then sends its command to that host, as for any `run`. */
import { ClusterError } from '../../errors.ts';
import { hostOf } from '../../services/snapshots/retention.ts';
import { refuseOutdated } from '../2-preflight/format.ts';
import { ownEpoch } from '../builds/builds.ts';
import { readMembers } from '../hosts.ts';
import type { SnapshotCalls, SnapshotRequest } from './api.ts';
import { candidatesOf, chooseHost, idsOf } from './restore/choose.ts';
import { existing, listWithMoments } from './restore/gather.ts';
import { reportedUnchanged, requireCovered, timesOf } from './restore/moment.ts';
import { onlineNode, type RestoreDeps } from './restore/restorer.ts';
import { whyNoReplay } from './restore/unreplayable.ts';
import { throwFirst } from './rules.ts';
import { snapshotsOf } from './take.ts';
import { orderFor, startTask } from './tasks.ts';

/** Throws ClusterError. */
export async function beginRunAt(
  deps: RestoreDeps,
  { service, id, nodeId, when, outside }: SnapshotRequest<'runAt'>,
): Promise<SnapshotCalls['runAt']['result']> {
  const [definition, members, epoch] = await Promise.all([existing(deps, service), readMembers(deps), ownEpoch(deps)]);
  const { keys } = snapshotsOf(definition);
  const cluster = { service, definition, members };
  const node = await onlineNode(deps, chooseHost(cluster, nodeId).nodeId);
  throwFirst(refuseOutdated([node], '--at'));
  const host = { service, node, epoch };
  const order = await orderFor(deps, host, keys);
  const listing = await listWithMoments(deps, host, order, { when, unchanged: reportedUnchanged(service, members) });
  const serving = idsOf(candidatesOf(cluster));
  const covering = requireCovered(listing, { ...order, service, when, prefix: undefined, serving });
  const chosen = covering.find(({ snapshot }) => hostOf(snapshot) === hostOf(order)) ?? covering[0];
  const { snapshot, sources } = chosen as (typeof covering)[number];
  const why = whyNoReplay(sources, node);
  if (why) throw new ClusterError('refused', why.seen, { next: 'choose a later moment' });
  await startTask(deps, host, id, {
    ...order,
    does: 'run-at',
    snapshot: snapshot.id,
    sources,
    ...(outside && { outside }),
  });
  return { snapshot, moment: timesOf(sources) };
}
