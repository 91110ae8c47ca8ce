/** Debian's packaged servers and handwritten units, adopted on one host. The tests are phases, and run in order. */
import { appendFileSync, readFileSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { waitFor } from '../support/wait.ts';
import {
  changedSince,
  deployedPaths,
  deployVersion,
  installUnit,
  invocationOf,
  services,
  snapshot,
  type Unit,
  versionOf,
  waitForVersion,
  waitForWarnings,
  writeFiles,
} from './support/adopted.ts';
import { property, useHosts, waitUntilHealthy } from './support/cluster.ts';
import type { Host } from './support/host.ts';

import { change, expectCommitted, listServices, recoverAfterFailures } from './support/services.ts';

const packaged: Unit[] = [
  { name: 'nginx', port: 80, code: '/usr/sbin/nginx', asRoot: true },
  { name: 'caddy', port: 2000, code: '/usr/bin/caddy' },
  { name: 'redis-server', port: 6379, code: '/usr/bin/redis-server' },
  { name: 'haproxy', port: 2001, code: '/usr/sbin/haproxy', asRoot: true },
  { name: 'nats-server', port: 4222, code: '/usr/sbin/nats-server' },
];
const handwritten: Unit[] = [
  // It also has a drop-in.
  { name: 'plain', port: 3001, code: '/srv/plain', kind: 'simple', settings: ['Restart=no'] },
  {
    name: 'prepared',
    port: 3002,
    code: '/home/team/releases/1',
    kind: 'simple',
    settings: ['WorkingDirectory=/home/team/current', 'ExecStartPre=/usr/bin/grep -qv crash VERSION', 'Restart=always'],
  },
  {
    name: 'forking',
    port: 3003,
    code: '/srv/forking',
    kind: 'forking',
    settings: ['Type=forking', 'PIDFile=/srv/forking/var/server.pid'],
  },
  {
    name: 'notify',
    port: 3004,
    code: '/srv/notify',
    kind: 'notify',
    settings: ['Type=notify', 'Restart=on-failure', 'ProtectSystem=strict', 'ReadWritePaths=/srv/notify'],
  },
  { name: 'socket', port: 3005, code: '/srv/socket', kind: 'socket' },
  {
    name: 'jailed',
    port: 3006,
    code: '/srv/jail/app',
    kind: 'simple',
    settings: ['RootDirectory=/srv/jail', 'WorkingDirectory=/app', 'BindReadOnlyPaths=/usr /lib -/lib64'],
  },
];
const units = [...handwritten, ...packaged];
const names = units.map(({ name }) => name);

describe('adopted units', () => {
  const { hosts, at } = useHosts(1, { also: [...packaged.map(({ name }) => name), 'needrestart'] });
  recoverAfterFailures(hosts);
  let host: Host;
  let before: Set<string>;
  const invocations = (): Promise<string[]> => Promise.all(units.map((unit) => invocationOf(host, unit)));
  const realCode = ({ code }: Pick<Unit, 'code'>): string =>
    realpathSync(join(host.root, code)).slice(host.root.length);
  const allWith = (pattern: RegExp) => Object.fromEntries(names.map((name) => [name, pattern]));
  const expectAllToRun = async (version: string): Promise<void> => {
    await waitForWarnings(host, allWith(/^$/));
    for (const unit of units) await waitForVersion(host, unit, version);
  };

  beforeAll(async () => {
    host = at(0);
    writeFiles(host, '/etc', {
      'caddy/Caddyfile': '{\n\tadmin 127.0.0.1:2019\n}\n:2000 {\n\trespond ok\n}\n',
      'systemd/system/plain.service.d/override.conf': '[Service]\nEnvironment=SIZE=small\nTimeoutStopSec=7\n',
    });
    appendFileSync(join(host.root, 'etc/haproxy/haproxy.cfg'), '\nfrontend web\n\tbind 127.0.0.1:2001\n');
    await host.ok(['sh', '-c', 'mkdir /home/team && ln -s releases/1 /home/team/current']);
    for (const name of ['caddy', 'nginx', 'haproxy'])
      await host.ok(['sh', '-c', 'systemctl restart $0 || ! journalctl -n 15 -o cat -u $0', name]);
    for (const unit of handwritten) await installUnit(host, unit);
    // This one reaches its data through links, as with Capistrano.
    await host.ok([
      'sh',
      '-ec',
      'cd /srv/jail/app; for name in .env log uploads var; do mv $name ..; ln -s ../$name; done',
    ]);
    await host.ok([
      'claudecluster',
      'notify',
      'add',
      'caddy',
      'http://127.0.0.1:2000/',
      '--only',
      'service.guard-bypassed',
    ]);
    before = await snapshot(host);
  });

  it('are unchanged by a dry run and by a refusal', async () => {
    expect(await services(host, 'adopt', 'plain', '--dry-run')).toEqual({
      code: 0,
      text: expect.stringMatching(/stop +7\.0s.*BindPaths=-\/srv\/plain\/uploads/s),
    });
    expect(await services(host, 'adopt', 'plain')).toEqual({ code: 2, text: expect.stringContaining('--yes') });
    for (const name of ['nginx', 'haproxy'])
      expect(await services(host, 'adopt', name, '--yes')).toEqual({
        code: 3,
        text: expect.stringContaining('--as-root'),
      });
    expect(await changedSince(host, before)).toEqual([]);
  });

  it('keep running through the adoption', async () => {
    const running = await invocations();
    for (const unit of units) {
      const output = await host.ok([
        'claudecluster',
        'services',
        'adopt',
        unit.name,
        '--yes',
        '--json',
        ...(unit.asRoot ? ['--as-root'] : []),
      ]);
      const kept = (unit.kind ? ['.env', 'log', 'uploads', 'var'] : []).map((path) => ({ path }));
      expect(JSON.parse(output)).toMatchObject({ code: realCode(unit), port: unit.port, kept });
    }
    await expectAllToRun('host');
    expect(await invocations()).toEqual(running);
    expect((await services(host, 'show', 'nginx')).text).toContain('only operators');
  });

  it.each(units)(
    '$name takes a good version, survives a crashing one, and rolls back to the adopted code',
    async (unit) => {
      expectCommitted(await deployVersion(host, unit, 'v1'));
      expect(await versionOf(host, unit)).toBe('v1');
      const crash = await deployVersion(host, unit, 'crash');
      expect(crash, crash.text).toMatchObject({
        blocked: true,
        text: expect.stringContaining('started 3 times, exit code 1'),
      });
      expect(await versionOf(host, unit)).toBe('v1');
      expectCommitted(await change(host, 'rollback', unit.name));
      expect(await versionOf(host, unit)).toBe('host');
    },
  );

  it.each(units)('$name takes another version before the reboot', async (unit) => {
    expectCommitted(await deployVersion(host, unit, 'v2'));
  });

  it('run their releases after a reboot', async () => {
    await host.reboot();
    await waitUntilHealthy(host, 1);
    await expectAllToRun('v2');
    expect(await host.ok(['curl', '-sS', 'http://127.0.0.1:3001/env/SIZE'])).toBe('small');
    for (const { port } of handwritten) await host.ok(['curl', '-sS', `http://127.0.0.1:${port}/upload/second`]);
  });

  it.each([
    [
      'by hand',
      `systemctl daemon-reload && systemctl restart ${names.join(' ')} && systemctl reload nginx caddy haproxy`,
    ],
    [
      'by needrestart',
      'for file in /usr/lib/*/libc.so.6; do cp -p $file $file.new && mv $file.new $file; done; needrestart -l -r a',
    ],
  ])('pass the guard when they are restarted %s', async (_, script) => {
    const running = await invocations();
    await host.ok(['sh', '-c', script]);
    await expectAllToRun('v2');
    const restarted = await invocations();
    expect(names.filter((_name, index) => running[index] === restarted[index])).toEqual([]);
    for (const [index, name] of names.entries()) {
      // A start without the guard has no incarnation of its own.
      const guarded = new RegExp(`^(${restarted[index]}) (?!\\1)`);
      await waitFor(
        `the start of ${name}`,
        async () => guarded.test(await host.ok(['cat', `/run/claudecluster-services/${name}/started`])),
        { timeoutMs: 30_000 },
      );
    }
    expect(await host.ok(['claudecluster', 'notify', 'history', '--json'])).not.toMatch(/bypassed|outside/);
  });

  it('are reported when a package upgrade replaces their code', async () => {
    const input = readFileSync(new URL('support/upgrade-package.sh', import.meta.url), 'utf8');
    writeFiles(host, '/root', { 'upgrade-package': input });
    await host.ok(['/root/upgrade-package', ...packaged.map(({ code }) => code), '/usr/bin/redis-check-rdb'], {
      timeoutMs: 300_000,
    });
    writeFiles(host, '/root/apps', {
      'DEBIAN/control': 'Package: apps\nVersion: 2\nArchitecture: all\nMaintainer: team\nDescription: applications\n',
      'DEBIAN/postinst': `#!/bin/sh\nsystemctl try-restart ${handwritten.map(({ name }) => name).join(' ')}\n`,
      ...Object.fromEntries(handwritten.map(({ code }) => [`${code}/VERSION`, 'upgraded'])),
    });
    await host.ok(['sh', '-c', 'dpkg-deb --build /root/apps && dpkg -i /root/apps.deb /packages/this.deb']);

    // Two packages start their new program inside the running unit. The others restart, and so pass the guard.
    const replaced = { nginx: /uses the host's copy/, haproxy: /uses the host's copy/ };
    await waitForWarnings(host, {
      ...allWith(/package upgrade.*starts from its release/),
      ...replaced,
    });
    for (const unit of units) await waitForVersion(host, unit, unit.name in replaced ? 'upgraded' : 'v2');
    expect((await services(host, 'show', 'nginx')).text).toContain('replaced /usr/sbin/nginx');
    const notified = async (): Promise<boolean> => {
      const history = await host.ok(['claudecluster', 'notify', 'history', '--limit', '100', '--json']);
      return names.every((name) => history.includes(`${name}.service`));
    };
    await waitFor('a notification for each unit', notified, { timeoutMs: 90_000, everyMs: 3_000 });
    for (const name of Object.keys(replaced)) expectCommitted(await change(host, 'restart', name));
  });

  it('return to the host without a restart, and only their code has changed', async () => {
    const running = await invocations();
    for (const unit of units) {
      await host.ok(['claudecluster', 'services', 'release-to-host', unit.name, '--yes']);
      expect(await versionOf(host, unit), unit.name).toBe('v2');
    }
    await waitFor(
      'the cluster to forget the units',
      async () => (await listServices(host)).every(({ nodes }) => nodes.length === 0),
      { timeoutMs: 60_000, everyMs: 2_000 },
    );
    expect(await invocations()).toEqual(running);
    await host.ok(['systemctl', 'restart', ...names]);
    for (const unit of units) await waitForVersion(host, unit, 'v2');
    const changed = [
      ...packaged.map(realCode),
      ...handwritten.flatMap((unit) => [...deployedPaths(unit), realCode({ code: `${unit.code}/uploads/second` })]),
    ];
    expect(await changedSince(host, before)).toEqual(changed.sort());
    expect(await property(host, 'claudecluster-adopted', 'ActiveState')).toBe('inactive');
  });
});
