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

describe('jobs stop', () => {
  const words = ['jobs', 'stop', 'shop', 'cleanup'];
  const [one, two] = ['a'.repeat(16), 'b'.repeat(16)] as const;

  /** The runs with these ids last until a stop gives them `result`. */
  function running(ids: string[], result: RunView['state'] | ClusterError = 'failed') {
    const stopped: string[] = [];
    const view = async (): Promise<ScheduleView> => ({
      ...(await fakeServices().changeSchedule({ service: 'shop', schedule: 'cleanup', action: 'resume', by: '' })),
      runs: ids.map((id) => {
        const state = stopped.includes(id) && typeof result === 'string' ? result : 'running';
        return { id, schedule: 'cleanup', dueAt: '2026-01-01T00:00:00.000Z', state, why: '', nodeId: 'h2' };
      }),
    });
    const services = fakeServices({
      schedules: async () => [await view()],
      async changeSchedule({ id = '' }) {
        if (typeof result !== 'string') throw result;
        stopped.push(id);
        return view();
      },
    });
    return { stopped, world: fakeWorld(fakeSession({}, { services })) };
  }

  it.each([
    ['failed', 0, 'has ended on h2'],
    ['succeeded', 0, 'succeeded on h2'],
    ['missed', 0, 'before it started'],
    ['lost', 5, 'was lost'],
    ['running', 6, 'h2 has not confirmed'],
  ] as const)('of a run that is then "%s" exits with %i', async (result, code, text) => {
    const ended = await run(words, running([one], result).world);
    expect([ended.code, ended.out()]).toEqual([code, expect.stringContaining(text)]);
  });

  it.each([
    [[], [], 0, []],
    [[one, two], [], 2, []],
    [[one, two], ['--run', two], 0, [two]],
    [[one], ['--run', two], 2, []],
    [[one, two], ['--run', two, '--all'], 2, []],
    [[one, two], ['--all'], 0, [one, two]],
  ])('with the runs %j and the options %j exits with %i, and ends %j', async (ids, options, code, ended) => {
    const { stopped, world } = running(ids);
    expect([(await run([...words, ...options], world)).code, stopped]).toEqual([code, ended]);
  });

  it('says to upgrade a leader that does not know the request', async () => {
    const { code, err } = await run(words, running([one], new ClusterError('usage', 'invalid schedule request')).world);
    expect([code, err()]).toEqual([3, expect.stringContaining('claudecluster setup')]);
  });
});
