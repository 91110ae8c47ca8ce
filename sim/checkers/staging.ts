/** Checks that a voter is updated only when all voters are staged, and a second one only when all nodes are. */
import { keys } from '../../src/base/store-keys.ts';
import type { Checker, World } from '../world/types.ts';
import { recordOf } from './parse.ts';

export function checkStaging(world: World): Checker {
  return {
    storePut(key, value) {
      if (key !== keys.update) return;
      const { id, tasks, reservation, revertBegun } = recordOf(world, value);
      if (reservation === null || revertBegun) return;
      const isFirst = !tasks.some(({ phase }) => phase === 'committed');
      const unstaged = tasks.find(({ role, phase }) => phase === 'pending' && (role === 'voter' || !isFirst));
      if (unstaged !== undefined)
        world.violate('staging', `${id} updates ${reservation} before ${unstaged.nodeId} is staged`);
    },
  };
}
