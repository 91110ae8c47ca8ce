/** P6: a former leader's writes and commands have no effect. */
import { keys } from '../../src/base/store-keys.ts';
import type { UpdateRecord } from '../../src/cluster/update/record.ts';
import type { Checker, CommandRun, World } from '../world/types.ts';
import { recordOf } from './parse.ts';

const tasks = `${keys.root}/tasks/`;

export function checkFence(world: World): Checker {
  /** Highest epoch of a command that each node took. */
  const taken = new Map<string, number>();
  const atBegin = new WeakMap<CommandRun, number>();
  /** A step writes its tasks just before the record's head, in the same transaction. */
  let tasksWritten = false;
  const take = (hostId: string, epoch: number): void => {
    const present = Number(world.store.get(keys.epoch)?.value ?? 0);
    if (epoch > present)
      world.violate('P6', `${hostId} took epoch ${epoch}, which never existed: the cluster is at ${present}`);
    if (epoch > (taken.get(hostId) ?? 0)) taken.set(hostId, epoch);
  };
  return {
    drained(host, epoch) {
      const seen = taken.get(host.id) ?? 0;
      if (epoch < seen) world.violate('P6', `${host.id} took a drain of epoch ${epoch} after one of ${seen}`);
      take(host.id, epoch);
    },
    verbBegins: (host, run) => void atBegin.set(run, taken.get(host.id) ?? 0),
    verbEnds(host, run, answer) {
      if (!answer.ok || ['stage', 'rehearse', 'verify'].includes(run.verb)) return;
      const seen = atBegin.get(run) ?? 0;
      if (run.epoch < seen) world.violate('P6', `${host.id} took ${run.verb} of epoch ${run.epoch} after ${seen}`);
      // A rollback works without a quorum: it is checked against the stored epoch but does not raise it.
      if (run.verb !== 'rollback') take(host.id, run.epoch);
    },
    storePut(key, value, before) {
      const wrote = tasksWritten;
      tasksWritten = key.startsWith(tasks);
      if (key !== keys.update || before === null || before === value) return;
      const epoch = Number(world.store.get(keys.epoch)?.value ?? 0);
      const record = recordOf(world, value);
      if (record.epoch >= epoch) return;
      const old = recordOf(world, before);
      if (wrote || essence(record) !== essence(old)) {
        world.violate('P6', `${record.leader} wrote the record as epoch ${record.epoch}, the cluster is at ${epoch}`);
      }
    },
  };
}

/** Serialises a record with sorted keys, omitting the fields that an operator may change from any node. */
function essence(record: UpdateRecord): string {
  const rest = { ...record, requested: null, lastEvent: 0, canaryPassed: false };
  return JSON.stringify(rest, sorted);
}

function sorted(_key: string, value: unknown): unknown {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return value;
  return Object.fromEntries(Object.entries(value).sort(([one], [two]) => (one < two ? -1 : 1)));
}
