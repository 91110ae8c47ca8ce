/** The manual's way for a Node.js application that already runs under systemd, on three hosts that differ. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { repoRoot } from '../support/cli.ts';
import { waitFor } from '../support/wait.ts';
import { invocationOf, unitText, writeFiles } from './support/adopted.ts';
import { useHosts } from './support/cluster.ts';
import type { Host } from './support/host.ts';
import { answerOf, listServices, recoverAfterFailures } from './support/services.ts';

const { hosts, at } = useHosts(3);
recoverAfterFailures(hosts);

const server = readFileSync(join(repoRoot, 'contrib/examples/node/server.js'), 'utf8');
const project = (version: string, first = '') => ({
  'package.json': JSON.stringify({ name: 'shop', version, type: 'module' }),
  'server.js': first + server,
});

async function install(host: Host, code: string, user: string, version: string): Promise<void> {
  writeFiles(host, code, { ...project(version), 'uploads/logo.png': host.name, 'log/shop.log': '' });
  const settings = [
    `User=${user}`,
    `WorkingDirectory=${code}`,
    'EnvironmentFile=/etc/shop.env',
    'ExecStart=/usr/local/bin/node server.js',
    'Restart=on-failure',
  ];
  writeFiles(host, '/etc', { 'shop.env': 'PORT=3000\n', 'systemd/system/shop.service': unitText(settings) });
  const script =
    'ln -s /usr/lib/claudecluster/node /usr/local/bin; useradd --system "$0"; chown -R "$0:" "$1"; systemctl enable --now shop';
  await host.ok(['sh', '-ec', script, user, code]);
  await waitFor(`shop on ${host.name}`, async () => (await answerOf(host)) === `shop ${version}`, {
    timeoutMs: 60_000,
  });
}

/** With ADOPT_TRANSCRIPT=FILE, it also records the output for the manual. */
async function cli(host: Host, command: string, wanted = 0): Promise<string> {
  const { code, stdout } = await host.run(['sh', '-c', `cd /root && claudecluster ${command} 2>&1`], {
    timeoutMs: 200_000,
  });
  const file = process.env.ADOPT_TRANSCRIPT;
  if (file) writeFileSync(file, `${host.name}# claudecluster ${command}\n${stdout}\n`, { flag: 'a' });
  expect(code, stdout).toBe(wanted);
  return stdout;
}

async function waitForHealthy(count: number): Promise<void> {
  const healthy = async (): Promise<boolean> =>
    (await listServices(at(0)))[0]?.nodes.filter(({ state }) => state === 'healthy').length === count;
  await waitFor(`${count} healthy instances`, healthy, { timeoutMs: 60_000, everyMs: 1_500 });
}

const versions = (): Promise<string[]> =>
  Promise.all(hosts.map(async (host) => (await answerOf(host)).replace('shop ', '')));

it('an application is adopted on hosts that differ, deployed, rolled back and returned', async () => {
  const [one, two, three] = [at(0), at(1), at(2)];
  const deploy = (version: string, first = ''): Promise<string> => {
    const manifest = 'name: shop\nunit: shop.service\nport: 3000\nhealth: /healthz\nsoak: 2s\n';
    writeFiles(one, '/root/shop', { ...project(version, first), 'claudecluster.yaml': manifest });
    return cli(one, 'deploy shop --yes', first === '' ? 0 : 4);
  };
  await install(one, '/srv/shop', 'shop', '1.7.0');
  await install(two, '/home/deploy/shop', 'deploy', '1.6.2');
  for (const host of [one, two]) await cli(host, 'services adopt shop.service --yes');
  expect((await three.run(['claudecluster', 'services', 'adopt', 'shop', '--yes'])).stderr).toContain(
    'this host has no shop.service',
  );
  await waitForHealthy(2);
  const shown = await cli(one, 'services show shop');
  for (const text of ['not adopted there: host3', '/home/deploy/shop on host2', 'deploy on host2'])
    expect(shown).toContain(text);
  await deploy('1.8.0');
  expect(await versions()).toEqual(['1.8.0', '1.8.0', '']);
  await cli(one, 'rollback shop --yes');
  expect(await versions()).toEqual(['1.7.0', '1.6.2', '']);

  await install(three, '/srv/shop', 'shop', '1.7.0');
  await cli(three, 'services adopt shop.service --yes');
  await waitForHealthy(3);
  await deploy('1.8.1');
  expect(await deploy('1.9.0', "await import('pg');\n")).toContain("Cannot find package 'pg'");
  expect(await versions()).toEqual(['1.8.1', '1.8.1', '1.8.1']);

  const running = await invocationOf(three, { name: 'shop' });
  await cli(three, 'services release-to-host shop --yes');
  await waitForHealthy(2);
  await deploy('1.9.1');
  expect(await versions()).toEqual(['1.9.1', '1.9.1', '1.8.1']);
  expect(await invocationOf(three, { name: 'shop' })).toBe(running);
  expect(await three.ok(['cat', '/srv/shop/package.json', '/srv/shop/uploads/logo.png'])).toMatch(/1\.8\.1.*host3$/);
}, 900_000);
