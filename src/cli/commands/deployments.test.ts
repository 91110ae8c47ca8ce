import { describe, expect, it, vi } from 'vitest';
import { fakeDeployment, fakeServiceDetail, fakeServices, fakeServiceView } from '../../client/testing/services.ts';
import type { Control } from '../../cluster/control/control-api.ts';
import type { DeploymentSummary } from '../../deploy/service-api.ts';
import { fakeSession, fakeWorld, run } from '../testing/fakes.ts';

const record = fakeDeployment();
const running = fakeDeployment({ state: 'running', outcome: null, endedAt: '', lastEvent: 0 });
const { id, kind, state, outcome, target, startedBy, startedAt, endedAt } = record;
const latest: DeploymentSummary = {
  id,
  kind,
  state,
  outcome,
  target,
  startedBy,
  startedAt,
  endedAt,
  nodes: 3,
  action: 'deploy',
};
const earlier = { ...latest, id: 'd-shop-20260101120000-ffff', startedAt: '2026-01-01T12:00:00.000Z' };
const ofBlog = { ...earlier, id: 'd-blog-20260101120000-eeee' };

function cluster(found = record) {
  const getUpdate = vi.fn<Control['getUpdate']>(async () => found);
  const controlUpdate = vi.fn<Control['controlUpdate']>(async () => running);
  const services = fakeServices({
    list: async () => [
      fakeServiceView({ name: 'blog', deployment: ofBlog }),
      fakeServiceView({ name: 'new' }),
      fakeServiceView({ deployment: latest }),
    ],
    show: async (name) =>
      fakeServiceDetail(name === 'shop' ? { deployment: latest, deployments: [latest, earlier] } : { name }),
  });
  return { ...fakeWorld(fakeSession({ getUpdate, controlUpdate }, { services })), getUpdate, controlUpdate };
}

describe('deployments', () => {
  it.each([
    ['list', []],
    ['list', ['--limit', '1', '--json']],
    ['show', []],
    ['show', ['--json']],
    ['watch', ['--json']],
    ['watch', ['--from', '1', '--verbose']],
    ['report', ['--json']],
    ['pause', []],
    ['revert', ['--json']],
  ])('%s NAME %j prints what `updates --service NAME` prints', async (subcommand, flags) => {
    const own = await run(['deployments', subcommand, 'shop', ...flags], cluster());
    const former = await run(['updates', subcommand, '--service', 'shop', ...flags], cluster());
    expect([own.code, own.out()]).toEqual([0, former.out()]);
    expect(own.out()).toContain('shop');
  });

  it.each(['pause', 'resume', 'abort', 'revert'])(
    '%s applies to the latest deployment, with the reason',
    async (action) => {
      const world = cluster();
      const { out } = await run(['deployments', action, 'shop', '--why', 'errors'], world);
      expect(world.controlUpdate.mock.calls).toEqual([[id, action, 'op@host', 'errors']]);
      expect(out()).toContain(`Watch it: claudecluster deployments watch ${id}`);
    },
  );

  it('takes the ID of an earlier deployment instead of a name', async () => {
    const world = cluster();
    await run(['deployments', 'show', earlier.id], world);
    expect(world.getUpdate.mock.calls).toEqual([[earlier.id]]);
  });

  it('lists the latest deployment of each service without a name, newest first', async () => {
    const { out } = await run(['deployments'], cluster());
    expect(out()).toMatch(/^SERVICE +DEPLOYMENT .*\nshop +d-shop-.*\nblog +d-blog-.*\n$/);
    const { json } = await run(['deployments', '--limit', '1', '--json'], cluster());
    expect(json()).toEqual([[{ service: 'shop', ...latest }]]);
    expect((await run(['deployments'])).out()).toBe('No deployments recorded.\n');
  });

  it('watch names the commands that continue and stop the deployment after Ctrl-C', async () => {
    const world = cluster(running);
    world.interrupt.abort();
    const { code, err } = await run(['deployments', 'watch', 'shop'], world);
    expect(code).toBe(6);
    expect(err()).toContain(`claudecluster deployments watch ${id} --from 0`);
    expect(err()).toContain(`claudecluster deployments abort ${id}`);
  });

  it.each([
    [['abort'], "missing required argument 'NAME|ID'"],
    [['abort', ''], 'invalid service name'],
    [['abort', 'new'], 'new has no deployment yet'],
    [['abort', 'u-20260217150000-3f9c'], 'claudecluster updates abort u-20260217150000-3f9c'],
    [['shop'], "unknown command 'deployments shop'"],
    [['list', '--limit', 'all'], '--limit: not a count'],
  ])('%j exits with 2 and changes nothing: %s', async (words, message) => {
    const world = cluster();
    const { code, err } = await run(['deployments', ...words], world);
    expect([code, err()]).toEqual([2, expect.stringContaining(message)]);
    expect(world.controlUpdate).not.toHaveBeenCalled();
  });
});
