/** Makes the rounds of one service in the supervisor's own process. */
import { createQueue } from '../../base/queue.ts';
import type { RoundsDeps } from '../../guard/rounds/chain.ts';
import { conductRounds } from '../../guard/rounds/conduct.ts';
import type { RoundsRunner } from '../../guard/snapshots/ports.ts';

export function createSupervisedRounds(deps: RoundsDeps): RoundsRunner {
  const calls = createQueue();
  let running: { stop: AbortController; ended: Promise<void> } | null = null;
  return {
    start: () =>
      calls.run(async () => {
        if (running !== null) return;
        const stop = new AbortController();
        const ended = conductRounds(deps, stop.signal).then(() => {
          running = null;
        });
        running = { stop, ended };
      }),
    stop: () =>
      calls.run(async () => {
        running?.stop.abort();
        await running?.ended;
      }),
  };
}
