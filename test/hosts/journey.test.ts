/**
 * One user takes a bare server to a shop on two hosts, and uses each feature once. The user types on a laptop, and
 * visitors come over HTTPS. Each step builds on the ones before it.
 */
import { appendFileSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { ClusterStatus } from '../../src/cluster/control/status.ts';
import type { ScheduleView } from '../../src/deploy/service-api.ts';
import { repoRoot } from '../support/cli.ts';
import { busyboxImage, writeImage } from '../support/images.ts';
import { readDocument } from '../support/manual.ts';
import { patience } from '../support/patience.ts';
import { openTerminal } from '../support/terminal.ts';
import { offerPackages } from './support/debian-archive.ts';
import { expectNoFailure, versionsIn } from './support/domains.ts';
import type { Fleet } from './support/fleet.ts';
import type { Host } from './support/host.ts';
import { type Laptop, startWithLaptop } from './support/laptop.ts';
import { type Mirror, startMirror } from './support/mirror.ts';
import { writeShop } from './support/shop.ts';

const [readmeSetup = [], readmeDeploy = []] = [
  ...readDocument('README.md').matchAll(/^(claudecluster \S+.*?) +#/gm),
].map(([, line = '']) => line.split(' '));

const domain = 'shop.test';
const secret = 'tulip-4711-in-no-journal';
const commandMs = 400_000;
const firewall = `table inet firewall { chain in { type filter hook input priority 0; policy drop;
  iif lo accept; ct state established accept; tcp dport { 22, 80, 443 } accept; }; }\n`;

let fleet: Fleet;
let laptop: Laptop;
let mirror: Mirror;
let host1: Host;
let host2: Host;
let powerCutMs: number;
/** The step that has begun and not ended well. */
let unfinished: string | undefined;

// The first run on a machine also installs the hosts' Debian and fills the mirror.
beforeAll(async () => {
  ({ fleet, laptop } = await startWithLaptop(2, { fetchesRuntime: true, plainDisk: true, privateNetworks: true }));
  [host1, host2] = fleet.hosts as [Host, Host];
  writeFileSync(join(laptop.home, '.ssh/config'), `Host my-server\n  HostName ${host1.address}\n`);
  await writeVersion('1.0.0');
  mirror = await startMirror({ fleet, projects: [join(laptop.home, 'shop'), join(repoRoot, 'packaging')] });
  for (const host of fleet.hosts) {
    await mirror.configure(host);
    await host.ok(['nft', '-f', '-'], { input: firewall });
  }
}, 600_000 * patience);

afterAll(async () => {
  await mirror?.stop();
  await fleet?.stop();
});

describe('the journey of a shop', { timeout: 600_000 * patience }, () => {
  step("the README's first command sets up a bare server behind a firewall", async () => {
    await typeOnTerminal(readmeSetup, { 'Continue? [y/N]': 'y', 'Have you stored the recovery key': 'y' });
  });

  step("the README's second command builds an application with a native module, and serves it over HTTPS", async () => {
    const answers = {
      'Domain for HTTPS': domain,
      'Add `releaseCommand`': 'n',
      'Save it as claudecluster.yaml?': 'y',
      'Deploy? [y/N]': 'y',
    };
    expect(await typeOnTerminal(readmeDeploy, answers)).toContain(`https://${domain}`);
    writeFileSync(join(laptop.home, 'ca.pem'), await claudecluster('domains export-ca'));
    expect(await visit(host1, '/')).toMatch(
      /^\{"native":true,"node":".*\/releases\/\w+\/.claudecluster-node\/bin\/node"\}$/,
    );
  });

  step('the next release adds a migration, a worker and a schedule', async () => {
    const lines = [
      'soak: 2s',
      'releaseCommand: node migrate.js',
      'processes: {worker: node worker.js}',
      'schedule: {report: {at: "* * * * *", run: node report.js}}',
    ];
    appendFileSync(join(laptop.home, 'shop/claudecluster.yaml'), `${lines.join('\n')}\n`);
    await writeVersion('1.1.0');
    expect(await withVisitors([host1], () => claudecluster('deploy --yes'))).toEqual(['1.0.0', '1.1.0']);
    expect(await visit(host1, '/data/migrations')).toBe('1.1.0');
    expect(await order(host1, 'apples')).toBe('shipped by 1.1.0');
  });

  step('both releases mount the same layer of dependencies', async () => {
    const base = '/var/lib/claudecluster/services/shop';
    const copies = await host1.ok(['find', `${base}/releases`, `${base}/layers`, '-path', '*/node_modules/express']);
    expect(copies.trim().split('\n')).toEqual([expect.stringContaining('/layers/')]);
  });

  step('a secret reaches the application and a one-off command', async () => {
    await withVisitors([host1], () => claudecluster('secrets set shop API_KEY --yes', { input: secret }));
    expect(await visit(host1, '/secret')).toBe(secret);
    expect(await claudecluster('run shop -- printenv API_KEY')).toBe(`${secret}\n`);
  });

  step('a bad release fails before any visitor sees it', async () => {
    await writeVersion('1.2.0', "app.use((_, response) => response.status(500).send('no such table: orders'));");
    const seen = await withVisitors([host1], async () => {
      expect(await claudecluster('deploy --yes', { exitCode: 4 })).toContain('no such table: orders');
    });
    expect(seen).toEqual(['1.1.0']);
    expect(await order(host1, 'beans')).toBe('shipped by 1.1.0');
  });

  step('a release whose worker crashes is rolled back', async () => {
    await writeVersion('1.2.0');
    writeFileSync(join(laptop.home, 'shop/worker.js'), "throw new Error('no such queue');");
    await withVisitors([host1], async () => {
      expect(await claudecluster('deploy --yes', { exitCode: 4 })).toMatch(/no such queue.*rolled back to 1.1.0/s);
    });
    expect(await visit(host1, '/echo/0')).toBe('host1 1.1.0');
    expect(await order(host1, 'berries')).toBe('shipped by 1.1.0');
  });

  step('a new host gets the release, the secret and the certificate', async () => {
    const rule = `add rule inet firewall in ip saddr { ${host1.address}, ${host2.address} } accept`;
    for (const host of fleet.hosts) await host.ok(['nft', rule]);
    await withVisitors([host1], async () => {
      await claudecluster('setup admin@host2 --name host1 --yes');
      await waitUntilAllHealthy();
    });
    await expectServed('1.1.0', 'cherries');
  });

  step('the fixed release reaches both hosts', async () => {
    await writeVersion('1.2.1');
    expect(await withVisitors(fleet.hosts, () => claudecluster('deploy --yes'))).toEqual(['1.1.0', '1.2.1']);
    await expectServed('1.2.1', 'dates');
  });

  step('the schedule has fired by itself, and the logs show the job, the worker and the visitors', async () => {
    await waitForReport(0);
    await eventually(() => claudecluster('logs shop --job report')).toContain('report written');
    expect(await claudecluster('logs shop --process worker')).toContain('shipping apples');
    await eventually(() => claudecluster('logs shop --requests')).toContain(`GET ${domain}/order/dates 200`);
  });

  step('a newer client updates claudecluster on both hosts', async () => {
    await laptop.installClient('99.0.0');
    await withVisitors(fleet.hosts, () => claudecluster('setup --yes'));
    const { nodes } = await status();
    expect(nodes.map(({ release }) => release?.version)).toEqual(['99.0.0', '99.0.0']);
    for (const host of fleet.hosts)
      expect(await host.ok(['dpkg-query', '--show', 'claudecluster'])).toContain('99.0.0');
  });

  step('everything is back after a power cut of both hosts, with its data', async () => {
    const incarnations = async (): Promise<string[]> => (await status()).nodes.map((node) => node.incarnation);
    const before = await incarnations();
    await Promise.all(fleet.hosts.map((host) => host.cutPower()));
    powerCutMs = Date.now();
    await Promise.all(fleet.hosts.map((host) => host.boot()));
    // The store may still have the heartbeats from before the power cut.
    for (const old of before) await eventually(incarnations).not.toContain(old);
    await waitUntilAllHealthy();
    for (const host of fleet.hosts) await eventually(() => visit(host, '/echo/0')).toBe(`${host.name} 1.2.1`);
    await expectServed('1.2.1', 'eggs');
    expect(await visit(host1, '/data/apples')).toBe('shipped by 1.1.0');
    expect(await visit(host2, '/data/dates')).toBe('shipped by 1.2.1');
  });

  step('a rollback returns to the last good release', async () => {
    expect(await withVisitors(fleet.hosts, () => claudecluster('rollback shop --yes'))).toEqual(['1.1.0', '1.2.1']);
    await expectServed('1.1.0', 'figs');
  });

  step('visitors get the maintenance page while the user saves a backup', async () => {
    await claudecluster('maintenance on shop --message Stocktaking');
    for (const host of fleet.hosts) expect(await visit(host, '/')).toMatch(/Stocktaking.*error: 503/s);
    for (const verb of ['save', 'verify']) await host1.ok(['claudecluster', 'backup', verb]);
    await claudecluster('maintenance off shop');
    await expectServed('1.1.0', 'grapes');
  });

  step("a static site keeps its previous release's script, and redirects www", async () => {
    for (const version of [1, 2]) {
      await writeSite(version);
      await claudecluster('deploy ../blog --yes');
    }
    for (const host of fleet.hosts) {
      await eventually(() => visit(host, '/', 'blog.test'), 250).toContain(scriptOf(2));
      for (const version of [1, 2]) expect(await visit(host, scriptOf(version), 'blog.test')).toBe(`show(${version});`);
      const redirect = () => visit(host, '/a?b=c', 'www.blog.test', '--write-out', '%{http_code} %{redirect_url}');
      await eventually(redirect, 250).toBe('308 https://blog.test/a?b=c');
    }
  });

  step('a service gets a database, and a snapshot brings its deleted rows back', async () => {
    const sql = (input: string): Promise<string> => claudecluster('run notes -- psql', { input });
    await Promise.all([writeNotes(), offerPackages(host1, ['postgresql'])]);
    for (const words of ['setup', 'deploy']) await claudecluster(`${words} --yes`, { cwd: 'notes' });
    await claudecluster('snapshots setup notes --repository /var/backups/notes --restore-file ../notes.restore --yes');
    await claudecluster('snapshots save notes');
    await sql("UPDATE notes SET note = 'lost'");
    await eventually(() => visit(host1, '/', 'notes.test'), 250).toBe('lost|127.0.0.1');
    await claudecluster('snapshots restore notes --yes');
    await eventually(() => visit(host1, '/', 'notes.test'), 250).toBe('buy milk|127.0.0.1');
  });

  step("top shows that service's processes, pages and queries", async () => {
    const shown = await claudecluster('top notes');
    for (const row of [/^postgres /m, /^GET \/ /m, /SELECT note, inet_client_addr\(\) FROM notes$/m])
      expect(shown).toMatch(row);
  });

  step('that service listens on all addresses, but only its own host reaches its ports', async () => {
    const [assigned] = (await host1.ok(['ss', '-Hltn'])).match(/(?<=(\*|0\.0\.0\.0):)1\d{4}/) ?? [];
    for (const port of [assigned, 9464]) {
      const request = ['curl', '-sS', '--max-time', '30', `http://${host1.address}:${port}/`];
      expect(await host1.ok(request)).toContain('buy milk');
      // The user's firewall admits host2, and curl's code 7 is a refused connection.
      expect((await host2.run(request)).code).toBe(7);
    }
  });

  step('an image serves its page, and its commands can create no namespace', async () => {
    const manifest = ['name: wiki', 'image: {archive: wiki.tar}', 'domain: wiki.test', 'hosts: [host1]', 'soak: 0s'];
    const edit = '#!/bin/sh\n/bin/mkdir -p ../pages; echo edit >> ../pages/home; echo; /bin/cat ../pages/home';
    // This variable would stop the program that enters the image.
    writeImage(
      join(laptop.home, 'wiki/wiki.tar'),
      busyboxImage({ 'app/cgi-bin/edit': edit }, { Env: ['PERL5OPT=-Mmissing'] }),
    );
    writeFileSync(join(laptop.home, 'wiki/claudecluster.yaml'), manifest.join('\n'));
    await laptop.own();
    await claudecluster('deploy ../wiki --yes');
    await eventually(() => visit(host1, '/', 'wiki.test'), 250).toBe('hello');
    const input = 'cat /app/index.html; unshare -U true 2>&1';
    expect(await claudecluster('run wiki -- sh', { input, exitCode: 1 })).toMatch(/^hello\n.*not permitted/);
  });

  step('with `image.port`, it listens on port 80 of its own network, and reaches another host', async () => {
    const manifest = join(laptop.home, 'wiki/claudecluster.yaml');
    writeFileSync(manifest, readFileSync(manifest, 'utf8').replace('wiki.tar}', 'wiki.tar, port: 80}'));
    const report = await claudecluster('deploy ../wiki --yes');
    expect(report).toContain('started beside');
    expect(report).not.toContain('old pasta');
    expect(await visit(host1, '/', 'wiki.test')).toBe('hello');
    const input = `echo $PORT; netstat -ltn | wc -l; nc ${host2.address} 22 -e sh -c 'head -c 7 >&3' 3>&1`;
    expect(await claudecluster('run wiki -- sh', { input })).toBe('80\n2\nSSH-2.0');
  });

  step('a deployment that would lose what the image has written is refused, and its line keeps that', async () => {
    const manifest = join(laptop.home, 'wiki/claudecluster.yaml');
    expect(await visit(host1, '/cgi-bin/edit', 'wiki.test')).toBe('edit');
    appendFileSync(manifest, '\nenv: {THEME: dark}');
    await claudecluster('deploy ../wiki --yes', { exitCode: 3 });
    appendFileSync(manifest, '\ndata: [pages]');
    await claudecluster('deploy ../wiki --yes');
    expect(await visit(host1, '/cgi-bin/edit', 'wiki.test')).toBe('edit\nedit');
  });

  step('the schedule has fired again since the power cut', () => waitForReport(powerCutMs));
});

/** A test that needs all earlier ones. It must leave no failed unit, and the secret in no journal. */
function step(name: string, work: () => Promise<void>): void {
  it(name, async () => {
    if (unfinished !== undefined) throw new Error(`an earlier step failed: ${unfinished}`);
    unfinished = name;
    await work();
    unfinished = undefined;
    for (const host of fleet.hosts) {
      // The unit of a `run` that has just failed is listed until systemd has collected it.
      const listFailed = (): Promise<string> => host.ok(['systemctl', '--failed', '--plain', '--no-legend']);
      await expect.poll(listFailed, { message: `the failed units of ${host.name}`, timeout: 5_000 }).toBe('');
      const entries = (await host.ok(['journalctl', '--merge', '--output=export'])).split('\n');
      expect.soft(entries.filter((line) => line.includes(secret))).toEqual([]);
    }
  });
}

async function writeVersion(version: string, first?: string): Promise<void> {
  writeShop(join(laptop.home, 'shop'), version, first);
  await laptop.own();
}

const scriptOf = (version: number): string => `/assets/main-5f3a9c0${version}.js`;

async function writeSite(version: number): Promise<void> {
  const dir = join(laptop.home, 'blog');
  const manifest = [
    'name: blog',
    'static: public',
    'assets: {/assets: public/assets}',
    'domain: blog.test',
    'redirect: [www.blog.test]',
    'soak: 0s',
  ];
  rmSync(dir, { recursive: true, force: true });
  mkdirSync(join(dir, 'public/assets'), { recursive: true });
  writeFileSync(join(dir, 'claudecluster.yaml'), manifest.join('\n'));
  writeFileSync(join(dir, 'public/index.html'), `<script src="${scriptOf(version)}"></script>`);
  writeFileSync(join(dir, 'public', scriptOf(version)), `show(${version});`);
  await laptop.own();
}

/** Its page has the notes, and the address from which it has reached the database. */
async function writeNotes(): Promise<void> {
  const dir = join(laptop.home, 'notes');
  const manifest = [
    'name: notes',
    'run: node server.js',
    'domain: notes.test',
    'hosts: [host1]',
    'database: postgres',
    `releaseCommand: [psql, -c, "CREATE TABLE notes AS SELECT 'buy milk' AS note"]`,
    'soak: 0s',
  ];
  const server = `const args = [process.env.DATABASE_URL, '-Atc', 'SELECT note, inet_client_addr() FROM notes'];
    const page = () => require('child_process').execFileSync('psql', args);
    for (const port of [process.env.PORT, { port: 9464, reusePort: true }])
      require('http').createServer((_, response) => response.end(page())).listen(port);`;
  mkdirSync(dir);
  writeFileSync(join(dir, 'claudecluster.yaml'), manifest.join('\n'));
  writeFileSync(join(dir, 'server.js'), server);
  await laptop.own();
}

/** Runs a command in the project's directory, answers its questions in order, and returns what the terminal showed. */
async function typeOnTerminal(argv: string[], answers: Record<string, string>): Promise<string> {
  const terminal = openTerminal(laptop.command(argv, { cwd: 'shop', env: mirror.env }));
  for (const [question, answer] of Object.entries(answers)) {
    await Promise.race([terminal.waitFor(question, commandMs), terminal.exited]);
    expect(terminal.text()).toContain(question);
    terminal.type(`${answer}\r`);
  }
  expect(await terminal.exited, terminal.text()).toBe(0);
  process.stdout.write(`$ ${argv.join(' ')}\n${terminal.text()}`);
  return terminal.text();
}

/** Runs the client in the project's directory, and returns its standard output. Changes go to the test's output. */
async function claudecluster(words: string, { input = '', exitCode = 0, cwd = 'shop' } = {}): Promise<string> {
  const options = { cwd, env: mirror.env, input, timeoutMs: commandMs };
  const { code, stdout, stderr } = await laptop.run(['claudecluster', ...words.split(' ')], options);
  const transcript = `$ claudecluster ${words}\n${stderr}${stdout}`;
  expect(code, transcript).toBe(exitCode);
  if (words.includes('--yes')) process.stdout.write(transcript);
  return stdout;
}

async function status(): Promise<ClusterStatus> {
  return JSON.parse(await claudecluster('status --json'));
}

/** Returns the page, followed by curl's error if there is one. */
async function visit(host: Host, path: string, name = domain, ...flags: string[]): Promise<string> {
  const target = ['--cacert', 'ca.pem', '--resolve', `${name}:443:${host.address}`, `https://${name}${path}`];
  const { stdout, stderr } = await laptop.run(['curl', '-sS', '--fail-with-body', ...flags, ...target]);
  return `${stdout}${stderr}`.trim();
}

/** Expects that no request to these hosts fails during `work`, and returns the versions that answered. */
async function withVisitors(hosts: Host[], work: () => Promise<unknown>): Promise<string[]> {
  const tls = { domain, ca: readFileSync(join(laptop.home, 'ca.pem'), 'utf8') };
  // Every second request is a POST, so only an odd number of turns brings both methods to each host.
  const turns = [...hosts, ...hosts.slice(1)];
  return versionsIn(await expectNoFailure(fleet, { hosts: turns, tls, perSecond: 10 }, work));
}

/** Places an order, and returns the worker's receipt. */
async function order(host: Host, item: string): Promise<string> {
  expect(await visit(host, `/order/${item}`)).toBe('ordered');
  await eventually(() => visit(host, `/data/${item}`), 250).toMatch(/^shipped/);
  return visit(host, `/data/${item}`);
}

/** Expects that each host serves the version itself, with the secret and a worker. */
async function expectServed(version: string, item: string): Promise<void> {
  for (const host of fleet.hosts) {
    expect(await visit(host, '/echo/0')).toBe(`${host.name} ${version}`);
    expect(await visit(host, '/secret')).toBe(secret);
    expect(await order(host, item)).toBe(`shipped by ${version}`);
  }
}

/** Waits until both nodes and their instances are healthy, and no deployment runs. */
async function waitUntilAllHealthy(): Promise<void> {
  const services = async (): Promise<unknown> => JSON.parse(await claudecluster('services --json'));
  const [node, instance] = [{ status: 'active', healthy: true }, { state: 'healthy' }];
  await eventually(status).toMatchObject({ cluster: { leader: 'host1' }, nodes: [node, node] });
  await eventually(services).toMatchObject({
    services: [{ nodes: [instance, instance], deployment: { outcome: 'committed' } }],
  });
}

/** Waits for a successful run of the schedule that was due after this time. */
async function waitForReport(afterMs: number): Promise<void> {
  const runs = async (): Promise<unknown[]> => {
    const [report]: [ScheduleView] = JSON.parse(await claudecluster('jobs shop --json'));
    return report.runs.filter(({ dueAt }) => Date.parse(dueAt) > afterMs);
  };
  await eventually(runs).toContainEqual(expect.objectContaining({ state: 'succeeded' }));
}

/** Each poll starts a process, which competes with the hosts for CPU. */
function eventually<T>(read: () => Promise<T>, everyMs = 2_000) {
  return expect.poll(read, { timeout: 180_000 * patience, interval: everyMs });
}
