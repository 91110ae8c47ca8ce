/**
 * P1, at the gate: the leader does not drain or reserve a node despite a problem that it had time to see: no quorum, a
 * lagging voter, an unhealthy updated node, or its own turn without a hand-over.
 */
import { keys } from '../../src/base/store-keys.ts';
import type { UpdateRecord } from '../../src/cluster/update/record.ts';
import { noteExemption } from '../exemptions.ts';
import type { Checker, Host, World } from '../world/types.ts';
import { acceptedDowntime } from './p1-quorum.ts';
import { recordOf } from './parse.ts';

/** Longer than a health check and a record write take, including one call that times out. */
const knownMs = 3_500;

export function checkGate(world: World): Checker {
  /** Since when each named condition has held continuously. */
  const since = new Map<string, number>();
  let lastHitMs = -1e9;
  /** When the network last lost or delayed anything. */
  let lastTroubleMs = -1e9;
  const hold = (name: string, holds: boolean): void => {
    if (!holds) since.delete(name);
    else if (!since.has(name)) since.set(name, world.sched.now());
  };
  const held = (name: string): boolean => world.sched.now() - (since.get(name) ?? Number.POSITIVE_INFINITY) >= knownMs;
  /** Checks the current state, because a condition that ended since the last tick no longer counts. */
  const away = (id: string): boolean => {
    const member = world.group.member(id);
    return member?.up !== true || member.frozenUntil > world.sched.now();
  };
  const isHealthy = (host: Host): boolean => host.daemon?.healthySinceMs != null;

  const taken = (record: UpdateRecord, nodeId: string): void => {
    const words = `${record.id} takes ${nodeId} out of service`;
    const others = world.voters.filter((id) => id !== nodeId);
    const possible = others.filter((id) => !(held(`away ${id}`) && away(id))).length;
    const mayLoseQuorum = record.options.acceptDowntime && world.voters.length < 3;
    if (possible < world.group.quorum) {
      if (mayLoseQuorum) noteExemption(world.stats.outcomes, 'P1', acceptedDowntime);
      else world.violate('P1', `${words} with ${possible} other voters left`);
    }
    const behind = others.find(
      (id) => held(`behind ${id}`) && !away(id) && world.group.lag(id) > world.options.maxLagEntries + 5_000,
    );
    if (behind !== undefined) world.violate('P1', `${words} while ${behind} is far behind`);
    const task = record.tasks.findLast((one) => one.nodeId === nodeId);
    const unhealthy = record.tasks.filter(
      (one) =>
        one.phase === 'committed' &&
        one.direction === task?.direction &&
        one.nodeId !== nodeId &&
        // Ignore a node that has left the cluster.
        world.hosts.some(({ id }) => id === one.nodeId) &&
        held(`ill ${one.nodeId}`) &&
        !isHealthy(world.host(one.nodeId)),
    );
    // The update's options may allow some workers to be unhealthy.
    const failed = record.tasks.filter(
      (one) => one.role === 'worker' && one.direction === 'forward' && ['failed', 'rolled-back'].includes(one.phase),
    );
    const spare = Math.max(0, (record.options.maxFailedWorkers ?? 0) - failed.length);
    const ill = unhealthy.find(({ role }) => role === 'voter') ?? unhealthy[spare];
    if (ill !== undefined) world.violate('P1', `${words} while ${ill.nodeId}, updated before, is unhealthy`);
    const candidates = others.filter((id) => since.has(`able ${id}`) && held(`able ${id}`)).length;
    const calm = world.sched.now() - Math.max(lastHitMs, lastTroubleMs) > 2 * knownMs;
    if (record.leader === nodeId && candidates > 0 && calm) {
      world.violate('P5', `${words}, which leads, and ${candidates} could take over`);
    }
  };

  return {
    faultHit: () => {
      lastHitMs = world.sched.now();
    },
    tick() {
      if (world.net.loss > 0 || world.net.delay > 0) lastTroubleMs = world.sched.now();
      for (const id of world.voters) {
        const host = world.host(id);
        const lag = world.group.lag(id);
        hold(`away ${id}`, away(id));
        // An unreachable voter counts as away, not as behind.
        hold(`behind ${id}`, world.group.serves(id) && lag > world.options.maxLagEntries + 5_000);
        hold(`able ${id}`, isHealthy(host) && lag <= world.options.maxLagEntries && !host.daemon?.draining);
      }
      // Without a quorum no node can report its health, so all of them count as unhealthy.
      const canTell = world.group.leader !== null;
      for (const host of world.hosts) hold(`ill ${host.id}`, canTell && !isHealthy(host));
    },
    storePut(key, value, before) {
      if (key !== keys.update || before === null) return;
      const record = recordOf(world, value);
      const old = recordOf(world, before);
      if (record.reservation !== null && old.reservation === null) taken(record, record.reservation);
    },
  };
}
