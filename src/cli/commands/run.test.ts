import { expect, it, vi } from 'vitest';
import type { Session } from '../../client/session.ts';
import { fakeServiceDetail, fakeServices } from '../../client/testing/services.ts';
import type { InstanceView } from '../../deploy/service-api.ts';
import { fakeSession, fakeWorld, newRelease, run, unavailable } from '../testing/fakes.ts';

const id = '0123456789abcdef';

/** `changes` are those of n1, n2 and n3. */
function worldOf(changes: Partial<InstanceView>[] = [], context: Parameters<typeof fakeWorld>[1] = {}) {
  const detail = fakeServiceDetail();
  const nodes = detail.nodes.map((node, at) => ({ ...node, ...changes[at] }));
  const remote = vi.fn<Session['run']>(async (_node, _request, { started }) => {
    await started({ id, version: '1.8.0' });
    return 0;
  });
  const services = fakeServices({ show: async () => ({ ...detail, nodes }) });
  return { remote, world: fakeWorld(fakeSession({}, { run: remote, services }), context) };
}

it('run leaves the flags after -- to the command, and adds nothing to its output', async () => {
  const { remote, world } = worldOf();
  const argv = ['ls', '--help', '--json', '--', '--node'];
  const { code, out, err } = await run(['run', 'shop', '--env', 'staging', '--node', 'n3', '--', ...argv], world);
  expect([code, out(), err()]).toEqual([0, '', '']);
  expect(remote.mock.calls[0]?.slice(0, 2)).toMatchObject([{ nodeId: 'n3' }, { service: 'shop-staging', argv }]);
});

it('run --no-entrypoint asks for a direct command', async () => {
  const { remote, world } = worldOf();
  await run(['run', 'shop', '--no-entrypoint', '--', 'sh'], world);
  expect(remote.mock.calls[0]?.[1]).toEqual({ service: 'shop', argv: ['sh'], direct: true });
});

it.each<[string, Partial<InstanceView>[], string]>([
  ['all are healthy', [], 'n1'],
  ['the first is unhealthy', [{ healthy: false }], 'n2'],
  ['the healthy ones lack the release', [{ release: newRelease }, { healthy: false }, { release: newRelease }], 'n2'],
  ['only a stopped one is online', [{ state: 'offline' }, { state: 'absent' }, { state: 'stopped' }], 'n3'],
])('run chooses its host if %s', async (_, changes, nodeId) => {
  const { remote, world } = worldOf(changes);
  await run(['run', 'shop', '--', 'ls'], world);
  expect(remote.mock.calls[0]?.[0]).toMatchObject({ nodeId });
});

it.each([
  ['shop ls', 'must follow --'],
  ['shop --', 'must follow --'],
  ['shop bash -- -l', 'must follow --'],
  ['-- ls', "missing required argument 'NAME'"],
  ['shop --json -- ls', '--json needs --detach'],
  ['shop --outside --no-entrypoint -- ls', '--outside runs no entrypoint'],
  ['shop --at 2h --detach -- ls', 'omit --detach'],
  ['shop --at 2027-01-08 14:06 -- ls', 'one pair of quotes'],
  ['shop --node n9 -- ls', 'unknown node'],
  ['shop --host n9 -- ls', 'unknown node'],
  [`shop --stop ${id}`, '--stop takes'],
])('run %s is a usage error', async (words, message) => {
  const { remote, world } = worldOf();
  const { code, out, err } = await run(['run', ...words.split(' ')], world);
  expect([code, out() + err()]).toEqual([2, expect.stringContaining(message)]);
  expect(remote).not.toHaveBeenCalled();
});

it('run --detach says how to read and to end the command', async () => {
  const { out } = await run(['run', 'shop', '--detach', '--', 'ls'], worldOf().world);
  expect(out()).toContain('claudecluster logs shop --job run --node n1');
  expect(out()).toContain(`claudecluster run shop --node n1 --stop ${id}`);
});

it('run restores the terminal when the connection is lost', async () => {
  const restore = vi.fn();
  const { remote, world } = worldOf([], { canAsk: true, rawTerminal: async () => restore });
  remote.mockImplementation(async (_node, _request, { started }) => {
    await started({ id, version: '1.8.0' });
    throw unavailable;
  });
  const { code, err } = await run(['run', 'shop', '--', 'sh'], world);
  expect(remote.mock.calls[0]?.[1]).toMatchObject({ terminal: { rows: 40, columns: 100 } });
  expect([code, restore.mock.calls.length, err()]).toEqual([
    1,
    1,
    expect.stringContaining('lost the connection to n1'),
  ]);
});

it.each([
  [true, 'a\r\nb\vc\r\n'],
  [false, 'a\r\nb\nc\r\n'],
])('run keeps the column after a bare line feed only on a terminal (%s)', async (canAsk, shown) => {
  const { remote, world } = worldOf([], { canAsk });
  remote.mockImplementation(async (_node, _request, { stdout }) => {
    for (const chunk of ['a\r\nb\nc\r', '\n']) await stdout(Buffer.from(chunk));
    return 0;
  });
  expect((await run(['run', 'shop', '--', 'vi'], world)).out()).toBe(shown);
});
