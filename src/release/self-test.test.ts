import { expect, it } from 'vitest';
import { ClusterError } from '../errors.ts';
import { requireSelfTestPassed, type SelfTestResult, selfTestWithControl } from './self-test.ts';

const passes = (): Promise<void> => Promise.resolve();
const fails = (): Promise<void> => Promise.reject(new ClusterError('self-test-failed', 'no', { seen: 'exit code 1' }));

it('a release is blamed for a failed self-test only if the running release passes', async () => {
  await expect(selfTestWithControl(passes, fails)).resolves.toBeUndefined();
  await expect(selfTestWithControl(fails, passes)).rejects.toMatchObject({ code: 'self-test-failed' });
  await expect(selfTestWithControl(fails, null)).rejects.toMatchObject({ code: 'self-test-failed' });
  await expect(selfTestWithControl(fails, fails)).rejects.toMatchObject({ code: 'service-manager' });
  const outcomes = [fails, passes];
  const failsOnce = (): Promise<void> => (outcomes.shift() ?? fails)();
  await expect(selfTestWithControl(failsOnce, passes), 'a host that was slow for a moment').resolves.toBeUndefined();
});

it('a killed self-test does not count against the release, but a timeout or a failure does', () => {
  const codeOf = (ended: Partial<SelfTestResult>): string => {
    try {
      requireSelfTestPassed({ exitCode: null, signal: null, timedOut: false, output: '', ...ended }, 1_000);
      return 'passed';
    } catch (thrown) {
      return (thrown as ClusterError).code;
    }
  };
  expect(codeOf({ exitCode: 0 })).toBe('passed');
  expect(codeOf({ signal: 'SIGKILL' })).toBe('service-manager');
  expect(codeOf({ signal: 'SIGKILL', timedOut: true })).toBe('self-test-failed');
  expect(codeOf({ signal: 'SIGSEGV' })).toBe('self-test-failed');
  expect(codeOf({ exitCode: 1 })).toBe('self-test-failed');
});
