/** The real updater on a daemon of the world of services. The store there counts as an external etcd. */
import { keys } from '../../src/base/store-keys.ts';
import { createJournal } from '../../src/cluster/journal/journal.ts';
import { RollingUpdater } from '../../src/cluster/updater.ts';
import type { AgentClient, NodeHealth } from '../../src/ports/agent.ts';
import type { NodeInfo } from '../../src/ports/membership.ts';
import type { Raft } from '../../src/ports/raft.ts';
import { loggerOf, SimDaemon } from '../services/daemon.ts';
import type { Daemon, Host } from '../services/types.ts';
import { clockOf } from '../world/ports.ts';
import { commandNames, commandTimeoutMs, type Leader, type Machines } from './types.ts';

const heartbeatMs = 1_000;
const release = { buildHash: 'c'.repeat(64), version: '1.0.0', gitCommit: '' };
const peer = { nodeId: 'store', memberId: 'store', healthy: true, appliedIndex: 1, isRaftLeader: true, reason: '' };

export const externalRaft: Pick<Raft, 'getPeers' | 'moveRaftLeader' | 'term'> = {
  getPeers: async () => [{ ...peer, kind: 'voter' }],
  moveRaftLeader: async () => {},
  term: async () => 1,
};

export function startUpdater(daemon: Daemon, machines: Machines): Leader {
  const { host, proc } = daemon;
  const { world } = host;
  const [store, clock, logger] = [world.store.port(proc, false), clockOf(world, host, proc), loggerOf(world, proc)];
  const journal = createJournal(store, clock, host.id, logger);
  const read = <T>(value: () => T): Promise<T> => store.get(keys.epoch).then(value);
  const updater = new RollingUpdater({
    ...{ journal, clock, logger, heartbeatMs, selfNodeId: host.id, service: 'claudecluster', stragglers: 'leave' },
    releases: { inspect: async () => ({ invalid: 'not simulated', next: '' }) },
    membership: { getAllNodes: () => read(() => world.hosts.map(describe)) },
    raft: {
      ...externalRaft,
      isLeader: () => world.leader === daemon && daemon.hasLease(),
      leadership: () => read(() => ({ leader: world.leader?.host.id ?? null, epoch: world.epoch })),
      handOver: (to) =>
        read(() => {
          if (world.leader === daemon) world.elect([world.host(to)]);
          return world.leader !== daemon;
        }),
    },
    clientPool: {
      getConnection: (id) => ({ healthCheck: (ms) => call(daemon, world.host(id), ms, '', healthOf) }) as AgentClient,
      closeConnection() {},
    },
    reboots: {
      ...daemon.deployments.reboots,
      store,
      ask({ nodeId }, command) {
        const [to, { does }] = [world.host(nodeId), command];
        machines.reach(does, nodeId);
        if (command.does === 'hold' || command.does === 'reboot')
          for (const one of to.instances)
            world.members.sent(daemon, one, does === 'hold' ? does : 'activate', command.updateId);
        return call(daemon, to, commandTimeoutMs, commandNames[does], ({ node }) => node.reboot.ask(command));
      },
    },
  });
  world.sched.after(proc, 0, () => void updater.lead(new AbortController().signal));
  return { proc, updater, journal };
}

const incarnationOf = ({ host, proc }: Daemon): string => (proc.dead ? '' : `${host.bootId} ${proc.pid}`);

function describe(host: Host): NodeInfo {
  const info = SimDaemon.describe(host);
  const incarnation = host.announced === null ? '' : incarnationOf(host.announced);
  return { ...info, release, incarnation, heartbeatSeq: Math.floor((info.lastSeen ?? 0) / heartbeatMs) };
}

const healthOf = async (daemon: Daemon): Promise<NodeHealth> => ({
  ...{ nodeId: daemon.host.id, service: 'claudecluster', incarnation: incarnationOf(daemon), heartbeatMs },
  ...{ healthy: daemon.hasLease(), reasons: [], draining: false, runningTasks: 0, diskFreeBytes: 1e9 },
  ...{ release, installed: release.buildHash, staged: [], trial: null, lastRollback: null },
  ...{ appliedIndex: null, epoch: 0, bootId: '', probation: null, wayBack: '', damage: [], lastLookMsAgo: 0 },
  ...{ diskReserveBytes: 0, hasNotificationHook: false },
});

function call<T>(from: Daemon, to: Host, ms: number, name: string, serve: (daemon: Daemon) => Promise<T>): Promise<T> {
  const { net, sched } = to.world;
  const arrive: Parameters<typeof net.call>[3] = (answer, refuse, hang) => {
    const [{ daemon }, open] = [to, { refuse, hang }];
    if (daemon === null) return to.isUp ? refuse() : hang();
    daemon.calls.add(open);
    if (daemon.proc.frozenUntil > sched.now()) hang();
    sched.after(daemon.proc, 0, async () => {
      const result = serve(daemon);
      await result.catch(() => {});
      daemon.calls.delete(open);
      if (!daemon.proc.dead) answer(() => result);
    });
  };
  return net.call(from.proc, to.id, ms, arrive as never, name);
}
