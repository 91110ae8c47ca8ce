/** Reboots in the world of updates, which has the Raft group, the real leadership and the checkers of P1. */
import { createHostReboot, type HostReboot, type RebootDeps } from '../../src/agent/services/commands/reboot.ts';
import { keys } from '../../src/base/store-keys.ts';
import { readClusterEpoch } from '../../src/cluster/quorum-check.ts';
import { faults } from '../fault-kinds.ts';
import { call } from '../world/client-pool.ts';
import { bootHost, powerCut } from '../world/host.ts';
import { whatIsLeft } from '../world/operator.ts';
import { clockOf, quorumCheckOf } from '../world/ports.ts';
import { createRandom } from '../world/random.ts';
import { side } from '../world/side.ts';
import type { Daemon, World } from '../world/types.ts';
import { openWorld } from '../world/world.ts';
import { type Cluster, commandNames, commandTimeoutMs, type Fault, type Machines } from './types.ts';

/** These concern releases, or end at a time of their own. */
const unfitFaults = /^(bitRot|writesItself|crashInVerb|longTask|pausedAway)/;
const frequentFaults = ['quorumLostOnTheWay', 'killLeader', 'freezeLeader'];

export function openNodes(seed: number, keepLines: boolean, machines: Machines): Cluster {
  const random = createRandom(seed, 'reboots of nodes');
  const size = { voters: random.pick([1, 2, 3, 3, 3, 3, 4, 5]), workers: random.pick([0, 0, 0, 0, 1, 1, 2, 5]) };
  const asked = { maxLagEntries: side.defaultOptions.maxLagEntries };
  const world = openWorld(seed, keepLines, [side], { ...size, heartbeatMs: 500, leaseMs: 3_000, asked });
  const handlers = new WeakMap<Daemon, HostReboot>();
  world.faultsEndMs = Infinity;
  world.rebootPorts = ({ proc, store }) => ({
    store,
    ask({ nodeId }, command) {
      machines.reach(command.does, nodeId);
      return call(world, proc, world.host(nodeId), commandTimeoutMs, commandNames[command.does], (daemon, answer) => {
        const handler = handlers.get(daemon) ?? handlerOf(world, daemon, machines);
        handlers.set(daemon, handler);
        world.sched.after(daemon.proc, 0, async () => {
          const result = handler.ask(command);
          await result.catch(() => {});
          answer(() => result as never);
        });
      });
    },
    downtime: async () => ({ downtime: [], unsafe: [] }),
    work: async () => null,
    instances: async () => [],
    stepDown: async () => '',
  });
  const fitting = Object.entries(faults)
    .filter(([name]) => !unfitFaults.test(name))
    .flatMap((one) => (frequentFaults.includes(one[0]) ? [one, one, one, one] : [one]));
  const hasLag = (): boolean => world.voters.some((id) => world.group.lag(id) > 0);
  return {
    world,
    hostIds: world.hosts.map(({ id }) => id),
    outcomes: world.stats.outcomes,
    faults: fitting.map(([name, begin]): [string, Fault] => [name, (id) => begin(world, random, world.host(id))]),
    lastVote: ['reboot', (id) => faults.quorumLostOnTheWay?.(world, random, world.host(id))],
    violation: () => world.violations[0] ?? null,
    leader() {
      const daemon = world.hosts.find((host) => host.daemon?.leadership?.isLeader())?.daemon;
      return daemon?.updater ? { ...daemon, updater: daemon.updater } : null;
    },
    bootIdOf: (id) => (world.host(id).up ? world.host(id).bootId : null),
    canSpare: (id) => size.voters > 2 || world.host(id).role === 'worker',
    isHealthy: (id) => world.host(id).daemon?.healthySinceMs != null,
    accepted(id, updateId) {
      const run = { verb: 'activate', argv: [], proc: world.sched.actor(), updateId, epoch: 0 };
      world.checkers.restartAsked(world.host(id), run);
    },
    shutDown(id) {
      const host = world.host(id);
      host.disk.syncAll();
      host.gone = true;
      powerCut(world, host, { isPlanned: true });
      return () => {
        host.gone = false;
        bootHost(world, host);
      };
    },
    tick() {
      world.checkers.tick();
      // A voter has not recovered from a fault before it has caught up.
      if (!machines.isCalm && hasLag()) machines.disturb(0);
    },
    findPending: () => (hasLag() ? 'a voter lags' : whatIsLeft(world)),
  };
}

function handlerOf(world: World, { host, proc, store }: Daemon, machines: Machines): HostReboot {
  const deps: Partial<RebootDeps> = {
    nodeId: host.id,
    own: host.base,
    bootId: host.bootId,
    clock: clockOf(world, host, proc),
    storeEpoch: () => readClusterEpoch(store),
    updateEnded: async (id) => (await store.get(keys.updateRecord(id))) !== null,
    rebootHost: { ...machines.portOf(host.id), quorumCheck: quorumCheckOf(world, host, proc, store) },
  };
  return createHostReboot(deps as RebootDeps, { otherHolder: () => null, onChange() {} });
}
