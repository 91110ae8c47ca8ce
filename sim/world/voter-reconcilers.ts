/** Starts the leader's voter reconcilers, which promote learners and finish interrupted voter changes. */
import { keys } from '../../src/base/store-keys.ts';
import { finishVoterChanges } from '../../src/cluster/voters/finish.ts';
import { watchLearners } from '../../src/cluster/voters/learners.ts';
import { clockOf, loggerOf, raftOf } from './ports.ts';
import { raftAdminOf } from './raft-admin.ts';
import type { Daemon, World } from './types.ts';

export function startVoterReconcilers(world: World, daemon: Daemon): void {
  const { host, proc, store, leadership, ending } = daemon;
  // Without spare hosts the members never change.
  if (world.spares.length === 0 || leadership === null) return;
  const deps = {
    store,
    admin: raftAdminOf(world, proc),
    raft: raftOf(world, proc, leadership),
    clock: clockOf(world, host, proc),
    logger: loggerOf(world, host.id),
  };
  const statusOf = ({ id, daemon: one }: (typeof world.hosts)[number]): 'active' | 'offline' =>
    one?.lastBeatMs != null && world.store.get(keys.node(id)) !== null ? 'active' : 'offline';
  const lastView = () => ({
    nodes: world.hosts.map((one) => ({ role: one.role, status: statusOf(one) }) as never),
    ageMs: 0,
  });
  void watchLearners({ ...deps, membership: { lastView } }, ending.signal);
  void finishVoterChanges(deps, ending.signal);
}
