/** The README's two commands, typed on a terminal of a laptop, against a bare server that has only ssh open. */
import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, inject, it, onTestFinished } from 'vitest';
import { repoRoot } from '../support/cli.ts';
import { longer } from '../support/longer.ts';
import { readDocument } from '../support/manual.ts';
import { openTerminal } from '../support/terminal.ts';
import type { Host } from './support/host.ts';
import { startWithLaptop } from './support/laptop.ts';
import { startMirror } from './support/mirror.ts';
import { cache, hostTree } from './support/tree.ts';

const [setup = [], deploy = []] = [...readDocument('README.md').matchAll(/^(claudecluster \S+.*?) +#/gm)].map(
  ([, line = '']) => line.split(' '),
);

/** bufferutil falls back to JavaScript, so the server asks whether its native module is loaded. */
const server = `
  require('bufferutil');
  const native = Object.keys(require.cache).some((file) => file.endsWith('.node'));
  const app = require('express')().get('/', (_, response) => response.json({ native, node: process.execPath }));
  app.listen(process.env.PORT, '127.0.0.1');`;

/** A project as git has it: with a lock file, without node_modules, and without a manifest. */
function writeProject(dir: string): void {
  const dependencies = { express: '5.1.0', bufferutil: '4.0.9' };
  const project = { name: 'shop', version: '1.0.0', scripts: { start: 'node server.js' }, dependencies };
  const locked = join(cache, `lock-${Object.entries(dependencies).flat().join('-')}`);
  if (!existsSync(join(locked, 'package-lock.json'))) {
    mkdirSync(locked, { recursive: true });
    writeFileSync(join(locked, 'package.json'), JSON.stringify(project));
    execFileSync('npm', ['install', '--package-lock-only', '--silent', '--prefix', locked]);
  }
  cpSync(locked, dir, { recursive: true });
  writeFileSync(join(dir, 'server.js'), server);
  writeFileSync(join(dir, '.nvmrc'), '24\n');
}

// The first run on a machine also installs the hosts' Debian and fills the mirror.
it("the README's two commands take a bare server to an application with a native module over HTTPS", async () => {
  const { fleet, laptop } = await startWithLaptop(1, { fetchesRuntime: true });
  onTestFinished(fleet.stop);
  const host = fleet.hosts[0] as Host;
  writeProject(join(laptop.home, 'shop'));
  writeFileSync(join(laptop.home, '.ssh/config'), `Host my-server\n  HostName ${host.address}\n`);
  await laptop.own();
  const mirror = await startMirror({ fleet, projects: [join(laptop.home, 'shop'), join(repoRoot, 'packaging')] });
  onTestFinished(mirror.stop);
  await mirror.configure(host);
  const firewall = `table inet firewall { chain in { type filter hook input priority 0; policy drop;
    iif lo accept; ct state established accept; tcp dport { 22, 80, 443 } accept; }; }`;
  await host.ok(['nft', '-f', '-'], { input: `${firewall}\n` });

  const type = async (argv: string[], answers: [question: string, answer: string][]): Promise<string> => {
    const terminal = openTerminal(laptop.command(argv, { cwd: 'shop', env: mirror.env }));
    for (const [question, answer] of answers) {
      await terminal.waitFor(question, 180_000);
      terminal.type(`${answer}\r`);
    }
    expect(await terminal.exited, terminal.text()).toBe(0);
    console.log(`$ ${argv.join(' ')}\n${terminal.text()}`);
    return terminal.text();
  };
  await type(setup, [
    ['Continue? [y/N]', 'y'],
    ['Have you stored the recovery key', 'y'],
  ]);
  const deployed = await type(deploy, [
    ['Domain for HTTPS', 'shop.test'],
    ['Save it as claudecluster.yaml?', 'y'],
    ['Deploy? [y/N]', 'y'],
  ]);
  expect(deployed).toContain('https://shop.test');

  const fetchPage = `claudecluster domains export-ca > ca.pem &&
    curl -fsS --cacert ca.pem --resolve shop.test:443:${host.address} https://shop.test/`;
  const { stdout, stderr } = await laptop.run(['sh', '-c', fetchPage]);
  expect(stdout, stderr).toMatch(/^\{"native":true,"node":".*\/releases\/\w+\/.claudecluster-node\/bin\/node"\}$/);
}, 600_000);

const dependencies = ['etcd-server', 'etcd-client', 'haproxy', 'rsync'];

/** Makes a Debian archive of `dependencies` in the directory that hosts see as /packages/archive. */
async function makeDebianArchive(): Promise<void> {
  const dir = join(inject('packages'), 'archive');
  const apt = ['-qq', '-o', `Dir=${await hostTree()}`, '-o', `Dir::State::lists=${dir}/lists`, '-o', 'Dir::Cache='];
  mkdirSync(join(dir, 'lists/partial'), { recursive: true });
  for (const words of [['update'], ['download', ...dependencies]])
    execFileSync('apt-get', [...apt, '-o', 'APT::Sandbox::User=root', ...words], { cwd: dir });
  const index = `for deb in *.deb; do dpkg-deb --field "$deb"; echo "Filename: ./$deb"; echo "Size: $(stat -c %s "$deb")"
    echo "SHA256: $(sha256sum < "$deb" | cut -d ' ' -f 1)"; echo; done > Packages`;
  execFileSync('sh', ['-ec', index], { cwd: dir });
}

longer(
  "setup installs the package's dependencies on a host without package lists, and starts none of them",
  async () => {
    const [{ fleet, laptop }] = await Promise.all([startWithLaptop(1), makeDebianArchive()]);
    onTestFinished(fleet.stop);
    const host = fleet.hosts[0] as Host;
    const undress = `dpkg --purge ${dependencies.join(' ')}; rm -f /etc/systemd/system/etcd.service
    echo 'deb [trusted=yes] file:/packages/archive ./' > /etc/apt/sources.list; systemctl daemon-reload`;
    await host.ok(['sh', '-ec', undress]);

    const { code, stdout, stderr } = await laptop.run(['claudecluster', 'setup', 'admin@host1', '--yes']);
    expect(code, stdout + stderr).toBe(0);
    expect((await host.ok(['dpkg', '--get-selections', ...dependencies])).match(/\binstall\b/g)).toEqual(
      dependencies.map(() => 'install'),
    );
    const states = await host.run(['systemctl', 'is-active', 'etcd', 'haproxy', 'claudecluster']);
    expect(states.stdout.trim().split('\n')).toEqual(['inactive', 'inactive', 'active']);
    expect(await host.ok(['ls', '/var/cache'])).not.toContain('claudecluster-setup');
  },
);
