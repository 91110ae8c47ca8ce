/**
 * P10: a rolled-back release is not installed again, and one bad disk does not quarantine a release. P8: a failure has
 * every field that an operator needs.
 */
import { keys } from '../../src/base/store-keys.ts';
import { isProbationRollbackOf } from '../world/product-messages.ts';
import { cannotStart } from '../world/release-trees.ts';
import type { Checker, World } from '../world/types.ts';
import { recordOf } from './parse.ts';

const buildsFault = ['self-test', 'start', 'health', 'join', 'stability'];

export function checkQuarantine(world: World): Checker {
  /** Updates that just ended. The quarantine is written in the same transaction, so the next tick checks it. */
  const atEnd: { id: string; hash: string }[] = [];
  return {
    storePut(key, value, before) {
      if (key === keys.update && before === null) {
        const { id, target } = recordOf(world, value);
        if (world.store.get(keys.quarantined(target.buildHash)) !== null) {
          world.violate('P10', `${id} begins with a quarantined build`);
        }
      }
      if (key.startsWith(keys.quarantined(''))) {
        const { buildHash, why } = JSON.parse(value) as { buildHash: string; why: string };
        const fallen = world.hosts.find(({ id }) => isProbationRollbackOf(id, why));
        if (fallen !== undefined && cannotStart(fallen, buildHash)) {
          world.violate('P10', `${fallen.id} rolled back from local damage, and the release is quarantined for it`);
        }
      }
      if (!key.startsWith(keys.updates)) return;
      const record = recordOf(world, value);
      for (const task of record.tasks) {
        const { failure } = task;
        if (failure === null) continue;
        for (const field of ['nodeId', 'kind', 'seen', 'wanted', 'next'] as const) {
          if (!failure[field]) world.violate('P8', `${record.id}: the failure of ${task.nodeId} has no ${field}`);
        }
        // If the record blames the release, it must be quarantined.
        const stands = record.outcome !== 'committed'; // Otherwise it was one of the workers that may fail.
        const blamed = stands && task.direction === 'forward' && buildsFault.includes(failure.kind);
        if (blamed && record.kind !== 'reboot') atEnd.push({ id: record.id, hash: record.target.buildHash });
      }
    },
    tick() {
      for (const { id, hash } of atEnd.splice(0)) {
        if (world.store.get(keys.quarantined(hash)) === null) {
          world.violate('P10', `${id} blames its build, and the build is not quarantined`);
        }
      }
    },
  };
}
