import { expect, it } from 'vitest';
import type { NotificationRequest, NotificationResponse } from '../../cluster/notifications/request.ts';
import { fakeSession, fakeWorld, run } from '../testing/fakes.ts';

function clusterAnswering(answer: NotificationResponse) {
  const asked: NotificationRequest[] = [];
  const world = fakeWorld(
    fakeSession({
      changeNotices: async (request) => {
        asked.push(request);
        return answer;
      },
    }),
  );
  return { asked, world };
}

it('notify add prints only the new secret on stdout', async () => {
  const { asked, world } = clusterAnswering({ secret: 'whsec_abc' });
  const words = [
    'notify',
    'add',
    'chat',
    'https://chat.example/hook',
    '--only',
    'update',
    'node.away',
    '--wait-threshold',
    '1h',
  ];
  const { code, out, err } = await run(words, world);
  expect([code, out(), err()]).toEqual([0, 'whsec_abc\n', expect.stringContaining('not shown again')]);
  const webhook = { name: 'chat', url: 'https://chat.example/hook', types: ['update', 'node.away'], waitMinutes: 60 };
  expect(asked).toEqual([{ do: 'add', ...webhook }]);
});

it('notify list and notify test report failed deliveries with their reason', async () => {
  const row = {
    name: 'chat',
    url: 'https://chat.example/…',
    secrets: 1,
    types: [],
    waitMinutes: 10,
    at: '',
    by: 'ann',
  };
  const delivery = { after: 3, heardAt: '', missed: 0, gone: false, problem: { at: '', seen: 'HTTP 503', tries: 4 } };
  const { world } = clusterAnswering({ receivers: [{ ...row, ...delivery }] });
  expect((await run(['notify', 'list'], world)).out()).toContain('HTTP 503, tried 4 times');
  const withoutWebhooks = clusterAnswering({ receivers: [] });
  expect((await run(['notify', 'list'], withoutWebhooks.world)).out()).toContain('notify add');
  const failing = clusterAnswering({ seen: 'HTTP 302, to https://login.example' });
  const { code, err } = await run(['notify', 'test', 'chat'], failing.world);
  expect([code, err()]).toEqual([1, expect.stringContaining('HTTP 302')]);
});

it.each([
  ['https://hooks.slack.com/services/T0/B0/x', [], 'slack'],
  ['https://discord.com/api/webhooks/1/x', [], 'discord'],
  ['https://discord.com/api/webhooks/1/x/slack', [], undefined],
  ['https://chat.example/hooks/x', ['--format', 'mattermost'], 'mattermost'],
  ['https://chat.example/hooks/x', [], undefined],
])('notify add selects the message format for %s (%j: %s)', async (url, more, format) => {
  const { asked, world } = clusterAnswering(
    format === undefined ? { secret: 'whsec_abc' } : { format: format as 'slack' },
  );
  const { code } = await run(['notify', 'add', 'chat', url, ...more], world);
  expect([code, asked]).toEqual([0, [expect.objectContaining({ do: 'add', url, ...(format && { format }) })]]);
  expect('format' in (asked[0] ?? {})).toBe(format !== undefined);
});

it('notify add names the Markdown fence around a pasted secret', async () => {
  const world = fakeWorld(undefined, { readInput: async () => Buffer.from('```\nwhsec_AAAA\n```') });
  const { code, err } = await run(['notify', 'add', 'chat', 'http://127.0.0.1:1/', '--secret-file', '-'], world);
  expect([code, err()]).toEqual([2, expect.stringContaining('line 1 is a Markdown code fence')]);
});

const addPing = ['notify', 'add', 'alive', 'https://monitor.example/x', '--ping'];

it.each(['--only node', '--format slack', '--wait-threshold 10m', '--secret-file x'])(
  'notify add --ping refuses %s',
  async (flag) => {
    const { asked, world } = clusterAnswering({ ping: true });
    expect([(await run([...addPing, ...flag.split(' ')], world)).code, asked]).toEqual([2, []]);
  },
);

it('notify add reads a URL from standard input', async () => {
  const { asked, world } = clusterAnswering({ ping: true });
  world.ctx.readInput = async () => Buffer.from('https://monitor.example/x\n');
  expect((await run(addPing.with(3, '-'), world)).out()).toContain('every minute');
  expect(asked).toEqual([{ do: 'add-ping', name: 'alive', url: 'https://monitor.example/x' }]);
});

it.each([
  [{}, ['of a problem']],
  [{ pings: 1 }, ['while the pings continue']],
  [{ webhooks: 1, failing: 1 }, ['no webhook works']],
  [{ nobody: false }, []],
])('status says in one line if nobody would be notified: %j', async (change, texts) => {
  const notified = { nobody: true, webhooks: 0, failing: 0, pings: 0, hook: false, ...change };
  const status = async () => ({ ...(await fakeSession().control.status()), notified });
  const { out } = await run(['status'], fakeWorld(fakeSession({ status })));
  expect(out().match(/^Nobody would be notified.*/gm) ?? []).toEqual(
    texts.map((text) => expect.stringContaining(text)),
  );
});
