import { expect, it } from 'vitest';
import { fakeServiceDetail, fakeServices, fakeServiceView } from '../../client/testing/services.ts';
import type { ClusterStatus } from '../../cluster/control/status.ts';
import { notifiablesOf, unstoredEnd } from '../../cluster/notifications/conditions.ts';
import { waitReason } from '../../cluster/update/waits.ts';
import { explainReboots } from '../../deploy/views/planned-reboot.ts';
import { fakeRecord, fakeSession, fakeStatus, fakeWorld, run } from '../testing/fakes.ts';

const update = fakeRecord({
  ...{ kind: 'reboot', state: 'running', outcome: null, reservation: 'n2' },
  reboot: { bootTimeoutMs: 900_000, accepted: [] },
  tasks: fakeRecord().tasks.map((task) => ({ ...task, phase: task.nodeId === 'n2' ? 'activating' : 'staged' })),
  waiting: { ...waitReason('boot', 'n2'), nodeId: 'n2', seen: 'no response', waitedMs: 700_000, atMostMs: 900_000 },
});

/** Returns the output and the exit code of `status --check`, and what would be notified. */
async function check(change: Partial<ClusterStatus>, offline: string[] = []) {
  const [status, shop] = [fakeStatus(change), fakeServiceView()];
  status.cluster.healthyVoters -= offline.length;
  for (const node of [...status.nodes, ...shop.nodes].filter(({ nodeId }) => offline.includes(nodeId)))
    Object.assign(node, { status: 'offline', state: 'offline', healthy: false });
  const session = fakeSession({ status: async () => status });
  session.services.list = async () => [shop];
  const { code, out } = await run(['status', '--check'], fakeWorld(session));
  return { code, text: out(), keys: notifiablesOf(status).map(({ key }) => key) };
}

it('a host that is away for its planned reboot alarms nobody', async () => {
  const text = expect.stringContaining('reboot  u-1 running, 0 of 3 nodes done');
  expect(await check({ update }, ['n2'])).toEqual({ code: 0, keys: [], text });
});

it('a reboot hides no other host, and none after its end', async () => {
  expect(await check({ update }, ['n2', 'n3'])).toMatchObject({ code: 5, keys: ['margin', 'away n3'] });
  expect(await check({}, ['n2'])).toMatchObject({ code: 5, keys: ['margin', 'away n2'] });
});

it.each([['services'], ['services show shop']])('%s calls no host missing for its planned reboot', async (words) => {
  const shown = async (running: typeof update | null, ...offline: string[]): Promise<string> => {
    const shop = fakeServiceDetail();
    for (const node of shop.nodes.filter(({ nodeId }) => offline.includes(nodeId)))
      Object.assign(node, { state: 'offline', healthy: false });
    const stored = fakeServices({ list: async () => [shop], show: async () => shop });
    const services = explainReboots(stored, async () => running);
    return (await run(words.split(' '), fakeWorld(fakeSession({}, { services })))).out();
  };
  expect(await shown(update, 'n2')).toMatch(/n2 .*offline .*planned reboot/);
  expect(await shown(update, 'n2')).not.toContain('missing');
  expect(await shown(update, 'n2', 'n3')).toMatch(/missing on .*n3/);
  expect(await shown(null, 'n2')).toContain('missing on n2');
});

it('a host that needs a reboot is reported unless the schedule covers it', async () => {
  const nodes = fakeStatus().nodes.map((node) => ({ ...node, rebootNeed: 'a newer kernel' }));
  const times = { at: '@weekly', nextAt: '2026-02-22T00:00:00.000Z', bootTimeoutMs: 1_000 };
  const rebootSchedule = { ...times, nodes: ['n1', 'n2'], ifNeeded: true, accepted: [], by: 'ann' };
  const key = 'node.reboot-needed n3';
  const text = expect.stringContaining('reboots n1, n2 if needed, at "@weekly" (UTC), next 2026-02-22 00:00Z');
  expect(await check({ nodes, rebootSchedule })).toEqual({ code: 5, keys: [key], text });
  expect(unstoredEnd(key, fakeStatus({ nodes }))).toBe('unknown');
  expect(unstoredEnd(key, fakeStatus())).toMatchObject({ type: 'node.reboot-needed-ended' });
});
