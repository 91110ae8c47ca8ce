import { describe, expect, it } from 'vitest';
import { fakeServices } from '../../client/testing/services.ts';
import type { RunView, ScheduleView } from '../../deploy/service-api.ts';
import { ClusterError } from '../../errors.ts';
import { fakeSession, fakeWorld, run } from '../testing/fakes.ts';

/** Starts a run, and then answers each poll with the next of `polls`. The last one stays. */
function cluster(...polls: (RunView['state'] | 'outage')[]) {
  const base = fakeServices();
  let started: ScheduleView;
  const services = fakeServices({
    async changeSchedule(request) {
      const { id = '', schedule } = request;
      const runs = [
        { id, schedule, dueAt: '2026-01-01T00:00:00.000Z', state: 'running' as const, why: '', nodeId: 'h2' },
      ];
      started = { ...(await base.changeSchedule(request)), runs };
      return started;
    },
    async schedules() {
      const state = (polls.length > 1 ? polls.shift() : polls[0]) ?? 'running';
      if (state === 'outage') throw new ClusterError('unavailable', 'no response');
      return [{ ...started, runs: started.runs.map((one) => ({ ...one, state })) }];
    },
  });
  return fakeWorld(fakeSession({}, { services }));
}

describe('jobs run', () => {
  const words = ['jobs', 'run', 'shop', 'cleanup'];

  it.each([
    ['succeeded', 0],
    ['failed', 4],
    ['missed', 4],
    ['lost', 5],
    ['outage', 6],
  ] as const)('waits through a short outage, and after "%s" exits with %i', async (last, code) => {
    expect((await run(words, cluster('running', 'outage', last))).code).toBe(code);
  });

  it('leaves the run alone when it is interrupted or detached', async () => {
    const world = cluster();
    expect((await run([...words, '--detach'], world)).code).toBe(0);
    world.interrupt.abort();
    expect((await run(words, world)).code).toBe(6);
  });
});
