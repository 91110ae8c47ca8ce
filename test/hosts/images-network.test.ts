/** Small images with `image.port`, on a host beside another machine. Each test continues from the one before. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, expect, it } from 'vitest';
import { openTerminal } from '../support/terminal.ts';
import { initCluster, useHosts, waitUntilHealthy } from './support/cluster.ts';
import { fetchFrom, localSite, type Site, waitForSite } from './support/domains.ts';
import type { Host } from './support/host.ts';
import { networkPackages, shell, writeSmallApp } from './support/network-images.ts';
import { type App, change, dataOf, deploy, expectCommitted, waitForState, writeApp } from './support/services.ts';

const { at } = useHosts(2, { voters: 0, also: networkPackages, plainDisk: true, privateNetworks: true });
const server = (): Host => at(0);
const stranger = (): Host => at(1);
const patiently = { timeout: 90_000, interval: 250 };

const inImage = (script: string, name = 'blog'): Promise<string> =>
  server().ok(['claudecluster', 'run', name, '--', ...shell(script)]);
const recorded = (file: string, name = 'blog'): string =>
  readFileSync(dataOf(server(), name, `.claudecluster-data/storage/${file}`), 'utf8').trim();
const shown = async (app: App): Promise<{ code: number; text: string }> => {
  const { code, stdout, stderr } = await server().run([
    'claudecluster',
    'deploy',
    app.dir,
    '--version',
    app.version,
    '--yes',
  ]);
  return { code, text: `${stdout}${stderr}`.replace(/\s+/g, ' ') };
};

/** The processes of the service's user with this command line. */
async function pidsOf(name: string, pattern: string): Promise<string[]> {
  const { stdout } = await server().run(['pgrep', '-u', `ccs-${name}`, '-f', pattern]);
  return stdout.split('\n').filter(Boolean);
}
const killAll = async (name: string, pattern: string): Promise<unknown> =>
  server().ok(['kill', '-KILL', ...(await pidsOf(name, pattern))]);
const pasta = '^/usr/bin/pasta';

function serve(host: Host, unit: string, listen: string, text: string): Promise<string> {
  const script = `mkdir /srv/${unit}; echo ${text} > /srv/${unit}/index.html; exec busybox httpd -f -p '${listen}' -h /srv/${unit}`;
  return host.ok(['systemd-run', `--unit=${unit}`, ...shell(script)]);
}

const askRedis = 'printf "AUTH $CLAUDECLUSTER_REDIS_PASSWORD\\nQUIT\\n" | nc 127.0.0.1 $CLAUDECLUSTER_REDIS_PORT';
/** PostgreSQL answers this request for TLS with one letter. */
const askPostgres = String.raw`printf '\0\0\0\10\4\322\26\57' | nc 127.0.0.1 $CLAUDECLUSTER_DATABASE_PORT | head -c1`;
const reachAll = (file: string): string =>
  `(${askRedis} | head -c3; ${askPostgres}; wget -qO- $API_URL; wget -qO- 10.77.0.2:8000) > /tmp/${file}; cp /tmp/${file} storage`;
const reached = '+OKSapi 1\nstranger';

const blogFields = {
  image: { port: 80, hostPorts: [3306] },
  domain: 'blog.test',
  database: 'postgres',
  redis: true,
  uses: ['api'],
  data: ['storage'],
};
let site: Site;

const namespaces = ['user', 'mount', 'cgroup', 'net', 'ipc', 'uts', 'pid'];
/** Without the path, busybox's shell would take its own `unshare`. */
const tryNamespaces = namespaces
  .map((kind) => `/bin/unshare --${kind} true 2>&1 | grep -q 'not permitted' || echo ${kind}`)
  .join('; ');
/** Prints one line with the kinds of namespace that the kernel has not refused. */
const reportNamespaces = (who: string): string => `echo ${who} may create: [$(${tryNamespaces})]`;

beforeAll(async () => {
  await initCluster(server());
  await waitUntilHealthy(server(), 1);
  await serve(stranger(), 'outside', '[::]:8000', 'stranger');
  await serve(server(), 'listed', '127.0.0.1:3306', 'listed');
  await serve(server(), 'unlisted', '127.0.0.1:3307', 'unlisted');
  const records = ['--no-resolv', '--no-hosts', '--host-record=far.test,10.77.0.2'];
  const resolver = ['dnsmasq', '--keep-in-foreground', '--bind-interfaces', '--listen-address=127.0.0.53'];
  await server().ok(['systemd-run', '--unit=resolver', ...resolver, '--user=root', ...records]);
  await server().ok(shell('echo nameserver 127.0.0.53 > /etc/resolv.conf; echo 127.0.1.1 blog.test >> /etc/hosts'));
  expectCommitted(await deploy(server(), writeSmallApp(server(), 'api', '1', { internal: true })));
});

it('web, its exec check, a worker and a job each reach the databases, `uses` and other machines', async () => {
  const blog = writeSmallApp(server(), 'blog', '1', {
    ...blogFields,
    run: shell(`${reachAll('web')}; exec httpd -f -p 127.0.0.1:$PORT`),
    health: { exec: shell('wget -qO- localhost:80 > storage/check') },
    releaseCommand: shell(reachAll('job')),
    processes: {
      worker: {
        run: shell(`${reachAll('worker')}; exec httpd -f -p 80 -h /tmp`),
        health: { exec: shell('wget -qO- 127.0.0.1/worker') },
      },
    },
    schedule: { report: { at: '* * * * *', run: shell(reachAll('schedule')) } },
  });
  expectCommitted(await deploy(server(), blog));
  site = await localSite(server(), 'blog.test');
  await waitForSite(server(), site, blog);
  for (const file of ['web', 'job', 'worker']) expect(recorded(file), file).toBe(reached);
  await expect.poll(() => recorded('check')).toBe('blog 1');
});

it('the images have opened no port that another machine reaches', async () => {
  const rows = (await server().ok(['ss', '-Hltnp']))
    .split('\n')
    .filter((row) => /claudecluster-n|past|httpd"/.test(row));
  expect(rows.map((row) => row.split(/\s+/)[3]?.replace(/:\d+$/, ''))).toEqual(['127.0.0.1', '127.0.0.1']);
});

it.each([
  ['IPv6', 'wget -qO- [fd77::2]:8000', 'stranger\n'],
  ["a resolver on the host's loopback", 'nslookup -type=a far.test | tail -n2 | xargs', 'Address: 10.77.0.2\n'],
  ['its own domain', 'wget -S -O- blog.test 2>&1 | grep -im1 location | xargs', 'location: https://blog.test/\n'],
  ['a port of `hostPorts`', 'wget -qO- 127.0.0.1:3306 && wget -qO- [::1]:3306', 'listed\nlisted\n'],
  [
    'no other port of the host',
    'for to in 127.0.0.1 10.251.77.1; do timeout 2 wget -qO- $to:3307 2>&- || echo no; done',
    'no\nno\n',
  ],
  ['no new namespace', tryNamespaces, ''],
  ['no file of the host', '! ls -d /proc/*/root/usr/bin/perl 2>&- | grep .', ''],
  ['only the right to low ports', 'grep ^Cap[PEB] /proc/self/status | cut -f2 | sed s/^0*// | xargs', '400 400\n'],
])('a command in the image reaches %s', async (_, script, stdout) => {
  expect(await inImage(script)).toBe(stdout);
});

it('a command on a terminal keeps its network through Ctrl-C', async () => {
  const words = ['claudecluster', 'run', 'blog', '--', ...shell('PS1="remote> " exec sh')];
  const terminal = openTerminal(server().command(['env', 'TERM=xterm', ...words]));
  await terminal.waitFor('remote> ');
  terminal.type('\x03');
  await terminal.waitFor('^C');
  terminal.type('wget -qO- 10.77.0.2:8000; exit 7\r');
  await terminal.waitFor('stranger');
  expect(await terminal.exited).toBe(7);
});

it('a refused connection to the host gets the line for `hostPorts`', async () => {
  const { stderr } = await server().run([
    'claudecluster',
    'run',
    'blog',
    '--',
    ...shell('echo "connect ECONNREFUSED 127.0.0.1:3307" >&2; exit 1'),
  ]);
  expect(stderr).toContain('hostPorts: [3306, 3307]');
});

it('a schedule has its network', async () => {
  await expect.poll(() => recorded('schedule'), patiently).toBe(reached);
});

it('a dump, the test of a snapshot and a rehearsal each reach their database', async () => {
  const blog = writeSmallApp(server(), 'blog', '2', {
    ...blogFields,
    health: { exec: shell(`wget -qO- localhost; ${askPostgres} | grep [SN]`) },
    releaseCommand: shell(`${askPostgres} | grep [SN]`),
    snapshots: { dump: shell(`${askPostgres} > storage/dump; wget -qO- 10.77.0.2:8000 >> storage/dump`) },
  });
  const plain = writeSmallApp(server(), 'blog', '3', {
    ...blogFields,
    rehearse: true,
    releaseCommand: shell(`${askPostgres} | grep [SN]`),
  });
  expectCommitted(await deploy(server(), blog));
  const repository = ['--repository', '/srv/blog', '--restore-file', '/root/blog.restore'];
  await server().ok(['claudecluster', 'snapshots', 'setup', 'blog', ...repository]);
  await server().ok(['claudecluster', 'snapshots', 'save', 'blog']);
  expect(recorded('dump')).toBe('Sstranger');
  expect(await server().ok(['claudecluster', 'snapshots', 'test', 'blog', '--json'])).toMatch(/"started": ?true/);
  const { code, text } = await shown(plain);
  expect([code, text]).toEqual([0, expect.stringMatching(/✓ releaseCommand.*✓ 3 answers.*✓ 2 answers/)]);
});

it('neither release creates a namespace in a rehearsal between a directory and an image', async () => {
  const fieldsOf = (who: string, serve: string): Record<string, unknown> => ({
    internal: true,
    database: 'postgres',
    rehearse: true,
    releaseCommand: shell(reportNamespaces(`${who} migration`)),
    run: shell(`${reportNamespaces(`${who} web`)}; exec busybox httpd -f -p ${serve}`),
  });
  const writeDirectory = (who: string): App =>
    writeApp(server(), {
      example: 'shell',
      manifest: { name: 'mixed', health: undefined, ...fieldsOf(who, '127.0.0.1:$PORT') },
    });
  expectCommitted(await deploy(server(), writeDirectory('old-directory')));
  expectCommitted(await deploy(server(), writeSmallApp(server(), 'mixed', '2', fieldsOf('image', '80'))));
  expectCommitted(await deploy(server(), writeDirectory('new-directory')));
  const reports = async (): Promise<string[]> => {
    const log = await server().ok(['claudecluster', 'logs', 'mixed', '--job', 'rehearsal']);
    return [...new Set(log.match(/\S+ \w+ may create: .*/g))];
  };
  const commands = [
    'old-directory web',
    'image migration',
    'image web',
    'new-directory migration',
    'new-directory web',
  ];
  await expect.poll(reports, { timeout: 20_000 }).toEqual(commands.map((who) => `${who} may create: []`));
});

it('a POST waits while the image does not listen', async () => {
  const run = shell(
    'while :; do httpd -f -p 80 || :; until [ -e storage/open ]; do sleep 0.1; done; rm storage/open; done',
  );
  const blog = writeSmallApp(server(), 'blog', '4', { ...blogFields, run });
  expectCommitted(await deploy(server(), blog));
  await expect.poll(() => pidsOf('blog', '^claudecluster-network'), patiently).toHaveLength(1);
  await killAll('blog', '^httpd');
  // The first finds the door open, and the second finds it shut.
  const posts = [0, 1].map(async (number) => {
    await server().ok(['sleep', String(number)]);
    return fetchFrom(server(), site, '/cgi-bin/echo', '--data', `order ${number}`);
  });
  await server().ok(['sleep', '3']);
  writeFileSync(dataOf(server(), 'blog', '.claudecluster-data/storage/open'), '');
  expect(await Promise.all(posts)).toEqual(['order 0', 'order 1']);
});

it('a restart by hand loses no POST, although the process outlasts its port', async () => {
  const run = shell('httpd -f -p 80 & trap "kill $!; touch storage/stopping; sleep 2; exit" TERM; wait');
  const blog = writeSmallApp(server(), 'slow', '1', { domain: 'slow.test', overlap: false, data: ['storage'], run });
  expectCommitted(await deploy(server(), blog));
  const own = await localSite(server(), 'slow.test');
  await waitForSite(server(), own, blog);
  await server().ok(['systemctl', 'restart', '--no-block', 'claudecluster-service@slow']);
  await expect.poll(() => recorded('stopping', 'slow'), { ...patiently, interval: 20 }).toBe('');
  expect(await fetchFrom(server(), own, '/cgi-bin/echo', '--data', 'order')).toBe('order');
});

it('a pasta that is killed comes back, and the process keeps running', async () => {
  const [httpd, before] = [await pidsOf('blog', '^httpd'), await pidsOf('blog', pasta)];
  await killAll('blog', pasta);
  expect(await fetchFrom(server(), site)).toBe('blog 4');
  const fromInside = ['nsenter', '--net', '--target', httpd[0] ?? '', 'curl', '-sS', '10.77.0.2:8000'];
  await expect.poll(() => server().ok(fromInside), patiently).toBe('stranger\n');
  expect(await pidsOf('blog', pasta)).not.toEqual(before);
});

it.each(['network', 'sockets'])('the process restarts if claudecluster-%s is killed', async (part) => {
  const before = await pidsOf('blog', '^httpd');
  await killAll('blog', `^claudecluster-${part}`);
  await expect
    .poll(async () => (await pidsOf('blog', '^httpd')).some((pid) => !before.includes(pid)), patiently)
    .toBe(true);
  await expect.poll(() => fetchFrom(server(), site), patiently).toBe('blog 4');
  await waitForState(server(), 'blog', 'healthy');
});

it.each([
  ['a domain', { domain: 'wrong.test' }],
  ['a public port', { port: 8090 }],
])('with %s, an image that listens elsewhere fails, and gets the line to write', async (label, fields) => {
  const name = label === 'a domain' ? 'wrong' : 'other';
  const app = writeSmallApp(server(), name, '1', {
    ...fields,
    image: { port: 3000, hostPorts: [2000] },
    redis: true,
    ready: '30s',
  });
  const { code, text } = await shown(app);
  expect(code, text).toBe(4);
  expect(text).toContain(`nothing listens on port 3000; ${name} listens on 80`);
  expect(text).toContain('`port: 80` under `image`');
});

it('a public port below 1024 shows the real client, on IPv4 and IPv6', async () => {
  expectCommitted(await deploy(server(), writeSmallApp(server(), 'open', '1', { port: 81 })));
  const clientAt = (address: string): Promise<string> => stranger().ok(['curl', '-sS', `${address}:81/cgi-bin/client`]);
  expect(await clientAt('10.77.0.1')).toBe('[::ffff:10.77.0.2]\n');
  await expect.poll(() => clientAt('[fd77::1]'), patiently).toBe('[fd77::2]\n');
});

it('a public port serves IPv6 clients also if the image listens only on IPv4', async () => {
  expectCommitted(
    await deploy(server(), writeSmallApp(server(), 'open', '1.1', { port: 81, run: 'httpd -f -p 0.0.0.0:80' })),
  );
  await expect.poll(() => stranger().ok(['curl', '-sS', '[fd77::1]:81/cgi-bin/client']), patiently).toBe('192.0.0.8\n');
});

it("an image may listen on the address that Debian gives the host's name", async () => {
  expectCommitted(
    await deploy(server(), writeSmallApp(server(), 'api', '2', { internal: true, run: 'httpd -f -p 127.0.1.1:80' })),
  );
});

it('a connection with TCP keepalive outlasts a slow answer', async () => {
  await stranger().ok(['systemd-run', 'busybox', 'nc', '-l', '-p', '8001', '-e', ...shell('sleep 5; echo late')]);
  // SO_KEEPALIVE, then TCP_KEEPIDLE, TCP_KEEPINTVL and TCP_KEEPCNT.
  const client = `socket(S, 2, 1, 0); setsockopt(S, 1, 9, 1) or die; setsockopt(S, 6, $_, 1) for 4, 5, 6;
    connect(S, pack('S n C4 x8', 2, 8001, 10, 77, 0, 2)); print <S> // "$!"`;
  expect(await server().ok(['claudecluster', 'run', 'api', '--', 'perl', '-e', client])).toBe('late\n');
});

it("the image's routes recover quickly from pasta's losses", async () => {
  const [pid = ''] = await pidsOf('api', '^httpd');
  for (const family of ['-4', '-6'])
    expect(await server().ok(['nsenter', '--net', '--target', pid, 'ip', family, 'route'])).toMatch(
      /^default .* rto_min lock 10ms congctl reno/m,
    );
});

it('an image that listens only on its own loopback cannot serve a public port', async () => {
  const app = writeSmallApp(server(), 'open', '2', { port: 81, run: 'httpd -f -p 127.0.0.1:80', ready: '5s' });
  const { code, text } = await shown(app);
  expect([code, text]).toEqual([4, expect.stringContaining('only on its own loopback; listen on 0.0.0.0')]);
});

it('beside a public port, a POST to the domain waits for a slow start', async () => {
  const fields = { domain: 'both.test', port: 8091, publicPorts: [8091], run: shell('sleep 2; exec httpd -f -p 80') };
  const both = writeSmallApp(server(), 'both', '1', fields);
  expectCommitted(await deploy(server(), both));
  const own = await localSite(server(), 'both.test');
  await waitForSite(server(), own, both);
  await server().ok(['systemctl', 'restart', 'claudecluster-service@both']);
  expect(await fetchFrom(server(), own, '/cgi-bin/echo', '--data', 'order')).toBe('order');
  expect(await stranger().ok(['curl', '-sS', '10.77.0.1:8091'])).toBe('both 1\n');
});

/** It greets first, as ssh and SMTP do, and then counts what it gets. */
const withSsh = (...publicPorts: string[]): object => ({
  domain: 'forge.test',
  publicPorts,
  run: shell("nc -ll -p 22 -e sh -c 'echo greeting; wc -c' & exec httpd -f -p 80"),
  processes: { worker: { run: ['sleep', '1d'] } },
});

it('`publicPorts` leads further ports to the image, which then restarts in place', async () => {
  const forge = (version: string): App => writeSmallApp(server(), 'forge', version, withSsh('2222:22', '82:80'));
  expectCommitted(await deploy(server(), forge('1')));
  const { code, text } = await shown(forge('2'));
  expect([code, text]).toEqual([0, expect.stringContaining('port 2222 leads to its port 22')]);
  expect(text).toContain('restarts in place');
  expect(text).not.toMatch(/warning/i);
  const talk = (script: string): Promise<string> => stranger().ok(shell(script));
  expect(await talk('head -c 3000000 /dev/zero | busybox nc 10.77.0.1 2222')).toBe('greeting\n3000000\n');
  expect(await talk('sleep 3 | timeout 2 busybox nc 10.77.0.1 2222 | head -n1')).toBe('greeting\n');
  await expect.poll(() => talk('busybox nc fd77::1 2222 < /dev/null'), patiently).toBe('greeting\n0\n');
  expect(await talk('curl -sS 10.77.0.1:82/cgi-bin/client')).toBe('[::ffff:10.77.0.2]\n');
  expect(await inImage('echo beside', 'forge')).toBe('beside\n');
});

it('a port that another program or service has is not published', async () => {
  const { code, text } = await shown(writeSmallApp(server(), 'forge', '3', withSsh('3307:22', '8091:80')));
  expect([code, text]).toEqual([3, expect.stringMatching(/another program listens on port 3307.*both uses port 8091/)]);
});

it("an image on the host's network can take its port into a network of its own", async () => {
  const run = shell('nc -ll -p 2223 -e echo greeting & exec httpd -f -p $PORT');
  const fields = { domain: 'shared.test', publicPorts: [2223], run };
  expectCommitted(
    await deploy(server(), writeSmallApp(server(), 'shared', '1', { ...fields, image: { port: false } })),
  );
  expectCommitted(await deploy(server(), writeSmallApp(server(), 'shared', '2', fields)));
  expect(await stranger().ok(shell('busybox nc 10.77.0.1 2223 < /dev/null'))).toBe('greeting\n');
});

it('an answer arrives intact after the image has closed its sending side', async () => {
  const answer = shell('cat > /dev/null; seq 200000');
  await stranger().ok(['systemd-run', 'busybox', 'nc', '-ll', '-p', '8002', '-e', ...answer]);
  const compare =
    'seq 200000 > /tmp/sent; for to in 10.77.0.2 fd77::2; do echo | nc $to 8002 | cmp - /tmp/sent; done; echo same';
  expect(await inImage(compare, 'api')).toBe('same\n');
});

it('a pasta that cannot start refuses the deployment, which succeeds after the repair', async () => {
  const blog = writeSmallApp(server(), 'blog', '5', blogFields);
  await server().ok(['chmod', '600', '/dev/net/tun']);
  const withoutDevice = await shown(blog);
  expect([withoutDevice.code, withoutDevice.text]).toEqual([3, expect.stringMatching(/pasta: .*mode 0666/)]);
  await server().ok(shell('chmod 666 /dev/net/tun; mv /usr/bin/pasta /root'));
  const withoutProgram = await shown(blog);
  expect([withoutProgram.code, withoutProgram.text]).toEqual([3, expect.stringContaining('apt-get install passt')]);
  await server().ok(['mv', '/root/pasta', '/usr/bin']);
  expectCommitted(await deploy(server(), blog));
});

it.each([
  ['side by side', '6', {}],
  ['in place', '7', { overlap: false }],
])('%s, a release whose pasta fails during its trial is not blocked', async (_, version, fields) => {
  const waits = `touch storage/${version}; until [ -e storage/go ]; do sleep 0.1; done; exec httpd -f -p 80`;
  const blog = writeSmallApp(server(), 'blog', version, { ...blogFields, ...fields, run: shell(waits) });
  const before = await pidsOf('blog', pasta);
  const deployed = deploy(server(), blog);
  await expect.poll(() => recorded(version), patiently).toBe('');
  await server().ok(['chmod', '600', '/dev/net/tun']);
  const ofTrial = (await pidsOf('blog', pasta)).filter((pid) => !before.includes(pid));
  await server().ok(['kill', '-KILL', ...ofTrial]);
  const { code, text } = await deployed;
  await server().ok(['chmod', '666', '/dev/net/tun']);
  expect([code === 0, text]).toEqual([false, expect.stringContaining("pasta, which carries the image's network")]);
  await expect.poll(() => fetchFrom(server(), site), patiently).toMatch(/^blog 5$/);
  await waitForState(server(), 'blog', 'healthy');
  const go = dataOf(server(), 'blog', '.claudecluster-data/storage/go');
  writeFileSync(go, '');
  expectCommitted(await deploy(server(), blog));
  await server().ok(['rm', '/var/lib/private/claudecluster-services/blog/.claudecluster-network']);
  // After a failure in place it crashes too, and a watch would then roll it back at an unknown moment.
  expectCommitted(await deploy(server(), writeSmallApp(server(), 'blog', '5', { ...blogFields, watch: 'off' })));
  await server().ok(['rm', go.replace(join(server().root, '/'), '/')]);
});

it('a stop leaves no process of the network', async () => {
  expectCommitted(await change(server(), 'stop', 'open'));
  expect(await server().ok(['ss', '-Hltn', 'sport', '=', ':81'])).toBe('');
  expect(await pidsOf('open', '.')).toEqual([]);
});
