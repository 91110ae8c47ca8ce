import { expect, it } from 'vitest';
import { ClusterError } from '../errors.ts';
import { createConcurrentSteps } from './drive.ts';
import type { Step } from './update/record.ts';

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
