import { describe, expect, it } from 'vitest';
import { refusal } from '../../base/refusal.ts';
import type { Context } from '../../client/context.ts';
import { fakeDeployment, fakeServiceDetail, fakeServices } from '../../client/testing/services.ts';
import type { NodeStatusView } from '../../cluster/control/status.ts';
import type { ServiceDetail } from '../../deploy/service-api.ts';
import type { CallSnapshots, SnapshotAction, SnapshotRequest } from '../../deploy/snapshots/api.ts';
import type { MovePhase, MovePlan, MoveView } from '../../deploy/snapshots/move/api.ts';
import { snapshotRequestSchema } from '../../deploy/snapshots/requests.ts';
import { ClusterError } from '../../errors.ts';
import { type FakeWorld, fakeSession, fakeStatus, fakeWorld, run, unavailable } from '../testing/fakes.ts';

const move = 'services move shop --to n2';
const shop = { name: 'shop', holds: ['PostgreSQL', 'Redis', 'uploads'], bytes: 644e6, isStopped: false };
const plan: MovePlan = {
  ...{ service: 'shop', from: 'n1', to: 'n2', address: '10.0.0.2', bytes: 644e6, pauseMs: 9_800 },
  ...{ missingPackages: [], notes: [], refusals: [] },
  services: [{ ...shop, domains: ['shop.example.com'] }],
};
const at = (phase: MovePhase, change: Partial<MoveView> = {}): MoveView => ({
  ...{ id: 'ab'.repeat(8), from: 'n1', to: 'n2', services: ['shop'], stopped: [], by: 'ann', why: '', next: '' },
  ...{ startedAt: '2026-02-17T15:00:00.000Z', deployments: {}, phase },
  ...change,
});
const copied = { copiedBytes: 644e6 };
const switched = { ...copied, lastBytes: 3e6 };
const figures = { ...switched, pausedMs: 7_000, requests: { total: 40, failed: 0 }, deployments: { shop: 'd-1' } };
const moved = at('moved', figures);
const tooSlow = at('too-slow', { ...copied, why: 'requests would wait for about 90s', next: 'pass --accept-downtime' });
const atTarget = { ...plan, refusals: [refusal('already-at-target', 'n2', 'shop is already on n2', '', '')] };

interface Facts {
  service?: Partial<ServiceDetail>;
  /** Of n2. */
  node?: Partial<NodeStatusView>;
}

/** The leader gives the answers to an action in turn, and repeats the last one. It throws errors and calls functions. */
function cluster(given: Partial<Record<SnapshotAction, unknown[]>>, facts: Facts = {}) {
  const { service = {}, node = { publicAddresses: ['203.0.113.7'] } } = facts;
  const answers = { planMove: [plan], move: [at('copying')], moveStatus: [null], ...given };
  const requests: SnapshotRequest[] = [];
  const detail = fakeServiceDetail({ urls: ['https://shop.example.com'], ...service });
  const services = fakeServices({
    list: async () => [detail],
    show: async () => detail,
    snapshots: (async (request) => {
      requests.push(snapshotRequestSchema.parse(request));
      const queue: unknown[] = answers[request.action] ?? [];
      const answer = queue.length > 1 ? queue.shift() : queue[0];
      if (answer instanceof Error) throw answer;
      return typeof answer === 'function' ? answer() : answer;
    }) as CallSnapshots,
  });
  const nodes = fakeStatus().nodes.map((one) => (one.nodeId === 'n2' ? { ...one, ...node } : one));
  const control = { status: async () => fakeStatus({ nodes }), getUpdate: async () => fakeDeployment() };
  const session = fakeSession(control, { services });
  return {
    session,
    sent: <Action extends SnapshotAction>(action: Action) =>
      requests.filter((one) => one.action === action) as SnapshotRequest<Action>[],
    cli: (words: string, change: Partial<Context> & { isTty?: boolean } = {}) =>
      run(words.split(' '), fakeWorld(session, change)),
  };
}

/** A terminal whose user gives these answers. */
function terminal(...answers: boolean[]) {
  const questions: string[] = [];
  const ask = async (question: string): Promise<boolean> => answers[questions.push(question) - 1] ?? false;
  return { questions, user: { canAsk: true, ask } };
}

describe('services move', () => {
  it('prints the plan, asks, and prints one line for each part and the figures', async () => {
    const phases = [at('copying'), at('stopping', copied), at('sealing', copied), at('starting', switched), moved];
    const { questions, user } = terminal(true);
    const { code, out } = await cluster({ moveStatus: [null, ...phases] }).cli(move, user);
    expect([code, questions]).toEqual([0, ['Move? [y/N] ']]);
    expect(out().split('\n')).toEqual([
      'shop will move from n1 to n2, with its PostgreSQL, Redis and uploads (644.0 MB).',
      'Requests will wait for about 10s. n1 keeps the old data, and forwards visitors.',
      'n2   ✓ copied 644.0 MB while shop served',
      'n1   ✓ stopped; copied the last 3.0 MB',
      expect.stringMatching(/^n2 {3}✓ healthy after \S+s, stable for \d+s$/),
      'shop runs on n2. Requests waited 7s, and none failed. Point shop.example.com at 203.0.113.7.',
      '',
    ]);
  });

  it.each([
    [{ requests: { total: 40, failed: 2 } }, 'Requests waited 7s, and 2 of 40 failed.'],
    [{ requests: undefined }, 'The pause took 7s. Point'],
    [{ requests: { total: 0, failed: 0 } }, 'The pause took 7s, and no request failed.'],
    [{ requests: undefined, uncountedOn: ['n1'] }, 'Requests may have failed, because n1 could not count all of them.'],
    [{ stopped: ['shop'], pausedMs: undefined }, 'shop is on n2, and still stopped. Point'],
  ])('claims no more than the leader has counted: %j', async (change, text) => {
    const { out } = await cluster({ moveStatus: [null, { ...moved, ...change }] }).cli(`${move} --yes`);
    expect(out()).toContain(text);
    expect(out()).not.toContain('none failed');
  });

  it.each([
    ['10.0.0.2:7420', 'the public address of n2'],
    ['n2.internal:7420', 'the public address of n2'],
    ['198.51.100.2:7420', '198.51.100.2'],
  ])('without a recorded public address, a node at %s is named for DNS as %s', async (address, text) => {
    const facts = { node: { address }, service: { redirects: ['www.example.com'] } };
    const { out } = await cluster({ moveStatus: [null, moved] }, facts).cli(`${move} --yes`);
    expect(out()).toContain(`Point shop.example.com, www.example.com at ${text}.`);
  });

  it('names the services that move together, and promises no waiting to those without a domain', async () => {
    const services = [
      { ...shop, name: 'api', domains: [] },
      { ...shop, holds: [], bytes: 0, domains: [] },
    ];
    const { out } = await cluster({ planMove: [{ ...plan, services }] }).cli(`${move} --dry-run`);
    expect(out().split('\n')).toEqual([
      'api and shop will move from n1 to n2, because `uses` or `routes` tie them:',
      '  api   PostgreSQL, Redis and uploads (644.0 MB)',
      '  shop  no data',
      'api and shop will be down for about 10s. n1 keeps the old data.',
      '',
    ]);
  });

  it('starts nothing after a dry run, a no, a refusal, or without a way to ask', async () => {
    const refused = { ...plan, refusals: [refusal('move', 'n2', 'n2 has other data', 'none', 'move it away')] };
    const { cli, sent } = cluster({ planMove: [plan, plan, plan, plan, refused] });
    const codes = [
      (await cli(`${move} --dry-run --yes`)).code,
      (await cli(move, terminal(false).user)).code,
      (await cli(move)).code,
      (await cli(`${move} --json`, terminal(true).user)).code,
    ];
    const last = await cli(`${move} --yes --json`);
    expect([...codes, last.code, sent('move')]).toEqual([0, 0, 2, 2, 3, []]);
    expect(last.json()).toEqual([{ plan: refused }, { service: 'shop', phase: 'refused', refusals: refused.refusals }]);
  });

  it('prints the plan and the result as JSON, and the bare plan for a dry run', async () => {
    const { cli } = cluster({ moveStatus: [null, null, moved] });
    expect((await cli(`${move} --dry-run --json`)).json()).toEqual([plan]);
    const dns = { names: ['shop.example.com'], addresses: ['203.0.113.7'] };
    expect((await cli(`${move} --yes --json`)).json()).toEqual([
      { plan },
      { service: 'shop', ...moved, dns, steps: [] },
    ]);
  });

  it.each([
    [at('failed', { why: 'the disk is full' }), 4, 'The data is still on n1.'],
    [at('failed', { why: 'it crashes', sourceMayBeDown: true }), 5, 'on n1, but nothing may be running there'],
    [at('unhealthy', { ...switched, why: 'shop did not start on n2' }), 5, 'The data is now on n2.'],
  ])('says where the data is after a move that ends badly: %#', async (view, exitCode, text) => {
    const ended = { ...view, next: 'see `claudecluster logs shop`' };
    const { code, out } = await cluster({ moveStatus: [null, ended] }).cli(`${move} --yes --config other`);
    expect(code).toBe(exitCode);
    for (const part of [view.why, text, 'Next: see `claudecluster logs shop --config other`'])
      expect(out()).toContain(part);
  });

  it('says plainly what --accept-loss gives up, and asks for that', async () => {
    const { questions, user } = terminal(true);
    const { cli, sent } = cluster({ planMove: [{ ...plan, usesOldCopy: true }], moveStatus: [null, at('moved')] });
    const { out } = await cli(`${move} --accept-loss`, user);
    expect(out()).toContain('Everything that was written since that move is lost');
    expect([questions, sent('move')]).toMatchObject([['Lose those writes, and start? [y/N] '], [{ acceptLoss: true }]]);
  });

  it.each([
    [new ClusterError('denied', 'dep may not call it', { wanted: 'role operator' }), 1, 'only operators may move'],
    [new ClusterError('denied', 'the certificate is revoked'), 1, 'revoked'],
  ])('explains a leader that does not take the request: %s', async (error, exitCode, text) => {
    const { cli } = cluster({ moveStatus: [error] });
    for (const words of [`${move} --yes`, 'services move shop --abort']) {
      const { code, err } = await cli(words);
      expect([code, err()]).toEqual([exitCode, expect.stringContaining(text)]);
    }
  });

  it.each(['services move shop', 'services move shop --abort --dry-run'])('refuses the usage `%s`', async (words) => {
    const { cli, sent } = cluster({});
    expect([(await cli(words)).code, sent('moveStatus')]).toEqual([2, []]);
  });
});

describe('services move, while the leader goes on', () => {
  it('sends a request whose answer was lost with the same id, and follows through an outage', async () => {
    const outage = Array.from({ length: 6 }, () => unavailable);
    const { cli, sent } = cluster({ move: [unavailable, at('copying')], moveStatus: [null, ...outage, moved] });
    const { code, err } = await cli(`${move} --yes`);
    expect([code, sent('move').length, new Set(sent('move').map(({ id }) => id)).size]).toEqual([0, 2, 1]);
    expect(err()).toContain('copying to n2 (reconnecting)');
  });

  it('says how to follow after Ctrl-C, a lasting outage and --detach, and aborts nothing', async () => {
    const interrupt = new AbortController();
    const interrupted = cluster({ moveStatus: [null, () => interrupt.abort() ?? at('stopping', copied)] });
    const results = [
      await interrupted.cli(`${move} --yes`, { interrupts: () => interrupt.signal }),
      await cluster({ moveStatus: [null, unavailable] }).cli(`${move} --yes`),
      await cluster({}).cli(`${move} --yes --detach`),
    ];
    expect([results.map(({ code }) => code), interrupted.sent('abortMove')]).toEqual([[6, 6, 0], []]);
    for (const { out } of results) expect(out()).toContain(`follow it with \`claudecluster ${move}\``);
  });

  it('follows the running move without a question, and plans for any other target', async () => {
    const { cli, sent } = cluster({ moveStatus: [at('sealing', copied), at('sealing', copied), moved] });
    await cli('services move shop --to n3');
    expect(sent('planMove')).toHaveLength(1);
    const { code, out } = await cli(move);
    expect([code, sent('planMove').length, sent('move')]).toEqual([0, 1, []]);
    expect(out()).toMatch(/^n2 .*copied 644.*\nn1 .*\nn2 .*\nshop runs on n2/);
  });

  it('succeeds after the end, and names the DNS records again', async () => {
    const { cli, sent } = cluster({ planMove: [atTarget], moveStatus: [moved] }, { service: { forwardedBy: ['n1'] } });
    const { code, out } = await cli(move);
    expect([code, sent('move')]).toEqual([0, []]);
    expect(out()).toMatch(/^shop is already on n2: nothing to do\.\n.*Point shop.example.com at 203.0.113.7/);
    expect((await cli(`${move} --json`)).json()).toMatchObject([{ plan: { unchanged: true } }, { phase: 'unchanged' }]);
  });

  it('does not succeed again while the last move has left the service down', async () => {
    const answers = () => ({ planMove: [atTarget], moveStatus: [at('unhealthy', { why: 'it crashes' })] });
    expect((await cluster(answers(), { service: { nodes: [] } }).cli(move)).code).toBe(5);
    expect((await cluster(answers()).cli(move)).code).toBe(0);
  });

  it('does not report the end of another move as its own', async () => {
    const { code, err } = await cluster({ moveStatus: [null, { ...moved, id: 'cd'.repeat(8) }] }).cli(`${move} --yes`);
    expect([code, err()]).toEqual([3, expect.stringContaining('another command')]);
  });

  it.each([
    [true, /copying to n2.*█+░+/],
    [false, /^copying to n2 \(copying\): 322.0 MB of 644.0 MB/m],
  ])('shows the progress of a long copy, with a terminal: %s', async (isTty, pattern) => {
    const progress = { step: 'copying', bytes: 322e6, totalBytes: 644e6 };
    const untilShown = (): MoveView => (pattern.test(world.err()) ? moved : at('copying', { progress }));
    const world: FakeWorld = fakeWorld(cluster({ moveStatus: [null, untilShown] }).session, { isTty });
    const { err } = await run(`${move} --yes`.split(' '), world);
    expect(err()).toMatch(pattern);
  });
});

describe('services move with a pause that would be too long', () => {
  const slow = () => cluster({ moveStatus: [null, tooSlow, moved] });

  it.each([
    ['without a terminal', '--yes', {}],
    ['with --json', '--yes --json', terminal(true).user],
    ['after a no', '--yes', terminal(false).user],
  ])('stops nothing %s, even with --yes', async (_, flags, user) => {
    const { cli, sent } = slow();
    const { code, out } = await cli(`${move} ${flags}`, user);
    expect([code, sent('move').map(({ acceptDowntime }) => acceptDowntime)]).toEqual([3, [undefined]]);
    expect(out()).toMatch(/about 90s.*--accept-downtime/s);
  });

  it('begins a new move that accepts the downtime after a yes', async () => {
    const { cli, sent } = slow();
    const { questions, user } = terminal(true);
    const { code, err } = await cli(`${move} --yes`, user);
    const [first, second] = sent('move');
    expect([code, questions, err()]).toEqual([0, ['Move with that downtime? [y/N] '], expect.stringContaining('90s')]);
    expect([first?.acceptDowntime, second?.acceptDowntime, second?.id === first?.id]).toEqual([undefined, true, false]);
  });

  it('takes --accept-downtime as the answer for a move that it only follows', async () => {
    const { cli, sent } = cluster({ moveStatus: [at('copying'), tooSlow, moved] });
    expect([(await cli(`${move} --accept-downtime`)).code, sent('move')]).toMatchObject([
      0,
      [{ acceptDowntime: true }],
    ]);
  });
});

describe('services move --abort', () => {
  const abort = 'services move shop --abort';
  const reverting = at('reverting', copied);
  const failed = at('failed', { ...copied, why: 'ann aborted it' });

  it('follows until the source serves again', async () => {
    const { cli } = cluster({ abortMove: [reverting], moveStatus: [at('sealing'), reverting, failed] });
    const { code, out } = await cli(abort);
    expect([code, out()]).toEqual([0, expect.stringMatching(/n1 +↺ serves again\nThe move of shop to n2 is aborted/)]);
  });

  it('needs an operator if the source does not start again', async () => {
    const down = { ...failed, sourceMayBeDown: true };
    const { code, out } = await cluster({ abortMove: [reverting], moveStatus: [at('sealing'), down] }).cli(abort);
    expect([code, out().includes('serves again')]).toEqual([5, false]);
  });

  it('succeeds if only the answer to its first request was lost, and is refused after the end', async () => {
    const abortMove = [unavailable, new ClusterError('refused', 'shop is not moving')];
    const { cli } = cluster({ abortMove, moveStatus: [at('copying'), failed] });
    expect([(await cli(abort)).code, (await cli(abort)).code]).toEqual([0, 3]);
  });

  it('leaves a move to another node than --to alone', async () => {
    const { cli, sent } = cluster({ moveStatus: [at('copying')] });
    expect([(await cli(`${abort} --to n3`)).code, sent('abortMove')]).toEqual([3, []]);
  });
});

describe('other commands about a service that moves', () => {
  const [n1] = fakeServiceDetail().nodes as [ServiceDetail['nodes'][number]];
  const pausing = (pause: 'expected' | 'overdue', state: 'stopped' | 'offline' = 'stopped') => {
    const service: Partial<ServiceDetail> = {
      nodes: [{ ...n1, healthy: false, state, reason: state }],
      move: { id: 'ab', from: 'n1', to: 'n2', phase: 'sealing', isRunning: true, pause },
    };
    return cluster({}, { service });
  };

  it('`services` shows the pause as part of the move, and `run` is refused during it', async () => {
    const { cli } = pausing('expected');
    expect((await cli('services')).out()).toContain('shop 1.8.0  paused, moving to n2\n');
    expect((await cli('services show shop --json')).json()).toMatchObject([{ conditions: [] }]);
    const { code, err } = await cli('run shop -- true');
    expect([code, err()]).toEqual([3, expect.stringContaining('shop is moving to n2')]);
  });

  it('an overdue pause and an offline host are critical, and neither advises `start`', async () => {
    for (const { cli } of [pausing('overdue'), pausing('expected', 'offline')]) {
      const { json, out } = await cli('services show shop --json');
      expect(json()).toMatchObject([{ conditions: [{ severity: 'critical' }] }]);
      expect(out()).not.toContain('claudecluster start');
    }
  });

  it('`services` names the host that forwards, and `nodes remove` warns and asks before it goes', async () => {
    const { cli } = cluster({}, { service: { forwardedBy: ['w1'], oldDataOn: ['w1'] } });
    expect((await cli('services')).out()).toContain('forwarded by w1');
    const declined = await cli('nodes remove w1', terminal(false).user);
    expect(declined.err()).toMatch(/w1 still forwards shop.example.com.*snapshots discard shop.*No node was removed/s);
    expect((await cli('nodes remove w1')).out()).toContain('was removed');
    expect((await cli('nodes remove w2', terminal(false).user)).err()).toBe('');
  });
});
