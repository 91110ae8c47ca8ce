/** P1: only one voter stops at a time, only if the others form a quorum, and only for the update that reserved it. */
import { keys } from '../../src/base/store-keys.ts';
import type { UpdateRecord } from '../../src/cluster/update/record.ts';
import { parseVoterHold } from '../../src/cluster/voter-hold.ts';
import { noteExemption } from '../exemptions.ts';
import { manualTrialPrefix } from '../world/manual-trials.ts';
import type { Checker, World } from '../world/types.ts';
import { recordOf } from './parse.ts';

/** A fault this close to the stop cannot be detected: the last reads may take 500 ms (quorum-check.ts). */
const tooLateMs = 600;

export const acceptedDowntime = 'fewer than three voters, with accepted downtime';

export function checkQuorum(world: World): Checker {
  const down = new Map<string, number>();
  let lastHitMs = -1e9;
  let lastRecord: { record: UpdateRecord; atMs: number } | null = null;

  /** The most voters that any one of the others could lead, itself among them. */
  const othersServe = (hostId: string): number => {
    const { members } = world.group;
    const up = members.filter((one) => one.id !== hostId && one.up && one.frozenUntil <= world.sched.now());
    return Math.max(0, ...up.map((one) => up.filter((other) => world.net.both(one.id, other.id)).length));
  };

  const voterHoldOwner = (): string | null => {
    const kv = world.store.get(keys.voterHold);
    return kv === null ? null : parseVoterHold(kv.value).nodeId;
  };

  return {
    faultHit: () => {
      lastHitMs = world.sched.now();
    },
    storePut(key, value, before) {
      if (key === keys.update) lastRecord = { record: recordOf(world, value), atMs: world.sched.now() };
      if (key.startsWith(keys.updates) && before === null) lastRecord = null;
    },
    restartAsked(host, run) {
      if (host.role !== 'voter' || (run.verb !== 'activate' && run.verb !== 'rollback')) return;
      const others = [...down.keys()].filter((id) => id !== host.id);
      down.set(host.id, world.sched.now());
      if (run.verb === 'rollback') return;
      const words = `${host.id} stops for ${run.updateId}`;
      if (others.length > 0) return world.violate('P1', `${words} while ${others.join(', ')} is out of service`);
      // An operator may have deleted the record, which causes no `storePut`.
      if (world.lostUpdates.some((one) => one.record.id === lastRecord?.record.id)) lastRecord = null;
      const now = world.sched.now();
      const holder = voterHoldOwner();
      if (run.updateId.startsWith(manualTrialPrefix)) {
        if (holder !== host.id) return world.violate('P1', `${words}, the voter hold belongs to ${holder}`);
        if (lastRecord !== null) return world.violate('P1', `${words} while ${lastRecord.record.id} runs`);
        // The guard may stop a voter on trial at any moment, even a healthy one.
        const onTrial = world.voters.find((id) => id !== host.id && world.host(id).disk.find('/trial.json') !== null);
        if (onTrial !== undefined) return world.violate('P1', `${words} while ${onTrial} is on trial`);
      } else if (lastRecord?.record.id !== run.updateId || lastRecord.record.reservation !== host.id) {
        const holds =
          lastRecord === null ? 'no update' : `${lastRecord.record.id} for ${lastRecord.record.reservation}`;
        return world.violate('P1', `${words}, the reservation is held by ${holds}`);
      }
      const serving = othersServe(host.id);
      if (serving >= world.group.quorum) return;
      const exempt = (reason: string): void => noteExemption(world.stats.outcomes, 'P1', reason);
      if (lastRecord?.record.options.acceptDowntime && world.voters.length < 3) return exempt(acceptedDowntime);
      if (now - lastHitMs < tooLateMs || run.proc.slowMs > 0) return exempt('a fault after the last check');
      world.violate('P1', `${words} with ${serving} other voters, quorum ${world.group.quorum}`);
    },
    // An unrequested exit counts as a fault now, whenever it was planned.
    daemonEnded(daemon) {
      if (!daemon.stopping) lastHitMs = world.sched.now();
    },
    daemonHealthy: (daemon) => void down.delete(daemon.host.id),
    // A removed voter does not return and no longer counts.
    votersChanged: (_what, id) => void down.delete(id),
  };
}
