/**
 * P1 for membership: the voters change only while no update runs and no voter is out of service, and a quorum remains.
 */
import { keys } from '../../src/base/store-keys.ts';
import { parseVoterHold, voterChangeOf } from '../../src/cluster/voter-hold.ts';
import type { Checker, World } from '../world/types.ts';

/** An absence this long was visible when the change began: a health check may take 1 s and a leader transfer 5 s. */
const knownMs = 7_000;

export function checkVoterChanges(world: World): Checker {
  /** Since when each member does not take part. */
  const away = new Map<string, number>();
  return {
    tick() {
      for (const { id } of world.group.members) {
        if (world.group.serves(id)) away.delete(id);
        else if (!away.has(id)) away.set(id, world.sched.now());
      }
    },
    votersChanged(what, id) {
      const words = `${id} is ${what}`;
      if (world.store.get(keys.update) !== null) return world.violate('P1', `${words} while an update runs`);
      const kv = world.store.get(keys.voterHold);
      const held = kv === null ? null : parseVoterHold(kv.value);
      if (held === null || voterChangeOf(held) === null) {
        return world.violate('P1', `${words}, and the voter hold is ${held === null ? 'free' : `${held.nodeId}'s`}`);
      }
      const possible = world.voters.filter(
        (one) => world.group.serves(one) || world.sched.now() - (away.get(one) ?? 1e9) < knownMs,
      ).length;
      if (possible < world.group.quorum) {
        world.violate('P1', `${words}: ${possible} voters are left, quorum ${world.group.quorum}`);
      }
    },
    atEnd() {
      const registered = world.hosts.filter(({ role }) => role === 'voter').map(({ id }) => id);
      const [names, votes] = [registered.toSorted().join(' '), world.voters.toSorted().join(' ')];
      if (names !== votes) world.violate('members', `the cluster knows ${names}, and ${votes} vote`);
    },
  };
}
