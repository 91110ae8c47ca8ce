import { expect, it, vi } from 'vitest';
import { record as aRecord, observation } from '../../test/scenarios/sample-record.ts';
import { steppedClock } from '../../test/support/stepped-clock.ts';
import { updateChangeRules } from '../cluster/update/change.ts';
import type { Observation } from '../cluster/update/observation.ts';
import type { UpdateRecord, UpdateStep } from '../cluster/update/record.ts';
import { ClusterError } from '../errors.ts';
import { createConcurrentSteps } from './concurrent-steps.ts';
import { Drive, type DriveDeps } from './drive.ts';
import type { Step } from './record.ts';

const drain = (nodeId: string): Step => ({ kind: 'drain', nodeId, address: `${nodeId}:1` });
const turn = () => new Promise((resolve) => setImmediate(resolve));

it('concurrent steps are tracked until they finish, wake the loop, and ignore transient errors', async () => {
  let woken = 0;
  const concurrentSteps = createConcurrentSteps(() => {
    woken += 1;
  });
  const [one, two] = [drain('w1'), drain('w2')];
  concurrentSteps.start(one, () => Promise.reject(new ClusterError('unavailable', 'no answer')));
  concurrentSteps.start(two, () => new Promise(() => undefined));
  expect(concurrentSteps.steps()).toEqual([one, two]);
  await turn();
  expect(concurrentSteps.steps()).toEqual([two]);
  expect(woken).toBe(1);
  expect(() => concurrentSteps.rethrow()).not.toThrow();
});

it('an error in a concurrent step is rethrown to the loop once', async () => {
  const concurrentSteps = createConcurrentSteps(() => undefined);
  concurrentSteps.start(drain('w1'), () => Promise.reject(new Error('illegal transition')));
  await turn();
  expect(() => concurrentSteps.rethrow()).toThrow('illegal transition');
  expect(() => concurrentSteps.rethrow()).not.toThrow();
});

it('cancelled concurrent steps are aborted and report nothing', async () => {
  let woken = 0;
  const concurrentSteps = createConcurrentSteps(() => {
    woken += 1;
  });
  concurrentSteps.start(
    drain('w1'),
    (signal) => new Promise((_, reject) => signal.addEventListener('abort', () => reject(new Error('called off')))),
  );
  concurrentSteps.end();
  await turn();
  expect(woken).toBe(0);
  expect(() => concurrentSteps.rethrow()).not.toThrow();
});

it('during a trial only the heartbeats of that node wake the loop, which still polls twice a second', async () => {
  const begun = aRecord();
  const [first, ...others] = begun.tasks;
  const record = { ...begun, epoch: 1, tasks: [{ ...first, phase: 'trial' }, ...others] } as UpdateRecord;
  const wait = { kind: 'await', key: `stable:${first?.nodeId}`, waiting: {} };
  const clock = steppedClock();
  let polls = 0;
  const drive = new Drive({
    clock,
    selfNodeId: 'n1',
    journal: { current: async () => record, change: async () => record },
    leadership: { isLeader: () => true, leadership: async () => ({ leader: 'n1', epoch: 1 }) },
    strategy: {
      changes: updateChangeRules,
      admit: () => {},
      runsConcurrently: () => false,
      rules: { planActive: () => wait },
      dueInMs: () => Number.POSITIVE_INFINITY,
      async observe() {
        polls += 1;
        return { ...observation(), epoch: 1, raftLeader: null };
      },
    },
  } as unknown as DriveDeps<UpdateRecord, Observation, UpdateStep>);
  const pollsAfter = async (ms: number, nodeIds?: string[]) => {
    polls = 0;
    if (nodeIds !== undefined) drive.hear(nodeIds);
    await clock.pass(ms);
    return polls;
  };
  drive.hear();
  void drive.until(() => false);
  await clock.pass(0);
  expect(await pollsAfter(0, ['another'])).toBe(0);
  expect(await pollsAfter(0, [first?.nodeId ?? ''])).toBe(1);
  expect(await pollsAfter(2_000)).toBe(4);
});

it('a strategy that hears only its hosts in flight polls at its own pace between their heartbeats', async () => {
  const { clock, polls, drive } = waitingDrive(() => false, { heardPollMs: 1_000, watchedHosts: () => [] });
  await clock.pass(3_000);
  expect(polls).toHaveLength(4);
  drive.hear(['another']);
  await clock.pass(0);
  expect(polls).toHaveLength(4);
  drive.hear([aRecord().tasks[0]?.nodeId ?? '']);
  await clock.pass(0);
  expect(polls).toHaveLength(5);
});

it.each(['answer', 'beside'])(
  'an event that arrives while the loop records the wait "%s" is not slept on',
  async (key) => {
    const rules = { planActive: () => ({ kind: 'await', key, waiting: {} }) };
    const { clock, polls, drive, change, store } = waitingDrive(() => false, { rules, idlePollMs: () => 500 });
    change.mockImplementationOnce(async () => {
      drive.hear();
      return store.record;
    });
    await clock.pass(25);
    expect(polls).toHaveLength(2);
  },
);

it('the loop polls exactly when a soak is due, however long it took to record the wait', async () => {
  const { clock, polls, change, store } = waitingDrive(() => false, { dueInMs: () => 100 });
  change.mockImplementationOnce(() => clock.sleep(70).then(() => store.record));
  await clock.pass(99);
  expect(polls).toHaveLength(1);
  await clock.pass(1);
  expect(polls).toHaveLength(2);
});

/** A loop that waits for a trial. Each observation gets its number as `heartbeatMs`, and the rules decide by it. */
function waitingDrive(isDue: (seen: Observation) => boolean, more = {}) {
  const begun = aRecord();
  const [first, ...others] = begun.tasks;
  const store = { record: { ...begun, epoch: 1, tasks: [{ ...first, phase: 'trial' }, ...others] } as UpdateRecord };
  const wait = { kind: 'await', key: `stable:${first?.nodeId}`, waiting: {} };
  const clock = steppedClock();
  const polls: { isPartlyOld: boolean; record: UpdateRecord }[] = [];
  const commits: number[] = [];
  const change = vi.fn(async () => store.record);
  const drive = new Drive({
    clock,
    selfNodeId: 'n1',
    logger: { info: () => undefined },
    journal: { current: async () => store.record, change },
    leadership: { isLeader: () => true, leadership: async () => ({ leader: 'n1', epoch: 1 }) },
    strategy: {
      changes: updateChangeRules,
      admit: () => {},
      runsConcurrently: () => false,
      rules: { planActive: (seen: Observation) => (isDue(seen) ? { kind: 'commit', nodeId: first?.nodeId } : wait) },
      dueInMs: () => Number.POSITIVE_INFINITY,
      ...more,
      execute: () => new Promise(() => commits.push(polls.length)),
      async observe(_since: unknown, record: UpdateRecord, _busy: unknown, isPartlyOld = false) {
        const heartbeatMs = polls.push({ isPartlyOld, record });
        return { ...observation(), epoch: 1, raftLeader: isPartlyOld ? 'former' : null, heartbeatMs, isPartlyOld };
      },
    },
  } as unknown as DriveDeps<UpdateRecord, Observation, UpdateStep>);
  drive.hear();
  void drive.until(() => false);
  return { clock, polls, commits, store, change, drive };
}

it('a wait may reuse the answers of the Raft group, but a step needs new ones (P1, P4)', async () => {
  const { clock, polls, commits } = waitingDrive(({ heartbeatMs }) => heartbeatMs >= 3);
  await clock.pass(1_000);
  expect(polls.map(({ isPartlyOld }) => isPartlyOld)).toEqual([false, true, true, false]);
  expect(commits).toEqual([4]);
});

it('a step that only old answers of the Raft group allow is not taken (P4)', async () => {
  const { clock, commits } = waitingDrive(({ isPartlyOld }) => isPartlyOld === true);
  await clock.pass(2_000);
  expect(commits).toEqual([]);
});

it('the loop observes again if the record changed while it was observing', async () => {
  const { clock, polls, store } = waitingDrive(() => false);
  await clock.pass(0);
  const before = store.record;
  store.record = { ...before };
  await clock.pass(500);
  expect(polls.map(({ record }) => record === before)).toEqual([true, true, false]);
});

it('the loop does not record a Raft leader from old answers of the Raft group', async () => {
  const { clock, polls, change } = waitingDrive(() => false);
  await clock.pass(1_000);
  // Each poll writes its wait, and nothing else.
  expect([polls.length, change.mock.calls.length]).toEqual([3, 3]);
});
