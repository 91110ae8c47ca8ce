import { describe, expect, it } from 'vitest';
import { fakeServices, intercept, runningShop, type World } from '../../../test/support/fake-services.ts';
import { ClusterError } from '../../errors.ts';
import type { ProcessSpec, ServiceSpec } from '../../ports/services.ts';

async function setSecrets(world: World, ...names: string[]): Promise<void> {
  const recipients = await world.control.recipients('shop');
  const keys = Object.fromEntries(recipients.map(({ publicKey }) => [publicKey, 'k'.repeat(107)]));
  const set = names.map((name) => ({ name, box: 'b'.repeat(64), keys }));
  expect((await world.run({ action: 'secrets', secrets: { set, remove: [] } })).outcome).toBe('committed');
}

/** Its secrets hide MAIL_HOST, and TOKEN is only a secret. */
async function shopWithConflict(): Promise<World> {
  const world = await runningShop({ env: { MAIL_HOST: 'old', TITLE: 'one' } });
  await setSecrets(world, 'MAIL_HOST', 'TOKEN');
  return world;
}

const withWorker = (env: Record<string, string>): Partial<ServiceSpec> => {
  const worker: ProcessSpec = { run: ['work'], count: 1, env, health: { kind: 'process' }, limits: {}, stopMs: 1000 };
  return { v: 2, processes: { worker } };
};

const refusalsOf = async (world: World, spec: Partial<ServiceSpec>) =>
  (await world.plan(world.upload('2', spec))).refusals;

describe('a deployment that changes a value which a secret hides', () => {
  it.each<[string, Partial<ServiceSpec>, string]>([
    ['another value', { env: { MAIL_HOST: 'new' } }, 'MAIL_HOST in `env`'],
    ['an emptied value', { env: { MAIL_HOST: '' } }, 'MAIL_HOST in `env`'],
    ['a new variable', { env: { MAIL_HOST: 'old', TOKEN: 'new' } }, 'value of TOKEN in'],
    ['a value with `expand`', { v: 2, expand: { MAIL_HOST: '$A' } }, 'MAIL_HOST in `env`'],
    ['a value of web', { v: 2, web: { env: { MAIL_HOST: 'new' } } }, 'in `processes.web.env`'],
    ['a value of a worker', withWorker({ MAIL_HOST: 'new' }), 'in `processes.worker.env`'],
  ])('is refused: %s', async (_, spec, seen) => {
    const refusals = await refusalsOf(await shopWithConflict(), spec);
    expect(refusals).toMatchObject([{ code: 'hidden-variable', seen: expect.stringContaining(seen) }]);
  });

  it('works with the commands that its refusal names, which remove the secret last', async () => {
    const world = await shopWithConflict();
    const spec = { env: { MAIL_HOST: 'new', TOKEN: 'new' } };
    expect((await refusalsOf(world, spec))[0]?.next).toContain(
      '--accept-hidden`, and then `claudecluster secrets remove shop MAIL_HOST TOKEN`',
    );
    const deployed = await world.run({ ...world.upload('2', spec), options: { acceptHidden: true } });
    const removed = await world.run({ action: 'secrets', secrets: { set: [], remove: ['MAIL_HOST', 'TOKEN'] } });
    expect([deployed.outcome, removed.outcome]).toEqual(['committed', 'committed']);
  });

  it('is refused if it is the first one', async () => {
    const world = fakeServices();
    await setSecrets(world, 'NODE_ENV');
    expect(await refusalsOf(world, { env: { NODE_ENV: 'production' } })).toMatchObject([{ code: 'hidden-variable' }]);
  });
});

describe('a secret that hides a variable refuses nothing else', () => {
  it.each<[string, Partial<ServiceSpec>]>([
    ['a change of another variable', { env: { MAIL_HOST: 'old', TITLE: 'two' } }],
    ['the removal of the variable', { env: {} }],
    ['the same value for a worker', withWorker({ MAIL_HOST: 'old' })],
    ['an empty placeholder', { env: { TOKEN: '' } }],
    [
      'a static site, whose build reads `env`',
      { v: 2, static: { dir: '.' }, health: { kind: 'tcp' }, env: { MAIL_HOST: 'new' } },
    ],
  ])('%s', async (_, spec) => {
    expect(await refusalsOf(await shopWithConflict(), spec)).toEqual([]);
  });

  it('a rollback to another value, and a restart', async () => {
    const world = await runningShop({ env: { MAIL_HOST: 'old' } });
    await world.deploy('2', { env: { MAIL_HOST: 'new' } });
    await setSecrets(world, 'MAIL_HOST');
    expect((await world.run({ action: 'rollback' })).outcome).toBe('committed');
    expect((await world.run({ action: 'restart' })).outcome).toBe('committed');
  });

  it('a deployment while no host can read the running release', async () => {
    const world = await shopWithConflict();
    const upload = world.upload('2', { env: { MAIL_HOST: 'old' } });
    for (const nodeId of ['h1', 'h2', 'h3'])
      intercept(world, nodeId, 'inspect', (request) => {
        if (!JSON.stringify(request).includes(`${upload.release}`)) throw new ClusterError('verify-failed', 'damaged');
      });
    expect((await world.plan(upload)).refusals).toEqual([]);
  });
});

it('a changed value is refused if the environment files of all hosts override it', async () => {
  const world = await runningShop({ env: { MAIL_HOST: 'old' } });
  for (const nodeId of ['h1', 'h2']) world.host(nodeId).facts.overridden = ['MAIL_HOST'];
  expect(await refusalsOf(world, { env: { MAIL_HOST: 'new' } })).toEqual([]);
  for (const nodeId of ['h1', 'h2', 'h3']) world.host(nodeId).facts.overridden = ['MAIL_HOST', 'ADDED'];
  expect(await refusalsOf(world, { env: { MAIL_HOST: 'old', ADDED: 'default' } })).toEqual([]);
  expect(await refusalsOf(world, { env: { MAIL_HOST: 'new' } })).toMatchObject([
    { code: 'hidden-variable', next: expect.stringContaining('remove MAIL_HOST from shop.env') },
  ]);
});

it('the cluster lists the names under `env` of the committed release', async () => {
  expect(await (await shopWithConflict()).control.envNames('shop')).toEqual(['MAIL_HOST', 'TITLE']);
});
