/** A joining voter that cannot catch up. The timeout is five minutes, so this test has its own file. */
import { expect, it } from 'vitest';
import { waitFor } from '../support/wait.ts';
import { etcdMembers, joinCluster, useHosts, waitUntilHealthy } from './support/cluster.ts';

const { at, fleet, logs } = useHosts(3, { voters: 2 });
const names = async (): Promise<string[]> => (await etcdMembers(at(0))).map(({ name }) => name).sort();

it('a learner that cannot catch up never votes, is removed, and can join again', async () => {
  const token = (await at(0).ok(['claudecluster', 'token', 'create', '--role', 'voter', '--uses', '2'])).trim();
  fleet().shut(at(2), 2380);
  const joining = at(2).run(['claudecluster', 'join', at(0).address, '--token-file', '-'], {
    input: token,
    timeoutMs: 420_000,
  });
  await waitFor('it to learn', async () => (await etcdMembers(at(0))).some((one) => one.isLearner), {
    timeoutMs: 60_000,
  });
  await waitFor('it to be removed', async () => (await names()).length === 2, {
    timeoutMs: 360_000,
    everyMs: 2_000,
  });
  const { code, stderr } = await joining;
  expect([code === 0, stderr], await logs()).toEqual([false, expect.stringContaining('host3')]);
  expect(await names()).toEqual(['host1', 'host2']);
  fleet().heal(at(2));
  const left = await at(2).run(['claudecluster', 'leave']);
  const again = await joinCluster(at(2), at(0), token);
  expect(again.code, left.stdout + left.stderr + again.stderr + (await logs())).toBe(0);
  await waitUntilHealthy(at(0), 3);
  expect(await names()).toEqual(['host1', 'host2', 'host3']);
}, 600_000);
