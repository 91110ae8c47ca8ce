/** Debian packages that bring a server of their own. The tests share one host, and run in order. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import type { Condition } from '../../src/ports/conditions.ts';
import { patience } from '../support/patience.ts';
import { waitFor } from '../support/wait.ts';
import { offerPackages } from './support/debian-archive.ts';
import type { Host } from './support/host.ts';
import { type Laptop, startWithLaptop } from './support/laptop.ts';

const timeoutMs = 400_000 * patience;
const slowly = { timeoutMs: 90_000, everyMs: 1_000 };
const servers = ['nginx', 'apache2', 'lighttpd', 'caddy'];

/** A busy journald reads a line after its process has gone, and then no longer finds the unit. */
const startBesideBusyJournal =
  'systemctl kill -s STOP systemd-journald; systemctl enable --now %s; sleep 1; systemctl kill -s CONT systemd-journald';

/** Offers the package $1, which depends on $2. Its server wants port 80, and setup does not know its name. */
const offerServer = `mkdir -p /tmp/$1/DEBIAN /tmp/$1/usr/lib/systemd/system; cd /tmp/$1
  printf 'Package: %s\\nDepends: %s\\nVersion: 1\\nArchitecture: all\\nMaintainer: a <a@example.invalid>\\nDescription: a\\n' "$@" > DEBIAN/control
  printf '[Service]\\nExecStart=systemd-socket-activate -a -l 80 true\\n[Install]\\nWantedBy=multi-user.target\\n' > usr/lib/systemd/system/$1.service
  printf '#!/bin/sh\\n${startBesideBusyJournal}\\n' $1 > DEBIAN/postinst; chmod 755 DEBIAN DEBIAN/postinst
  cd /srv/archive; dpkg-deb --build /tmp/$1 $1.deb
  { cat /tmp/$1/DEBIAN/control; echo "Filename: ./$1.deb"; echo "Size: $(stat -c %s $1.deb)"; echo "SHA256: $(sha256sum < $1.deb | cut -c -64)"; echo; } >> Packages`;

describe('packages with servers', { timeout: timeoutMs }, () => {
  let host: Host;
  let laptop: Laptop;

  beforeAll(async () => {
    const started = await startWithLaptop(1);
    [host, laptop] = [started.fleet.hosts[0] as Host, started.laptop];
    return () => started.fleet.stop();
  }, timeoutMs);

  async function withPackages(packages: string[], ...words: string[]): Promise<string> {
    const dir = join(laptop.home, 'shop');
    mkdirSync(join(dir, 'public'), { recursive: true });
    writeFileSync(join(dir, 'public/index.html'), 'the shop');
    const manifest = `name: shop\nstatic: public\ndomain: shop.test\nsoak: 0s\npackages: [${packages}]\n`;
    writeFileSync(join(dir, 'claudecluster.yaml'), manifest);
    await laptop.own();
    const { code, stdout, stderr } = await laptop.run(['claudecluster', ...words, '--yes'], { cwd: 'shop', timeoutMs });
    expect(code, stdout + stderr).toBe(0);
    return stderr;
  }

  function untilServed(): Promise<unknown> {
    const curl = ['curl', '-sk', '--resolve', `shop.test:443:${host.address}`, 'https://shop.test/'];
    return waitFor('the site', async () => (await host.run(curl)).stdout === 'the shop', slowly);
  }

  async function findCondition(): Promise<Condition | undefined> {
    const { conditions } = JSON.parse(await host.ok(['claudecluster', 'status', '--json']));
    return (conditions as Condition[]).find(({ code }) => code === 'service.proxy');
  }

  it('leave port 80 free on a new host, and setup names their units', async () => {
    await offerPackages(host, [...servers, 'memcached']);
    await host.ok(['sh', '-ec', offerServer, 'sh', 'early', 'nginx']);
    await host.ok(['sh', '-ec', offerServer, 'sh', 'late', 'apache2']);
    const text = await withPackages(['early', 'memcached'], 'setup', 'root@host1');
    expect.soft(text).toContain('host1: the new packages start memcached.service, now and at every boot');
    expect.soft(text).toContain('host1: disabled nginx.service and early.service,');
    await withPackages(['early', 'memcached'], 'deploy');
    await untilServed();
  });

  it('stay off beside a running proxy, also after their upgrade and a reboot', async () => {
    const text = await withPackages(['late', 'caddy', 'lighttpd'], 'setup');
    expect.soft(text).toContain('disabled apache2.service, caddy.service, lighttpd.service and late.service,');
    expect.soft(await host.ok(['journalctl', ...servers.flatMap((name) => ['-u', name])])).not.toContain('Starting');
    await host.ok(['apt-get', 'install', '-y', '--reinstall', 'nginx-common', ...servers]);
    await host.reboot();
    await untilServed();
    const { stdout } = await host.run(['systemctl', 'is-enabled', ...servers, 'early', 'late', 'memcached']);
    expect(stdout).toBe(`${'disabled\n'.repeat(6)}enabled\n`);
  });

  it('raise a condition if an operator enables one, and its advice brings the site back', async () => {
    await host.ok(['systemctl', 'enable', 'nginx']);
    // nginx usually wins the race for the port. This makes it certain.
    const order = `mkdir -p $0; printf '[Unit]\\nBefore=claudecluster-proxy-setup.service\\n' > $0/first.conf`;
    await host.ok(['sh', '-ec', order, '/etc/systemd/system/nginx.service.d']);
    await host.reboot();
    expect(await waitFor('the condition', findCondition, slowly)).toMatchObject({
      detail: 'nginx (nginx.service) listens on port 80',
      next: expect.stringMatching(/`systemctl disable --now nginx.service`.*restart claudecluster$/),
    });
    await host.ok(['systemctl', 'disable', '--now', 'nginx.service']);
    await untilServed();
    await waitFor('the condition to end', async () => (await findCondition()) === undefined, slowly);
  });
});
