/** A service on `dev up` changes from a directory to a reference. Each test continues from the one before. */
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { stringify } from 'yaml';
import { application, type Client, clientOf, get } from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { type Registry, registryLogin, startRegistry } from '../support/image-registry.ts';
import { busyboxImage } from '../support/images.ts';
import { tempDir } from '../support/temp.ts';

let cluster: DevCluster;
let client: Client;
let registry: Registry;
const project = tempDir('shop');

beforeAll(async () => {
  registry = await startRegistry();
  cluster = await startDevCluster({ nodes: 1 });
  client = clientOf(cluster);
  const manifest = {
    name: 'shop',
    image: { ref: `${registry.address}/shop:stable`, login: 'LOGIN', readOnly: true },
    env: { NODE_EXTRA_CA_CERTS: registry.caFile },
    port: 3000,
    health: '/',
    data: ['/var/lib/shop', 'uploads'],
    writable: ['/var/cache/shop'],
    soak: '500ms',
  };
  writeFileSync(join(project, 'claudecluster.yaml'), stringify(manifest));
});
afterAll(() => Promise.all([cluster?.stop(), registry?.stop()]));

async function deploy(code: number, ...flags: string[]): Promise<string> {
  const { stdout, stderr } = await client.run(['deploy', project, ...flags], code);
  return stdout + stderr;
}
const answer = async (): Promise<string> => get((await client.show('shop')).nodes[0]?.url ?? '');
const setLogin = (stdin: string) => cluster.cli(['secrets', 'set', 'shop', 'LOGIN', '--yes'], { cwd: project, stdin });

it('the running release does not get a login that is set for the next one', async () => {
  const before = 'if (process.env.LOGIN) process.exit(1);';
  const snapshots = { dump: ['sh', '-c', 'test -z "$LOGIN"'] };
  await client.deploy(application('node', '1.0.0', { before, manifest: { snapshots } }));
  expect(await deploy(3, '--yes')).toContain('claudecluster secrets set shop LOGIN');
  expect((await setLogin('only-a-token')).stderr).toContain('needs the form user:password');
  expect(await setLogin(registryLogin)).toMatchObject({ code: 0, stdout: expect.stringContaining('does not get it') });
});

it('a snapshot keeps the login from its dump, its test and a restored service', async () => {
  const dir = tempDir('snapshots');
  const file = join(dir, 'shop.restore');
  await client.run(['snapshots', 'setup', 'shop', '--yes', '--repository', join(dir, 'all'), '--restore-file', file]);
  for (const verb of ['save', 'test']) await client.run(['snapshots', verb, 'shop', '--yes']);
  await cluster.stop();
  cluster = await startDevCluster({ nodes: 1 });
  client = clientOf(cluster);
  await client.run(['snapshots', 'restore', 'shop', '--from', file, '--yes']);
  expect(await answer()).toBe('shop 1.0.0');
});

it('the plan shows the digest, and its hash holds until the tag moves', async () => {
  const push = (text: string) => registry.push('shop:stable', busyboxImage({ 'app/index.html': text }));
  const digest = await push('one');
  const { stdout: plan } = await client.run(['deploy', project, '--dry-run']);
  expect(plan).toContain(digest);
  const hash = /Plan hash: (\w+)/.exec(plan)?.[1] ?? '';
  await push('two');
  await deploy(3, '--plan', hash);
  await push('one');
  await deploy(0, '--plan', hash);
  expect(await answer()).toBe('one');
});

it('an image that has crashed stays blocked', async () => {
  await registry.push('shop:stable', busyboxImage({}, { Cmd: ['false'] }));
  await deploy(4, '--yes');
  expect(await deploy(3, '--yes')).toContain('blocked');
});

it('--image sends the login to no other registry', async ({ onTestFinished }) => {
  const other = await startRegistry();
  onTestFinished(other.stop);
  await other.push('shop:1', busyboxImage());
  appendFileSync(registry.caFile, readFileSync(other.caFile));
  expect(await deploy(3, '--yes', '--image', `${other.address}/shop:1`)).toContain(`${other.address} needs a login`);
});

it('a rollback to the release from before `login` runs without it', async () => {
  await client.run(['rollback', 'shop', '--yes']);
  expect(await answer()).toBe('shop 1.0.0');
});
