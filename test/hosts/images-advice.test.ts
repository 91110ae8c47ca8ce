/** What a user is told about an image on an installed host. The tests follow each remedy, and continue from each other. */
import { execFileSync } from 'node:child_process';
import {
  cpSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { beforeAll, expect, it } from 'vitest';
import { parse } from 'yaml';
import { busyboxImage, type TarItem, type TestImage, withoutOverlayNote, writeImage } from '../support/images.ts';
import { initCluster, useHosts, waitUntilHealthy } from './support/cluster.ts';
import { networkPackages } from './support/network-images.ts';
import { hostTree } from './support/tree.ts';

const { at } = useHosts(1, { voters: 0, also: networkPackages, plainDisk: true, privateNetworks: true });

const slowly = { timeout: 400_000 };
/** Trees that only supply files. No host boots from them. */
let debian13: string;
let debian12: string;

const onHost = (path: string): string => join(at(0).root, path);
const cli = (args: string): Promise<string> =>
  at(0).ok(['sh', '-c', `claudecluster ${args} 2>&1; echo "exit $?"`], { timeoutMs: 150_000 });

function deploy(name: string, image: TestImage, fields: object, flags = '--yes'): Promise<string> {
  writeImage(onHost(`root/${name}/image.tar`), image);
  const manifest = { name, image: { archive: 'image.tar' }, soak: '1s', ready: '15s', stop: '1s', ...fields };
  writeFileSync(onHost(`root/${name}/claudecluster.yaml`), JSON.stringify(manifest));
  return cli(`deploy /root/${name} ${flags}`);
}

/** Returns the line for the manifest that the output has for this field. */
function advised(output: string, field: string): object {
  const line = new RegExp(`\`(${field}: [^\`]+)\``).exec(output)?.[1];
  expect(line, output).toBeDefined();
  return parse(line ?? '');
}

function filesOf(path: string): TarItem[] {
  const file = join(debian13, path);
  const stats = lstatSync(file);
  if (stats.isSymbolicLink()) return [{ path, link: readlinkSync(file) }];
  if (stats.isFile()) return [{ path, content: readFileSync(file), mode: stats.mode & 0o777 }];
  return [{ path: `${path}/` }, ...readdirSync(file).flatMap((name) => filesOf(`${path}/${name}`))];
}

/** Debian's nginx with its configuration, behind the kind of entrypoint that many images have. */
function nginxImage(port: number): TestImage {
  const inTree = (...argv: string[]): Buffer => execFileSync('chroot', [debian13, ...argv], { maxBuffer: 1 << 26 });
  const libraries = String(inTree('ldd', '/usr/sbin/nginx')).match(/\/\S+/g) ?? [];
  const site = 'etc/nginx/sites-available/default';
  const files = [
    ...['usr/sbin/nginx', 'usr/sbin/gosu', 'etc/nginx', 'etc/passwd', 'etc/group', 'var/log/nginx', 'var/www'].flatMap(
      filesOf,
    ),
    ...libraries.map((path) => ({ path: path.slice(1), content: inTree('cat', path), mode: 0o755 })),
    { path: 'var/lib/nginx/' },
    { path: site, content: readFileSync(join(debian13, site), 'utf8').replaceAll('80 default', `${port} default`) },
  ];
  const config = {
    Entrypoint: ['gosu', 'www-data'],
    Cmd: ['nginx', '-g', 'daemon off;'],
    Env: ['PATH=/usr/sbin:/bin'],
  };
  return busyboxImage(files, config);
}

const dropIn = '/etc/systemd/system/claudecluster-service@shop.service.d/hardening.conf';

async function setDropIn(lines: string, service = 'shop'): Promise<void> {
  const file = onHost(dropIn.replace('shop', service));
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, `[Service]\n${lines}\n`);
  await at(0).ok(['systemctl', 'daemon-reload']);
}

const countProbes = async (): Promise<number> =>
  (await at(0).ok(['journalctl', '--merge', '-o', 'cat'])).match(/^Starting .*probe for images/gm)?.length ?? 0;

beforeAll(async () => {
  debian13 = await hostTree(['nginx', 'gosu', 'apparmor'], '13');
  debian12 = await hostTree(['apparmor'], '12');
  await initCluster(at(0));
  await waitUntilHealthy(at(0), 1);
}, 900_000);

const shop = {
  image: { archive: 'image.tar', defaults: false, readOnly: true },
  domain: 'shop.localhost',
  database: 'postgres',
  writable: ['cache'],
  schedule: { report: { at: '0 0 1 1 *', run: 'touch /srv/reports/today' } },
};
const shopImage = busyboxImage([{ path: 'srv/reports/' }]);

it('a host that cannot run images is refused before the plan, and passes once it is repaired', slowly, async () => {
  await setDropIn('RestrictNamespaces=yes\nExecStartPre=+/bin/touch /root/started');
  const refused = await deploy('shop', shopImage, shop);
  expect.soft(refused).toMatch(/Nothing was changed.*cannot run images: creating a user namespace: Op.*exit 3/s);
  expect.soft(refused).toContain(`remove the restriction from ${dropIn}`);
  expect
    .soft(['root/started', 'var/lib/private/claudecluster-services/shop'].map(onHost).filter(existsSync))
    .toEqual([]);

  await setDropIn('Nice=1');
  const deployed = await deploy('shop', shopImage, shop);
  expect(deployed).toMatch(/image: sha256:\w{64} .*exit 0/s);
  expect.soft(deployed.match(/ordinary user.*/g)).toEqual([expect.stringContaining('instead of root')]);
  expect.soft(deployed).not.toContain('Warning');
  expect.soft(await cli('services show shop')).toMatch(/image: sha256:\w{64} /);

  const probes = await countProbes();
  expect.soft(probes).toBeGreaterThan(1);
  expect(await deploy('shop', shopImage, { ...shop, env: { A: 'b' } })).toContain('exit 0');
  expect.soft(await countProbes()).toBe(probes);

  await setDropIn('SystemCallFilter=~@mount');
  for (const action of ['rollback', 'restart'])
    expect.soft(await cli(`${action} shop --yes`)).toMatch(/cannot run images: mounting .*exit 3/s);
  await setDropIn('');
  expect(await at(0).ok(['find', '/run', '-name', 'claudecluster-probe-*', '-o', '-name', '*.probe'])).toBe('');
});

it('runs, schedules, jobs, rehearsals and workers name their remedies', slowly, async () => {
  const line = 'this release of the image is read-only';
  expect.soft(await cli('run shop -- psql')).toMatch(/run --outside.*exit 127/s);
  expect.soft(await cli("run shop --outside -- psql -Atc 'SELECT 42'")).toBe('42\nexit 0\n');
  expect.soft(await cli('run shop -- touch /srv/reports/a')).toContain(line);
  expect.soft(await cli('run shop -- chown 33 cache')).toContain('it needs root');
  expect.soft(await cli('jobs run shop report')).toContain(line);

  const releaseCommand = ['sh', '-c', 'touch /srv/reports/job || { seq 700; exit 1; }'];
  expect.soft(await deploy('shop', shopImage, { ...shop, releaseCommand })).toContain(line);
  const rehearsed = { ...shop, releaseCommand, rehearse: true };
  expect.soft(await deploy('shop', shopImage, rehearsed)).toContain(line);

  const processes = { worker: ['sh', '-ec', 'touch /srv/reports/worker; exec httpd -f -p 9100'] };
  const failed = await deploy('shop', shopImage, { ...shop, processes, soak: '10s' });
  expect.soft(failed).toContain(line);
  const fixed = await deploy('shop', shopImage, { ...rehearsed, processes, soak: '5s', data: ['/srv/reports'] });
  // The host closes the worker's port, so nothing warns of it.
  expect.soft(fixed).toMatch(/exit 0\n$/);
  expect.soft(fixed).not.toContain('other machines');
});

it("the remedies lead Debian's nginx to a working deployment", slowly, async () => {
  const fields = { domain: 'site.localhost' };
  const output = await deploy('site', nginxImage(80), fields);
  expect(output).toContain('cannot listen on a port below 1024');

  const elsewhere = await deploy('site', nginxImage(8088), fields);
  expect([advised(output, 'port'), advised(elsewhere, 'port')]).toEqual([{ port: 80 }, { port: 8088 }]);
  const image = { archive: 'image.tar', ...advised(output, 'port') };
  expect(await deploy('site', nginxImage(80), { ...fields, image })).toContain('exit 0');
  const visit = () => at(0).ok(['curl', '-sSk', 'https://site.localhost']);
  await expect.poll(visit, { timeout: 60_000 }).toContain('Welcome to nginx');
});

it(
  'an image logs through process 1, sees its own control group, and lets `run` skip its entrypoint',
  slowly,
  async () => {
    const server = `#!/bin/sh -e
    [ "$1" = --serve ] || { echo "unknown argument $1"; exit 2; }
    (exec > /dev/null 2>&1; echo by-path > /proc/1/fd/2; echo by-link >> /var/log/app.log)
    echo by-stdout > /var/log/access.log
    grep -qx $$ /sys/fs/cgroup/cgroup.procs && grep -qx 0::/ /proc/self/cgroup && echo own-group
    exec httpd -f -p 80`;
    const files = [
      { path: 'bin/server', content: server },
      { path: 'var/log/app.log', link: '/proc/1/fd/1' },
      { path: 'var/log/access.log', link: '/dev/stdout' },
    ];
    const image = busyboxImage(files, { Entrypoint: ['server'], Cmd: ['--serve'] });
    const fields = { domain: 'logs.localhost', image: { archive: 'image.tar', port: 80 } };
    // On a machine with both versions of control groups, the unit sees version 2 where Debian has it.
    await setDropIn('BindReadOnlyPaths=-/sys/fs/cgroup/unified:/sys/fs/cgroup', 'logs');
    expect(await deploy('logs', image, fields)).toContain('exit 0');
    expect.soft(await cli('logs logs')).toMatch(/by-path.*by-link.*by-stdout.*own-group/s);

    expect.soft(await cli('run logs -- sh')).toMatch(/unknown argument sh.*run --no-entrypoint\nexit 2/s);
    const direct = (script: string, flags = ''): Promise<string> =>
      cli(`run logs --no-entrypoint ${flags} -- sh -c '${script}'`);
    expect
      .soft(withoutOverlayNote(await direct('tar -c index.html | tar -xvC /tmp; exit 5')))
      .toBe('index.html\nexit 5\n');
    expect.soft(withoutOverlayNote(await direct('chmod g+s /tmp'))).toBe('exit 0\n');
    expect.soft(await direct('mkdir /sys/fs/cgroup/a; unshare -U true')).toMatch(/Read-only.*not permitted/s);
    await direct('echo detached-$((1+1))', '--detach');
    await expect.poll(() => cli('logs logs --job run'), { timeout: 30_000 }).toContain('detached-2');
  },
);

it('a Buildpacks image runs its jobs and workers instead of its web server', slowly, async () => {
  // Like the real launcher, it chooses the process type by its own name.
  const launcher = `#!/bin/sh
    export PATH=/layers/shop/tools/bin:$PATH
    case $0 in
      */web) exec httpd -f -p 127.0.0.1:$PORT ;;
      */worker) echo working; exec sleep 3600 ;;
    esac
    [ "$1" = -- ] && shift && exec "$@"`;
  const files = [
    { path: 'cnb/lifecycle/launcher', content: launcher },
    ...['web', 'worker'].map((type) => ({ path: `cnb/process/${type}`, link: '/cnb/lifecycle/launcher' })),
    { path: 'layers/shop/tools/bin/manage', content: '#!/bin/sh\necho "managed $1"' },
  ];
  const image = busyboxImage(files, { Entrypoint: ['/cnb/process/web'], Cmd: [], User: '1000' });
  const fields = {
    domain: 'packed.localhost',
    releaseCommand: 'manage migrate',
    processes: { mail: 'worker' },
    schedule: { bill: { at: '@yearly', run: 'manage bills' } },
  };
  expect(await deploy('packed', image, fields)).toContain('exit 0');
  expect.soft(await cli('logs packed')).toContain('working');
  expect.soft(await cli('jobs run packed bill')).toContain('exit 0');
  expect.soft(await cli('logs packed --job bill')).toContain('managed bills');
  expect.soft(withoutOverlayNote(await cli("run packed -- manage '$HOME'"))).toBe('managed $HOME\nexit 0\n');
  expect.soft(await cli('run packed -- chmod g+s /tmp')).toContain('leave those bits out');
});

it('an image that has only a worker warns about its listener', slowly, async () => {
  const fields = { processes: { worker: 'httpd -f -p 9200' }, soak: '5s' };
  expect(await deploy('queue', shopImage, fields)).toMatch(/further ports of queue .* on port 9200\..*exit 0/s);
});

// The host gets no aa-enabled, so nothing is loaded into the kernel, which is the real machine's.
it('the package installs the AppArmor profile only where it parses, and removes it', slowly, async () => {
  const profile = onHost('etc/apparmor.d/claudecluster-image');
  const configureWith = async (tree: string): Promise<boolean> => {
    for (const path of ['usr/sbin/apparmor_parser', 'etc/apparmor.d/abi']) {
      rmSync(onHost(path), { recursive: true, force: true });
      cpSync(join(tree, path), onHost(path), { recursive: true });
    }
    await at(0).ok(['apparmor_parser', '--version']);
    await at(0).ok(['/var/lib/dpkg/info/claudecluster.postinst', 'configure'], { timeoutMs: 120_000 });
    return existsSync(profile);
  };
  expect(existsSync(profile)).toBe(false);
  expect(await configureWith(debian12)).toBe(false);
  expect(await configureWith(debian13)).toBe(true);
  const selected = await at(0).ok(['systemctl', 'cat', 'claudecluster-process-worker.1@queue']);
  expect
    .soft(selected)
    .toContain(
      `AppArmorProfile=-${await at(0).ok(['apparmor_parser', '--names', '/etc/apparmor.d/claudecluster-image'])}`,
    );

  for (const name of ['shop', 'site', 'queue', 'logs', 'packed']) await cli(`stop ${name} --yes`);
  // The package stays while the guards still record those stops.
  const mayRemove = () => at(0).run(['/usr/lib/claudecluster/service-units', 'may-remove']);
  await expect.poll(mayRemove, { timeout: 60_000 }).toMatchObject({ code: 0 });
  await at(0).ok(['dpkg', '--remove', 'claudecluster'], { timeoutMs: 120_000 });
  expect(existsSync(profile)).toBe(false);
});
