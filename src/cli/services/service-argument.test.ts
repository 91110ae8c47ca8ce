import { afterAll, expect, it, vi } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { deployCommand } from '../../base/service-names.ts';
import { fakeServices } from '../../client/testing/services.ts';
import { fakeSession, fakeWorld, run } from '../testing/fakes.ts';

const root = tempDir('service-argument');
afterAll(() => removeDir(root));

const manifest = 'name: shop\nrun: node a.js\nhosts: n1\nenvironments:\n  staging: {hosts: n3}\n';
const project = writeProject(root, { 'claudecluster.yaml': manifest, '.env': 'TOKEN=abcdefgh' });

/** Runs a command, and returns the services that it asked the cluster about. */
async function runIn(cwd: string, words: string) {
  const services = fakeServices();
  const spies = (['show', 'create', 'plan', 'secrets', 'recipients'] as const).map((name) => vi.spyOn(services, name));
  const upload = async () => ({ bytesTransferred: 1 });
  const world = await run(words.split(' '), fakeWorld(fakeSession({}, { services, upload }), { cwd }));
  const asked = spies.flatMap(({ mock }) => mock.calls.map(([one]) => (typeof one === 'string' ? one : one.service)));
  return { code: world.code, err: world.err(), out: world.out(), asked: [...new Set(asked)], services };
}

it.each([
  'deploy --dry-run',
  'rollback --dry-run',
  'restart --dry-run',
  'start --dry-run',
  'logs',
  'services show',
  'services create',
  'secrets list',
  'secrets accept --dry-run',
  'secrets set --from .env --dry-run',
  'deployments show',
  'deployments pause',
])("`%s` finds the service in the project's directory, also with --env", async (words) => {
  expect((await runIn(project, words)).asked).toEqual(['shop']);
  expect((await runIn(project, `${words} --env staging`)).asked).toEqual(['shop-staging']);
});

it.each([
  'stop blog --dry-run',
  'rollback blog 1.0 --dry-run',
  'services remove blog --dry-run',
  'services answer blog done --dry-run',
  'secrets remove blog KEY --dry-run',
  'deployments abort blog',
  'deployments list blog',
])('`%s --env demo` is about blog-demo, whatever the manifest says', async (words) => {
  expect((await runIn(project, `${words} --env demo`)).asked).toEqual(['blog-demo']);
});

it.each([
  ['stop --yes', "missing required argument 'NAME'"],
  ['stop --env staging --yes', "missing required argument 'NAME'"],
  ['services remove --yes', "missing required argument 'NAME'"],
  ['services release-to-host --yes', "missing required argument 'NAME'"],
  ['secrets remove KEY --yes', 'missing required argument'],
  ['secrets set KEY --yes', 'the first argument must name a service'],
  ['rollback 1.7.2 --yes', 'invalid service name'],
  ['restart --env stagign --yes', 'did you mean --env staging?'],
  ['deploy --env stagign --yes', 'did you mean --env staging?'],
  ['deploy --env= --yes', 'invalid value of --env'],
  ['deploy --env --yes', 'invalid value of --env'],
  ['restart shop --env= --yes', 'invalid value of --env'],
  ['deploy --env staging --env demo --yes', 'only one environment'],
  ['deployments abort d-shop-20260217150000-3f9c --env staging', 'not a deployment of the environment staging'],
  ['deploy --env staging', 'claudecluster deploy --env staging --dry-run'],
  ['restart --env staging', 'claudecluster restart shop-staging --dry-run'],
])('`%s` is refused before it reaches the cluster: %s', async (words, message) => {
  expect(await runIn(project, words)).toMatchObject({ code: 2, err: expect.stringContaining(message), asked: [] });
});

it('a variable in --env is explained and not repeated', async () => {
  const { err } = await runIn(project, 'restart --env TOKEN=hunter2');
  expect(err).toContain('set variables in `env`');
  expect(err).not.toContain('hunter2');
});

it('the name is required outside a project, and where the manifest has none', async () => {
  expect(await runIn(root, 'services show')).toMatchObject({
    code: 2,
    err: expect.stringContaining('name the service'),
  });
  const nameless = writeProject(root, { 'claudecluster.yaml': 'run: a' });
  expect(await runIn(nameless, 'services show')).toMatchObject({
    code: 2,
    err: expect.stringContaining('line 1: name'),
  });
});

it('a mistake in another field of the manifest does not delay a rollback', async () => {
  const cwd = writeProject(root, { 'claudecluster.yaml': `${manifest}soak: soon` });
  expect((await runIn(cwd, 'rollback --dry-run')).asked).toEqual(['shop']);
});

it('`deployments` without a name still lists all services', async () => {
  expect(await runIn(project, 'deployments')).toMatchObject({ code: 0, asked: [] });
  expect((await runIn(project, 'deployments --env staging')).asked).toEqual(['shop-staging']);
});

it("the first secret of an environment is encrypted for that environment's hosts", async () => {
  const { services } = await runIn(project, 'secrets set shop-staging --from .env --dry-run');
  expect(services.recipients).toHaveBeenCalledWith('shop-staging', { names: ['n3'], roles: [] });
});

it('advice about an environment has no command that deploys production', async () => {
  expect(deployCommand('shop', '--again')).toBe('`claudecluster deploy --again`');
  expect(deployCommand('shop-staging', '--again')).toBe('your `deploy` command for shop-staging with `--again`');
  expect((await runIn(project, 'services create --env staging')).out).toContain('deploy DIR --env staging');
});
