import { describe, expect, it } from 'vitest';
import { reboot as auditText } from '../../api/audit-texts.ts';
import { needControl } from '../../api/service-rights.ts';
import { watchResilient } from '../../api/watch-resilient.ts';
import { refusal } from '../../base/refusal.ts';
import { fakeServiceView } from '../../client/testing/services.ts';
import { unavailable } from '../../client/testing/world.ts';
import { type RebootPlan, type RebootRequest, rebootRequestSchema } from '../../cluster/reboot/api.ts';
import { summarise } from '../../rollout/journal/history.ts';
import { fakeEvents, fakeRecord, fakeSession, fakeWorld, planHash, run } from '../testing/fakes.ts';

const record = fakeRecord({ kind: 'reboot', reboot: { bootTimeoutMs: 900_000, accepted: [] } });
const plan: RebootPlan = {
  planHash,
  order: [{ nodeId: 'n1', address: 'n1:7400', role: 'voter', need: 'kernel 6.12.57 is installed' }],
  downtime: [{ kind: 'service', service: 'shop', nodeIds: ['n1'] }],
  refusals: [],
};
const nextAt = '2026-02-22T04:00:00.000Z';

function cluster(change: Partial<RebootPlan> = {}, answer?: boolean) {
  const changes: RebootRequest[] = [];
  const session = fakeSession({
    getUpdate: async () => record,
    listUpdates: async () => [summarise(record)],
    async manageReboots(request, by) {
      const { does, at } = rebootRequestSchema.parse(request);
      if (does === 'plan' || does === 'show') return { plan: { ...plan, ...change }, schedule: null };
      changes.push(request);
      const schedule = at === undefined ? null : { ...request, at, accepted: [], by, nextAt };
      return { schedule, record: { ...record, outcome: null, lastEvent: 0 } };
    },
  });
  const world = fakeWorld(session, { canAsk: answer !== undefined, ask: async () => answer === true });
  return { changes, session, world, reboot: (...words: string[]) => run(['nodes', 'reboot', ...words], world) };
}

describe('nodes reboot', () => {
  it('shows the need and the downtime, starts only the confirmed plan, and follows it', async () => {
    const { reboot, changes } = cluster({}, true);
    const { code, out } = await reboot('n1', '--accept-downtime', '--boot-timeout', '5m');
    expect(code).toBe(0);
    expect(changes).toMatchObject([{ nodes: ['n1'], acceptDowntime: true, bootTimeoutMs: 300_000, planHash }]);
    expect(out()).toMatch(/kernel 6.12.57.*shop while n1 reboots.*reboot u-1 done: 3 of 3 hosts rebooted/s);
    expect(out()).not.toContain('release');
  });

  it.each([[[]], [['--at', '@weekly']]])('changes nothing without consent, or after a refusal: %j', async (words) => {
    const refusals = [refusal('downtime', null, 'shop', 'none', 'accept it')];
    for (const [{ reboot, changes }, flags, code] of [
      [cluster(), [], 2],
      [cluster(), ['--yes', '--boot-timeout', '0s'], 2],
      [cluster({}, false), [], 0],
      [cluster(), ['--dry-run', '--yes'], 0],
      [cluster({ refusals }), ['--yes'], 3],
    ] as const)
      expect([(await reboot(...words, ...flags)).code, changes]).toEqual([code, []]);
  });

  it('notes the singletons of its hosts', async () => {
    const { reboot, session } = cluster();
    const singletons = ['n1', 'n2'].map((nodeId) => ({ name: `clock-${nodeId}`, nodeId, state: 'healthy' as const }));
    session.services.list = async () => [fakeServiceView({ singletons })];
    const { out } = await reboot('--dry-run');
    expect(out()).toContain('Notes\n  - the singleton clock-n1 of shop pauses while n1 reboots\n\n');
  });

  it('succeeds if no host needs it', async () => {
    const { reboot, changes } = cluster({ order: [], downtime: [] });
    const { code, out } = await reboot('--if-needed', '--yes');
    expect([code, out(), changes]).toEqual([0, 'No host needs a reboot.\n', []]);
  });

  it('returns at once with --detach', async () => {
    const { json } = await cluster().reboot('--yes', '--detach', '--json');
    expect(json().at(-1)).toMatchObject({ kind: 'reboot', outcome: null, next: 'claudecluster updates watch u-1' });
  });

  it.each([
    [10, 0],
    [20, 6],
  ])('ends after %d minutes without its only server with the code %d', async (minutes, code) => {
    const { reboot, session, world } = cluster();
    const { clock } = world.ctx;
    const source = {
      async *watch() {
        if (clock.nowMs() < minutes * 60_000) throw unavailable;
        yield* fakeEvents;
      },
    };
    session.watch = (id, _after, signal, _onLost, patienceMs = 0) =>
      watchResilient(source, id, signal, { clock, patienceMs });
    expect((await reboot('--yes')).code).toBe(code);
  });

  it('stores and ends a schedule, and the audit log gets both', async () => {
    const { reboot, changes } = cluster();
    const { out } = await reboot('--if-needed', '--at', '0 4 * * 0', '--yes');
    expect(out()).toContain('Scheduled: all hosts if needed, at "0 4 * * 0" (UTC), next 2026-02-22 04:00Z');
    for (const words of [['n1'], ['--dry-run'], []]) await reboot('--at', 'off', ...words);
    expect(changes.map((request) => auditText({ json: JSON.stringify(request) })?.what)).toEqual([
      'reboot at "0 4 * * 0" if needed: all nodes',
      'end the schedule of reboots',
    ]);
  });
});

describe('the record of a reboot', () => {
  it.each([[['list']], [['show', 'u-1']]])('names no release in `updates` %j', async (words) => {
    const { out } = await run(['updates', ...words], cluster().world);
    expect(out()).toContain('reboot');
    expect(out()).not.toContain(record.target.version);
  });

  it.each(['pause', 'resume', 'abort'] as const)('takes %s only from an operator', async (action) => {
    const ask = (role: 'operator' | 'deployer', { control, services } = cluster().session) =>
      needControl(control, services, { role, name: 'ann', clusterId: 'c' }, '', action);
    await expect(ask('deployer')).rejects.toMatchObject({ code: 'denied' });
    expect([await ask('operator'), await ask('deployer', fakeSession())]).toEqual(['', 'u-1']);
  });
});
