/** Counts the updates of a mixed world that had leaders of more than one version. It checks no promise. */
import { keys } from '../../src/base/store-keys.ts';
import type { Checker, World } from '../world/types.ts';
import { recordOf } from './parse.ts';

export function countMixedLeaders(world: World): Checker {
  if (!globalThis.simMixed) return {};
  /** The leader versions of the running update. */
  let led = { id: '', by: new Set<string>() };
  return {
    storePut(key, value) {
      if (key !== keys.update) return;
      const { id, leader } = recordOf(world, value);
      const side = world.host(leader).daemon?.side.name;
      if (led.id !== id) led = { id, by: new Set() };
      if (side === undefined || led.by.has(side)) return;
      led.by.add(side);
      if (led.by.size !== 2) return;
      const { outcomes } = world.stats;
      outcomes['led by both'] = (outcomes['led by both'] ?? 0) + 1;
    },
  };
}
