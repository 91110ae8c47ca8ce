import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import type { ServiceControl } from '../../cluster/deployments/service-api.ts';
import type { Deployment, Failure, NodeTask, UpdateRecord } from '../../cluster/update/record.ts';
import {
  fakeDeployment,
  fakeDeployPlan,
  fakeServiceDetail,
  fakeServices,
  fakeServiceView,
} from '../../front/testing/services.ts';
import { emptyRelease, emptyReleaseRef } from '../../services/base.ts';
import { fakeEvent, fakeEvents, fakeSession, fakeTask, fakeWorld, run, unavailable } from '../testing/fakes.ts';

let cwd: string;
const manifest = (): string => join(cwd, 'claudecluster.yaml');
beforeEach(() => {
  cwd = tempDir('deploy');
  writeFileSync(manifest(), 'name: shop\nrun: node server.js\nport: 3000\n');
  writeFileSync(join(cwd, 'server.js'), '');
  writeFileSync(join(cwd, 'package.json'), '{"name":"shop","version":"1.9.0","scripts":{"start":"node server.js"}}');
});
afterEach(() => removeDir(cwd));

const { id, target } = fakeDeployment();
const from = fakeServiceView().release;
const task = (nodeId: string, change: Partial<NodeTask> = {}): NodeTask =>
  fakeTask(nodeId, { from, to: target.buildHash, stateBefore: 'healthy', durations: { health: 800 }, ...change });
const hosts = ['n1', 'n2', 'n3'];
const staged = hosts.map((name) => task(name, { phase: 'staged' }));
const begun = fakeDeployment({ state: 'running', outcome: null, endedAt: '', lastEvent: 0, tasks: staged });
const committed = fakeDeployment({ tasks: hosts.map((name) => task(name)) });
const deployment: Deployment = { action: 'deploy', isFirst: false, hosts: { names: [], roles: [] }, soakMs: 10_000 };
const failure: Failure = {
  nodeId: 'n1',
  kind: 'start',
  phase: 'activating',
  seen: 'started 3 times, exit code 1',
  wanted: 'healthy',
  next: 'free the port',
  evidence: ["Error: Cannot find module 'pg'", 'Node.js v22.1.0'],
};
const crashed = task('n1', { phase: 'rolled-back', failure, durations: { health: 8000, rollback: 1000 } });
const rolledBack = fakeDeployment({
  state: 'aborted',
  outcome: 'rolled-back',
  failure,
  tasks: [crashed, ...staged.slice(1)],
  deployment: { ...deployment, blocked: true },
});

function cluster(
  record: UpdateRecord = committed,
  services: Partial<ServiceControl> = {},
  change: Parameters<typeof fakeWorld>[1] = {},
) {
  const start = vi.fn<ServiceControl['start']>(async () => begun);
  const push = vi.fn(async () => ({ bytesTransferred: 1 }));
  const session = fakeSession(
    { getUpdate: async () => record },
    { push, services: fakeServices({ start, ...services }) },
  );
  return { ...fakeWorld(session, { cwd, ...change }), session, start, push };
}

describe('deploy', () => {
  it('shows the plan, starts the confirmed plan, and prints a line for each host', async () => {
    const world = cluster(
      committed,
      { plan: async () => fakeDeployPlan({ isNew: true }) },
      { canAsk: true, ask: async () => true },
    );
    expect((await run(['deploy'], world)).code).toBe(0);
    expect(world.out().split('\n')).toEqual([
      'shop is new. It will run on n1, n2 and n3.  1.9.0, 2.1 MB, about 40s',
      ...hosts.map((name) => `${name}  ✓ healthy after 0.8s, stable for 10s`),
      'shop 1.9.0 runs on 3 of 3 hosts.  Took 30s',
      '',
    ]);
    expect(world.start.mock.calls).toMatchObject([[{ service: 'shop', planHash: fakeDeployPlan().planHash }]]);
  });

  it('passes its flags on, takes --version for the release, and ends with the report', async () => {
    const world = cluster();
    await run('deploy --version 2.0 --again --canary-for 1m --on-failure abort --yes --json'.split(' '), world);
    const [[request] = []] = world.start.mock.calls;
    expect(request?.options).toEqual({ again: true, canary: true, canaryMs: 60_000, onFailure: 'abort' });
    expect(world.json().at(-1)).toMatchObject({
      service: 'shop',
      outcome: 'committed',
      updateId: id,
      nodes: { length: 3 },
    });
    const checked = await run(
      ['services', 'check', '--version', '2.0', '--json'],
      fakeWorld(undefined, { cwd, env: {} }),
    );
    expect(checked.json()).toMatchObject([{ target: { version: '2.0', buildHash: request?.release } }]);
  });

  it('uploads nothing if it cannot ask for confirmation', async () => {
    const world = cluster();
    expect((await run(['deploy'], world)).code).toBe(2);
    expect(world.push).not.toHaveBeenCalled();
  });

  it('refuses an invalid manifest with a complete report', async () => {
    writeFileSync(manifest(), 'name: shop\nrun: x\nprot: 1\n');
    const { code, json } = await run(['deploy', '--yes', '--json'], cluster());
    expect(code).toBe(3);
    expect(json()).toMatchObject([
      { service: null, outcome: 'refused', updateId: null, target: { version: '' }, nodes: [] },
    ]);
  });

  it.each([
    [['--yes'], false, true],
    [[], true, true],
    [[], false, false],
    [['--dry-run', '--yes'], true, false],
  ])('with %j and the answer %s saves a proposed manifest: %s', async (flags, answer, saved) => {
    rmSync(manifest());
    const { code, out } = await run(
      ['deploy', ...flags],
      cluster(committed, {}, { canAsk: true, ask: async () => answer }),
    );
    expect([code, existsSync(manifest())]).toEqual([0, saved]);
    expect(out()).toContain('  name: shop');
  });
});

describe('a change of a service', () => {
  const rollback = ['rollback', 'shop', '--yes'];

  it.each(['rollback', 'restart', 'stop', 'start', 'services remove'])(
    '%s needs consent and can detach',
    async (command) => {
      const [world, words] = [cluster(), command.split(' ')];
      expect((await run([...words, 'shop'], world)).code).toBe(2);
      expect((await run([...words, 'shop', '--yes', '--detach'], world)).code).toBe(0);
      expect(world.start.mock.calls).toMatchObject([[{ service: 'shop', action: words.at(-1) }]]);
    },
  );

  it('does not start when the plan is refused', async () => {
    const refusals = [
      { code: 'quarantined' as const, nodeId: null, seen: 'blocked', wanted: 'a fix', next: '--again' },
    ];
    const world = cluster(committed, { plan: async () => fakeDeployPlan({ refusals }) });
    expect((await run([...rollback, '--json'], world)).code).toBe(3);
    expect(world.json().at(-1)).toMatchObject({ service: 'shop', outcome: 'refused', refusals });
    expect(world.start).not.toHaveBeenCalled();
  });

  it('says which host failed, why, and where the log is', async () => {
    const { code, out } = await run(rollback, cluster(rolledBack));
    expect(code).toBe(4);
    expect(out().split('\n').slice(1, -1)).toEqual([
      "n1       failed: started 3 times, exit code 1: Cannot find module 'pg'",
      '         rolled back to 1.8.0 after 9s',
      'n2, n3   not touched, served throughout',
      '1.9.0 is blocked on all hosts.  Log: claudecluster logs shop --release 1.9.0',
    ]);
  });

  it('does not claim that unhealthy hosts served, or that an excused release is blocked', async () => {
    const nodes = fakeServiceView().nodes.map((node) => ({ ...node, healthy: node.nodeId !== 'n3' }));
    const tasks = [crashed, task('n2', { phase: 'staged', stateBefore: 'unhealthy' }), ...staged.slice(2)];
    const { out } = await run(
      rollback,
      cluster({ ...rolledBack, deployment, tasks }, { show: async () => fakeServiceDetail({ nodes }) }),
    );
    expect(out()).not.toMatch(/served|blocked/);
    expect(out()).toContain('Next: free the port');
  });

  it('names reverted and untouched hosts after a revert', async () => {
    const tasks = [task('n2'), crashed, task('n2', { direction: 'back', to: from?.buildHash ?? '' })];
    const { out } = await run(
      rollback,
      cluster({ ...rolledBack, outcome: 'reverted', tasks, deployment: { ...deployment, untouched: ['n3'] } }),
    );
    expect(out()).toMatch(/n2 +↺ reverted to 1.8.0\nn3 +not touched, served throughout/);
  });

  it('never shows the empty release', async () => {
    const { out } = await run(
      ['updates', 'show', id],
      cluster({ ...rolledBack, tasks: [{ ...crashed, from: emptyReleaseRef }] }),
    );
    expect(out()).toContain('stopped after 9s: it has no earlier release');
    expect(out()).not.toContain(emptyRelease.slice(0, 10));
  });

  it.each([true, false])('prints each result once, before the end (terminal: %s)', async (isTty) => {
    const world = cluster(
      { ...begun, lastEvent: 1, tasks: [task('n1'), task('n2', { phase: 'trial' })] },
      {},
      { isTty },
    );
    world.session.watch = async function* () {
      yield fakeEvent(1);
      while (!world.out().includes('n1  ✓')) await world.ctx.clock.sleep(1);
      world.session.control.getUpdate = async () => committed;
      yield* fakeEvents;
    };
    await run(rollback, world);
    expect(world.out().match(/✓/g)).toHaveLength(3);
    expect(world.out().includes('n2  ▸ healthy, on trial')).toBe(isTty);
  });

  it('continues after Ctrl-C, and the advice names the deployment', async () => {
    const world = cluster();
    world.interrupt.abort();
    expect((await run(rollback, world)).code).toBe(6);
    expect(world.err()).toContain(`updates abort ${id}`);
  });

  it('is controlled with --service, which must agree with an ID', async () => {
    const world = cluster(committed, {
      show: async () => fakeServiceDetail({ deployment: { ...begun, action: 'deploy', nodes: 3 } }),
    });
    const control = vi.spyOn(world.session.control, 'controlUpdate');
    await run(['updates', 'pause', '--service', 'shop'], world);
    expect((await run(['updates', 'pause', 'u-1', '--service', 'shop'], world)).code).toBe(2);
    expect(control.mock.calls).toEqual([[id, 'pause', 'op@host', '']]);
  });
});

describe('services', () => {
  const listed = () => cluster(committed, { list: async () => [fakeServiceView()] });

  it('lists by default, and names a mistyped subcommand', async () => {
    expect((await run(['services', '--json'], listed())).json()).toEqual([{ services: [fakeServiceView()] }]);
    expect((await run(['services', '--via', 'n1'], listed())).out()).toContain('http://n2:3000');
    expect((await run(['services', 'shwo'])).err()).toContain("unknown command 'services shwo'");
  });

  it('appear in status, which also works if they cannot be listed', async () => {
    expect((await run(['status'], listed())).out()).toContain('services shop (3 of 3 healthy)');
    expect((await run(['status'], cluster(committed, { list: () => Promise.reject(unavailable) }))).code).toBe(0);
  });
});
