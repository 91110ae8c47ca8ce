/** A service changes from a directory to a small image, and back. Each test continues from the one before. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, expect, it } from 'vitest';
import { stringify } from 'yaml';
import { layerEntriesMin } from '../../src/release/choose-layers.ts';
import { busyboxImage, writeImage } from '../support/images.ts';
import { openTerminal } from '../support/terminal.ts';
import { initCluster, useHosts, waitUntilHealthy } from './support/cluster.ts';
import { fetchFrom, localSite, waitForSite } from './support/domains.ts';
import type { Ran } from './support/host.ts';
import {
  type App,
  answerOf,
  change,
  dataOf,
  deploy,
  deployGood,
  expectCommitted,
  setSecret,
  unitOf,
  waitForAnswer,
} from './support/services.ts';

const { at } = useHosts(1, { voters: 0, also: ['haproxy', 'postgresql', 'redis-server'], plainDisk: true });

const secret = 'tulip-4711';
const patiently = { timeout: 60_000, interval: 500 };
const shell = (script: string): string[] => ['sh', '-ec', script];
const record = (who: string): string => `echo "$(id -un) via=$VIA" > storage/${who}`;
const recorded = (who: string, name = 'shop'): string =>
  readFileSync(dataOf(at(0), name, `.claudecluster-data/storage/${who}`), 'utf8').trim();
const run = (...words: string[]): Promise<Ran> => at(0).run(['claudecluster', 'run', 'shop', ...words]);
const printed = (stdout: string): Partial<Ran> => ({ code: 0, stdout, stderr: '' });
const printedInImage = (stdout: string): Partial<Ran> => ({
  ...printed(stdout),
  stderr: expect.stringMatching(/^claudecluster: .* thrown away\n$/),
});
const property = async (unit: string, name: string): Promise<string> =>
  (await at(0).ok(['systemctl', 'show', '--value', '-p', name, unit])).trim();

function writeImageApp(name: string, version: string, fields: object): App {
  const dir = `/root/${name}-${version}`;
  const library = Array.from({ length: layerEntriesMin }, (_, index) => [`usr/lib/${index}`, 'in a layer\n']);
  const files = {
    ...Object.fromEntries(library),
    'etc/passwd': 'root:x:0:0::/root:/bin/sh\nrails:x:1000:1000::/home/rails:/bin/sh\n',
    'bin/entry': '#!/bin/sh\nexport VIA=entry\nexec "$@"\n',
    'app/index.html': `${name} ${version}\n`,
    'app/public/main-5f3a9c01.js': 'show();',
    'usr/lib/cache/seed': 'cached\n',
    'srv/uploads/seed': 'seeded\n',
  };
  const config = {
    User: 'rails',
    Entrypoint: ['entry'],
    Cmd: shell(`${record('web')}; touch /run/up; echo started > /dev/stdout; exec httpd -f -p 127.0.0.1:$PORT`),
    Env: ['PATH=/bin', 'PERL5OPT=-Mmissing', 'PORT=80', 'DATABASE_URL=none', 'OWN=image', 'BOTH=image'],
    StopSignal: 'SIGUSR1',
  };
  mkdirSync(join(at(0).root, dir));
  writeImage(join(at(0).root, dir, 'image.tar'), busyboxImage(files, config));
  const manifest = { name, image: { archive: 'image.tar' }, data: ['storage'], soak: '1s', ready: '30s', ...fields };
  writeFileSync(join(at(0).root, dir, 'claudecluster.yaml'), stringify(manifest));
  return { name, version, dir };
}

async function expectRunning(app: App, namespaces: string): Promise<void> {
  await waitForAnswer(at(0), app);
  for (const unit of [unitOf('shop'), 'claudecluster-check@shop', 'claudecluster-process-worker.1@shop'])
    await expect.poll(() => property(unit, 'RestrictNamespaces'), { ...patiently, message: unit }).toBe(namespaces);
}

let directory: App;
let image: App;

beforeAll(async () => {
  await initCluster(at(0));
  await waitUntilHealthy(at(0), 1);
  const manifest = { name: 'shop', data: ['storage'], processes: { worker: 'sleep infinity' } };
  directory = await deployGood(at(0), { manifest, first: "fs.appendFileSync('storage/starts', 'directory\\n');" });
  expectCommitted(await setSecret(at(0), 'shop', 'API_KEY', secret));
});

it('processes and jobs go through the entrypoint, and the check does not', async () => {
  const work = `trap 'echo USR1 > storage/signal; exit' USR1; ${record('worker')}; sleep 9999 & wait`;
  image = writeImageApp('shop', '2.0.0', {
    port: 3000,
    database: 'postgres',
    redis: true,
    data: ['storage', '/srv/uploads'],
    writable: ['/usr/lib/cache'],
    env: { BOTH: 'manifest', LD_PRELOAD: '/lib/missing.so' },
    health: { exec: shell(`test -e /run/up; test -z "$LISTEN_FDS"; ${record('check')}`) },
    releaseCommand: shell(record('job')),
    processes: { worker: { run: shell(work) } },
    schedule: { report: { at: '* * * * *', run: shell(record('schedule')) } },
  });
  expectCommitted(await deploy(at(0), image));
  await expectRunning(image, 'cgroup mnt user');
  for (const who of ['web', 'job', 'worker']) expect(recorded(who), who).toBe('rails via=entry');
  await expect.poll(() => recorded('check')).toBe('rails via=');
});

it('the application is the main process of its unit, and has no capability', async () => {
  const status = await at(0).ok(['cat', `/proc/${await property(unitOf('shop'), 'MainPID')}/status`]);
  expect(status).toMatch(/^Name:\t(httpd|exe)\n/);
  expect(status.match(/^Cap\w+:\t0+$/gm)).toHaveLength(5);
});

it.each([
  ['its variables', 'echo $VIA $OWN $BOTH $PORT $API_KEY $PERL5OPT', `entry image manifest 3000 ${secret} -Mmissing\n`],
  [
    'its files',
    'head -qn1 storage/starts /srv/uploads/seed /usr/lib/cache/seed /usr/lib/7',
    'directory\nseeded\ncached\nin a layer\n',
  ],
  [
    'writable directories',
    'for dir in ~ /tmp /var/tmp /run /dev/shm /srv/uploads /usr/lib/cache; do touch $dir/a; done',
    '',
  ],
  ['a writable root', 'echo changed > /usr/lib/8; cat /usr/lib/8', 'changed\n'],
  ['no change of an earlier command', 'cat /usr/lib/8', 'in a layer\n'],
  ['its database', 'test -S $PGHOST/.s.PGSQL.5432; echo $DATABASE_URL | cut -d: -f1', 'postgresql\n'],
  [
    'its Redis',
    'printf "AUTH $CLAUDECLUSTER_REDIS_PASSWORD\\nQUIT\\n" | nc 127.0.0.1 $CLAUDECLUSTER_REDIS_PORT',
    '+OK\r\n+OK\r\n',
  ],
  ['no new namespace', 'unshare -U true 2>&1 | grep -o "not permitted"', 'not permitted\n'],
  [
    'no file of the host',
    '! ls -d /run/credentials /var/lib/claudecluster /proc/*/root/usr/bin/perl 2>&- | grep .',
    '',
  ],
])('a command in the image has %s', async (_, script, stdout) => {
  expect(await run('--', ...shell(script))).toMatchObject(printedInImage(stdout));
});

it('a command in the image resolves names as the host does', async () => {
  const read = ['cat', '/etc/hosts', '/etc/resolv.conf'];
  expect(await run('--', ...read)).toMatchObject(printedInImage(await at(0).ok(read)));
});

it('no program of the host gets the variables, also with a terminal', async () => {
  const words = ['claudecluster', 'run', 'shop', '--', ...shell('PS1="remote> " exec sh')];
  const terminal = openTerminal(at(0).command(['env', 'TERM=xterm', ...words]));
  await terminal.waitFor('remote> ');
  terminal.type('echo $TERM $(id -un) $LD_PRELOAD > /dev/tty\r');
  await terminal.waitFor('xterm rails /lib/missing.so');
  expect(await at(0).ok(['ps', '-eww', '-o', 'args'])).not.toContain(secret);
  terminal.type('exit 7\r');
  expect(await terminal.exited).toBe(7);
  const logs = await at(0).ok(['claudecluster', 'logs', 'shop']);
  expect(logs).toContain('started');
  // Busybox is static, and the loader of any other program would report the missing library.
  expect(terminal.text() + (await at(0).ok(['journalctl', '--merge']))).not.toContain('cannot be preloaded');
});

it("`run --outside` and the database's commands use the host's programs, in the usual sandbox", async () => {
  const script = `psql -Atc 'SELECT 42'; echo "[$OWN]" $API_KEY; head -n1 storage/starts; ! unshare -U true 2>&-`;
  expect(await run('--outside', '--', ...shell(script))).toMatchObject(printed(`42\n[] ${secret}\ndirectory\n`));
  await at(0).ok(['claudecluster', 'database', 'reindex', 'shop', '--yes']);
  const dump = await run('--outside', '--', ...shell("psql -qc 'CREATE TABLE notes ()'; pg_dump --create"));
  writeFileSync(join(at(0).root, 'root/shop.sql'), dump.stdout);
  expectCommitted(await change(at(0), 'stop', 'shop'));
  await at(0).ok(['claudecluster', 'database', 'import', 'shop', '/root/shop.sql', '--yes']);
  expectCommitted(await change(at(0), 'start', 'shop'));
});

it('an image runs in a slot behind the proxy, with its check and its assets', async () => {
  const fields = { domain: 'blog.test', assets: { '/assets': 'public' }, health: { exec: ['test', '-e', '/run/up'] } };
  const blog = writeImageApp('blog', '1.0.0', { ...fields, overlap: true });
  expectCommitted(await deploy(at(0), blog));
  const site = await localSite(at(0), 'blog.test');
  await waitForSite(at(0), site, blog);
  expect(await fetchFrom(at(0), site, '/assets/main-5f3a9c01.js')).toBe('show();');
});

it('an image gets its held socket, and runs its `quorum` command without the entrypoint', async () => {
  const report = 'echo $LISTEN_FDS $(cat /proc/$LISTEN_PID/comm) $(readlink /proc/self/fd/3) > index.html';
  const store = writeImageApp('store', '1.0.0', {
    hosts: ['host1'],
    port: 4000,
    socket: true,
    run: shell(`cd /tmp; ${report}; exec httpd -f -p 127.0.0.1:4001`),
    health: 'http://127.0.0.1:4001/',
    quorum: { status: shell(`${record('status')}; echo '{"leader": true, "caughtUp": true}'`) },
  });
  expectCommitted(await deploy(at(0), store));
  expect(await answerOf(at(0), 4001)).toMatch(/^1 (sh|exe) socket:/);
  await expect.poll(() => recorded('status', 'store'), patiently).toBe('rails via=');
});

it('a check whose program is only on the host is refused', async () => {
  const blog = writeImageApp('blog', '1.1.0', { domain: 'blog.test', health: { exec: ['curl'] } });
  const { code, text } = await deploy(at(0), blog);
  expect([code, text]).toEqual([3, expect.stringContaining('health.exec: curl cannot run')]);
});

it('a schedule goes through the entrypoint', async () => {
  await expect.poll(() => recorded('schedule'), { timeout: 90_000 }).toBe('rails via=entry');
});

it('the sandbox and the data follow a boot and a rollback to the directory, without the daemon', async () => {
  await at(0).ok(['systemctl', 'disable', '--now', 'claudecluster']);
  await at(0).cutPower();
  for (const file of ['worker', 'signal'])
    writeFileSync(dataOf(at(0), 'shop', `.claudecluster-data/storage/${file}`), '');
  await at(0).boot();
  await expectRunning(image, 'cgroup mnt user');
  await expect.poll(() => recorded('worker'), patiently).toBe('rails via=entry');
  const before = recorded('starts');
  expectCommitted(await change(at(0), 'rollback', 'shop', '--local'));
  await expectRunning(directory, 'yes');
  expect([recorded('signal'), recorded('starts')]).toEqual(['USR1', `${before}\ndirectory`]);
});

it('they follow a rollback to the image too', async () => {
  expectCommitted(await change(at(0), 'rollback', 'shop', image.version, '--local'));
  await expectRunning(image, 'cgroup mnt user');
  expect(await at(0).ok(['curl', '-sS', 'http://127.0.0.1:3000/storage/signal'])).toBe('USR1\n');
});
