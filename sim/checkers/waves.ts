/** Checks an update's limits on unavailable workers and on failed workers. */

import { keys } from '../../src/base/store-keys.ts';
import { inFlightPhases } from '../../src/rollout/record.ts';
import type { Checker, World } from '../world/types.ts';
import { recordOf } from './parse.ts';

export function checkWaves(world: World): Checker {
  /** Workers that each update has begun with. */
  let seen = { id: '', begun: new Set<string>() };
  return {
    storePut(key, value) {
      if (key !== keys.update) return;
      const record = recordOf(world, value);
      const workers = record.tasks.filter(({ role }) => role === 'worker');
      if (workers.length === 0) return;
      if (seen.id !== record.id) seen = { id: record.id, begun: new Set() };
      const inFlight = workers.filter(({ phase }) => inFlightPhases.includes(phase));
      const { maxUnavailableWorkers, maxFailedWorkers = 0 } = record.options;
      if (inFlight.length > maxUnavailableWorkers)
        world.violate('waves', `${record.id}: ${inFlight.length} workers at once, at most ${maxUnavailableWorkers}`);
      const failed = workers.filter(
        ({ phase, direction }) => direction === 'forward' && (phase === 'failed' || phase === 'rolled-back'),
      );
      for (const { nodeId, phase, direction } of workers) {
        if (phase !== 'draining' || direction !== 'forward' || seen.begun.has(nodeId)) continue;
        seen.begun.add(nodeId);
        if (failed.length > maxFailedWorkers)
          world.violate('waves', `${record.id} goes on with ${nodeId} after ${failed.length} workers failed`);
      }
    },
  };
}
