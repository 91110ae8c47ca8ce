/** Three installed hosts get images from Debian's docker-registry. Each test continues from the one before. */
import { copyFileSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { stringify } from 'yaml';
import {
  googleKeyFile,
  type Registry,
  registryLogin,
  registryPassword,
  startRegistry,
} from '../support/image-registry.ts';
import { busyboxImage } from '../support/images.ts';
import { useHosts } from './support/cluster.ts';
import { answerOf, change, expectCommitted, setSecret } from './support/services.ts';

const { hosts, at, fleet } = useHosts(3, { also: ['skopeo'], plainDisk: true });
let registry: Registry;

const push = (tag: string, text: string): Promise<string> =>
  registry.push(`shop:${tag}`, busyboxImage({ 'app/index.html': text }), '--format=v2s2');
const deploy = (...flags: string[]) => change(at(0), 'deploy', '/root/shop', ...flags);
const answers = async (): Promise<string> => (await Promise.all(hosts.map((host) => answerOf(host)))).join(' ');

beforeAll(async () => {
  registry = await startRegistry('10.77.0.200', fleet().inLan);
  const withoutLogin = 'test -n "$OTHER" && test -z "$LOGIN"';
  const manifest = {
    name: 'shop',
    image: { ref: `${registry.address}/shop:stable`, login: 'LOGIN' },
    port: 3000,
    soak: '1s',
    health: { exec: ['sh', '-c', withoutLogin] },
    releaseCommand: ['sh', '-c', withoutLogin],
  };
  mkdirSync(join(at(0).root, 'root/shop'));
  writeFileSync(join(at(0).root, 'root/shop/claudecluster.yaml'), stringify(manifest));
});
afterAll(() => registry?.stop());

it('the errors lead to a first deployment with a login and a private CA', async () => {
  await push('stable', 'one');
  expect.soft((await deploy()).text).toContain('claudecluster secrets set shop LOGIN');
  expectCommitted(await setSecret(at(0), 'shop', 'LOGIN', registryLogin));
  expectCommitted(await setSecret(at(0), 'shop', 'OTHER', 'for-the-application'));
  const dir = `/etc/containers/certs.d/${registry.address}`;
  expect.soft((await deploy()).text).toContain(`${dir}/ca.crt`);
  for (const { root } of hosts) {
    mkdirSync(join(root, dir), { recursive: true });
    copyFileSync(registry.caFile, join(root, dir, 'ca.crt'));
  }
  expectCommitted(await deploy());
  expect(await answers()).toBe('one one one');
});

it('no process, run, credential, cache or journal has the login', async () => {
  for (const flags of [[], ['--outside']]) {
    const variables = await at(0).ok(['claudecluster', 'run', 'shop', ...flags, '--', 'env']);
    expect.soft(variables.match(/^(LOGIN|OTHER)=/gm)).toEqual(['OTHER=']);
  }
  const places = '/proc/[0-9]*/environ /run/claudecluster-secrets /run/credentials /var/lib/claudecluster/services';
  const search = ['sh', '-c', `journalctl --merge > /root/journal; grep -rlsF -f - ${places} /root/journal`];
  for (const host of hosts) {
    expect((await host.run(search, { input: 'for-the-application' })).stdout).toContain('-secrets/services/shop/');
    const { stdout } = await host.run(search, { input: `${registryPassword}\n${btoa(registryLogin)}` });
    // Only root and the log reader see the values to hide.
    expect(stdout).toBe('/run/claudecluster-secrets/masks/shop\n');
  }
});

it('a deployment changes nothing until the tag has moved', async () => {
  const again = await deploy();
  expect.soft([again.code, again.unchanged], again.text).toEqual([0, true]);
  expect.soft(again.text).toContain('this host has all its layers');
  await push('stable', 'two');
  expectCommitted(await deploy());
  expect(await answers()).toBe('two two two');
});

it('a renewed login restarts nothing, and the next download uses it, also as a key file of Google', async () => {
  const processes = (): Promise<string[]> => Promise.all(hosts.map((host) => host.ok(['pgrep', '-f', 'httpd'])));
  const before = await processes();
  expectCommitted(await setSecret(at(0), 'shop', 'LOGIN', 'ann:expired'));
  expect.soft((await deploy()).text).toContain('claudecluster secrets set shop LOGIN');
  expectCommitted(await setSecret(at(0), 'shop', 'LOGIN', googleKeyFile));
  expect.soft((await deploy()).unchanged).toBe(true);
  expect(await processes()).toEqual(before);
});

it('--image deploys another tag with the login', async () => {
  await push('ci-7', 'three');
  expectCommitted(await deploy('--image', `${registry.address}/shop:ci-7`));
  expect(await answers()).toBe('three three three');
});

it('without the registry, a deployment is refused and a rollback works', async () => {
  await registry.stop();
  expect.soft((await deploy()).text).toContain(`the connection to ${registry.address} has failed`);
  expectCommitted(await change(at(0), 'rollback', 'shop'));
  expect(await answers()).toBe('two two two');
});
