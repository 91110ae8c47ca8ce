import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { whenAborted } from '../../base/signals.ts';
import type { Context } from '../../client/context.ts';
import { fakeServices, fakeServiceView } from '../../client/testing/services.ts';
import { ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import { fakeClock, fakeSession, fakeStatus, fakeWorld, run, unavailable } from '../testing/fakes.ts';
import { readNames, refreshNames } from './name-cache.ts';

const services = ['shop', 'shop-staging', 'blog'];
const nodes = fakeStatus().nodes.map(({ nodeId }) => nodeId);

/** A user with one cluster. The background process is a call in this one. */
function laptop() {
  const home = mkdtempSync(join(tmpdir(), 'completion-'));
  onTestFinished(() => rmSync(home, { recursive: true }));
  const config = join(home, 'cluster.yaml');
  writeFileSync(config, 'addresses: []');
  const list = vi.fn(async () => services.map((name) => fakeServiceView({ name })));
  const connect = vi.fn(async () => fakeSession({}, { services: fakeServices({ list }) }));
  const time = { wallMs: Date.parse('2026-02-17T15:00:00Z') };
  const clock: Clock = {
    ...fakeClock(),
    wallIso: () => new Date(time.wallMs).toISOString(),
    // No time limit passes.
    sleep: (_, signal) => whenAborted(signal as AbortSignal),
  };
  const env = { HOME: home, CLAUDECLUSTER_CONFIG: config };
  const worldWith = (change: Partial<Context> = {}) => fakeWorld(connect, { env, clock, cwd: home, ...change });
  return {
    home,
    config,
    list,
    connect,
    time,
    names: (change?: Partial<Context>, refresh = refreshNames) => readNames(worldWith(change).ctx, config, refresh),
    /** Returns the offered names, or null if the shell should offer other words. */
    async tab(typed: string, change?: Partial<Context>): Promise<string[] | null> {
      const readInput = async () => Buffer.from(`${typed.replaceAll(' ', '\0')}\0`);
      const { code, out, err } = await run(['complete'], worldWith({ readInput, ...change }));
      expect(err()).toBe('');
      return code === 0 ? out().split('\n').slice(0, -1) : null;
    },
  };
}

it.each([
  ['logs', services],
  ['--json logs -f --process web', services],
  ['top', services],
  ['secrets set', services],
  ['snapshots restore shop-staging --copy-of', services],
  ['deployments abort', services],
  ['jobs', services],
  ['jobs run', services],
  ['operator create ci --service', services],
  ['logs --env staging', ['shop']],
  ['logs --env=staging', ['shop']],
  ['logs --env = staging', ['shop']],
  ['logs shop --host', nodes],
  ['logs shop --node', nodes],
  ['services move shop --to', nodes],
  ['nodes reboot n1', nodes],
  ['nodes replace', nodes],
  ['exec', nodes],
  ['update --only n1', nodes],
  ['status --disk', nodes],
  ['deploy --via', nodes],
  ['deploy', null],
  ['logs shop', null],
  ['logs --config', null],
  ['secrets set shop', null],
  ['run --', null],
  ['exec n1', null],
  ['notify remove', null],
  ['init --node', null],
  ['services', null],
  ['constructor', null],
])('after "%s", completion offers %j', async (typed, offered) => {
  const { names, tab } = laptop();
  await names();
  expect(await tab(typed)).toEqual(offered);
});

it('completion uses the cluster that the command would use, and offers nothing for an unknown one', async () => {
  const { names, tab, home } = laptop();
  await names();
  const env = { HOME: home };
  expect(await tab('logs --config ~/cluster.yaml', { env })).toEqual(services);
  expect(await tab('--config "cluster.yaml" logs', { env })).toEqual(services);
  expect(await tab('logs --cluster other', { env })).toEqual([]);
  expect(await tab('logs --config missing.yaml')).toEqual([]);
});

it('completion asks the cluster at most every 30 s, and keeps the names while it is unreachable', async () => {
  const { names, connect, time } = laptop();
  expect(await names()).toMatchObject({ services, nodes });
  time.wallMs += 29_000;
  await names();
  expect(connect).toHaveBeenCalledOnce();
  time.wallMs += 1_000;
  connect.mockRejectedValue(unavailable);
  expect(await names()).toMatchObject({ services, nodes });
  await names();
  expect(connect).toHaveBeenCalledTimes(2);
  time.wallMs -= 3_600_000;
  await names();
  expect(connect).toHaveBeenCalledTimes(3);
});

it('completion repeats a refused ssh login only after ten minutes', async () => {
  const { names, connect, time } = laptop();
  connect.mockRejectedValue(
    new ClusterError('unavailable', 'no node answers', { seen: 'Permission denied (password)' }),
  );
  await names();
  time.wallMs += 599_000;
  await names();
  expect(connect).toHaveBeenCalledOnce();
  time.wallMs += 1_000;
  await names();
  expect(connect).toHaveBeenCalledTimes(2);
});

it('completion does not wait for a cluster that hangs', async () => {
  expect(await laptop().names({ clock: fakeClock() }, () => new Promise(() => {}))).toMatchObject({
    services: [],
    nodes: [],
  });
});

it('completion does not connect if it cannot record the attempt', async () => {
  const { names, connect, config } = laptop();
  await expect(names({ env: { HOME: config, CLAUDECLUSTER_CONFIG: config } })).rejects.toThrow();
  expect(connect).not.toHaveBeenCalled();
});

it('completion offers no name that a shell would expand, and replaces a damaged cache', async () => {
  const { names, list, home } = laptop();
  list.mockResolvedValue(['$(id)', 'a b', 'shop'].map((name) => fakeServiceView({ name })));
  expect((await names()).services).toEqual(['shop']);
  const dir = join(home, '.cache/claudecluster/names');
  for (const name of readdirSync(dir)) writeFileSync(join(dir, name), '{"services":');
  expect((await names()).services).toEqual(['shop']);
});
