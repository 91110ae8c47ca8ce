import { expect, it } from 'vitest';
import { ClusterError } from '../errors.ts';
import { createConcurrentSteps } from './drive.ts';
import type { Step } from './update/record.ts';

const drain = (nodeId: string): Step => ({ kind: 'drain', nodeId, address: `${nodeId}:1` });
const turn = () => new Promise((resolve) => setImmediate(resolve));

it('concurrent steps are tracked until they finish, wake the loop, and ignore transient errors', async () => {
  let woken = 0;
  const lanes = createConcurrentSteps(() => {
    woken += 1;
  });
  const [one, two] = [drain('w1'), drain('w2')];
  lanes.start(one, () => Promise.reject(new ClusterError('unavailable', 'no answer')));
  lanes.start(two, () => new Promise(() => undefined));
  expect(lanes.steps()).toEqual([one, two]);
  await turn();
  expect(lanes.steps()).toEqual([two]);
  expect(woken).toBe(1);
  expect(() => lanes.rethrow()).not.toThrow();
});

it('an error in a concurrent step is rethrown to the loop once', async () => {
  const lanes = createConcurrentSteps(() => undefined);
  lanes.start(drain('w1'), () => Promise.reject(new Error('illegal transition')));
  await turn();
  expect(() => lanes.rethrow()).toThrow('illegal transition');
  expect(() => lanes.rethrow()).not.toThrow();
});

it('cancelled concurrent steps are aborted and report nothing', async () => {
  let woken = 0;
  const lanes = createConcurrentSteps(() => {
    woken += 1;
  });
  lanes.start(
    drain('w1'),
    (signal) => new Promise((_, reject) => signal.addEventListener('abort', () => reject(new Error('called off')))),
  );
  lanes.end();
  await turn();
  expect(woken).toBe(0);
  expect(() => lanes.rethrow()).not.toThrow();
});
