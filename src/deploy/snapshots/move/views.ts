/** What every role sees of a service's moves. Pure. */
import type { Definition } from '../../model/definition.ts';
import type { ServiceView } from '../../service-api.ts';
import { forwardersOf, isMoving, isPaused, oldCopyHostsOf } from './state.ts';

/** A pause that lasts longer counts as an outage, ms. */
const expectedPauseMs = 3 * 60_000;

/** @param now ISO 8601 */
export function viewMove(
  definition: Definition,
  now: string,
): Partial<Pick<ServiceView, 'stopped' | 'move' | 'forwardedBy' | 'oldDataOn'>> {
  if (definition.move === undefined) return {};
  const { id, from, to, phase, startedAt, pausedAt = startedAt } = definition.move.latest;
  const forwardedBy = definition.domains === undefined ? [] : forwardersOf(definition);
  const oldDataOn = oldCopyHostsOf(definition);
  const isOverdue = Date.parse(now) - Date.parse(pausedAt) > expectedPauseMs;
  const pause = isPaused(definition) && ({ pause: isOverdue ? 'overdue' : 'expected' } as const);
  return {
    // No user has stopped it, and none must start it.
    ...(pause && { stopped: false }),
    move: { id, from, to, phase, isRunning: isMoving(definition), ...pause },
    ...(forwardedBy.length > 0 && { forwardedBy }),
    ...(oldDataOn.length > 0 && { oldDataOn }),
  };
}
