/** Adopted units on one host. Each test has its own unit, and the last one purges the host. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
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
import { property, useHosts } from './support/cluster.ts';
import {
  change,
  expectCommitted,
  recoverAfterFailures,
  setSecret,
  waitForResult,
  waitForState,
} from './support/services.ts';

const { hosts, at } = useHosts(1);
recoverAfterFailures(hosts);

const unitOf = (name: string, port: number): Unit => ({ name, port, code: `/srv/${name}`, kind: 'simple' });
const get = ({ port }: Unit, path: string): Promise<string> =>
  at(0).ok(['curl', '-sS', `http://127.0.0.1:${port}${path}`]);
const confirmed = (...words: string[]): Promise<string> => at(0).ok(['claudecluster', 'services', ...words, '--yes']);

async function adopted(unit: Unit): Promise<Unit> {
  await installUnit(at(0), unit);
  await confirmed('adopt', unit.name);
  await waitForState(at(0), unit.name, 'healthy');
  return unit;
}

it('an adopted unit is deployed, rolls back after a crash, and returns to the host with its data', async () => {
  const [host, unit] = [at(0), unitOf('shop', 3000)];
  await installUnit(host, unit);
  const [before, first] = [await snapshot(host), await invocationOf(host, unit)];
  expect(await confirmed('adopt', 'shop.service')).toMatch(/port +3000.*\.env.*log\/.*uploads\/.*var\//s);
  await waitForState(host, 'shop', 'healthy');
  expect(await invocationOf(host, unit)).toBe(first);

  expectCommitted(await deployVersion(host, unit, 'v1'));
  expect(await get(unit, '/upload/second')).toBe('v1');
  const crash = await deployVersion(host, unit, 'crash');
  expect(crash, crash.text).toMatchObject({
    blocked: true,
    text: expect.stringContaining('started 3 times, exit code 1'),
  });
  expect(crash.failure?.evidence).toContain('starting crash');

  const last = await invocationOf(host, unit);
  await confirmed('release-to-host', 'shop');
  expect([await invocationOf(host, unit), await versionOf(host, unit)]).toEqual([last, 'v1']);
  await host.ok(['systemctl', 'restart', 'shop']);
  await waitForVersion(host, unit, 'v1');
  expect(await changedSince(host, before)).toEqual([...deployedPaths(unit), '/srv/shop/uploads/second']);
});

it("an adopted unit gets variables and secrets, and its migration runs with the unit's user and files", async () => {
  const [host, unit] = [at(0), await adopted({ ...unitOf('books', 3001), code: '/home/team/books' })];
  const fields = {
    env: { COLOUR: 'blue', SIZE: 'large', WHERE: { expand: '$CLAUDECLUSTER_NODE:$PORT $COLOUR $TOKEN' } },
    requires: ['PORT', 'TOKEN'],
    data: ['uploads'],
    releaseCommand: ['sh', '-c', 'echo `id -un` `cat VERSION` `printenv COLOUR SIZE TOKEN` | tee uploads/migrated'],
  };
  expect(await deployVersion(host, unit, 'v1', fields)).toMatchObject({
    code: 3,
    text: expect.stringMatching(/TOKEN.*books\/\.env/),
  });
  const secret = 'it\'s "$secret"';
  expectCommitted(await setSecret(host, 'books', 'TOKEN', secret));
  const result = await deployVersion(host, unit, 'v1', fields);
  expectCommitted(result);
  expect(result.jobs?.releaseCommand?.lines).toEqual([expect.stringMatching(/^www-data v1 red large (?!it)/)]);
  expect(readFileSync(join(host.root, unit.code, 'uploads/migrated'), 'utf8')).toBe(
    `www-data v1 red large ${secret}\n`,
  );
  expect(await Promise.all(['COLOUR', 'SIZE', 'TOKEN'].map((name) => get(unit, `/env/${name}`)))).toEqual([
    'red',
    'large',
    secret,
  ]);
  expect([await get(unit, '/env/WHERE'), await get(unit, '/env/CLAUDECLUSTER_SERVICE')]).toEqual([
    `host1:3001 red ${secret}`,
    'books',
  ]);
  expect(await host.ok(['claudecluster', 'logs', 'books'])).toMatch(/v1 +\| starting v1/);
  expect(await deployVersion(host, unit, 'v2', { data: ['images'] })).toMatchObject({
    blocked: false,
    text: expect.stringContaining('--keep images'),
  });
  expect(await confirmed('release-to-host', 'books')).toContain('claudecluster sets SIZE, WHERE, TOKEN');
});

it('an adopted unit rolls back without the daemon and the monitor if its release never gets ready', async () => {
  const [host, unit] = [at(0), await adopted(unitOf('alone', 3002))];
  const deploying = deployVersion(host, unit, 'v1', { port: 3999, ready: '20s' });
  await waitForVersion(host, unit, 'v1');
  await host.ok(['systemctl', 'stop', 'claudecluster', 'claudecluster-adopted.socket']);
  await waitForVersion(host, unit, 'host');
  await host.ok(['systemctl', 'start', 'claudecluster']);
  await deploying;
  expect(await waitForResult(host, 'alone')).toMatchObject({ code: 4 });
  await confirmed('release-to-host', 'alone');
});

it('another program of the same user cannot answer the health check of an adopted unit', async () => {
  const [host, unit] = [at(0), await adopted(unitOf('quiet', 3003))];
  await installUnit(host, unitOf('other', 3004));
  expect((await deployVersion(host, unit, 'v1', { port: 3004, ready: '10s' })).text).toContain(
    'another process listens on port 3004',
  );
  await waitForVersion(host, unit, 'host');
  await confirmed('release-to-host', 'quiet');
});

it('`stop` also closes the socket of an adopted unit, and `start` opens it', async () => {
  const [host, unit] = [at(0), await adopted({ ...unitOf('held', 3005), kind: 'socket' })];
  expectCommitted(await change(host, 'stop', 'held'));
  await host.ok(['systemctl', 'start', 'held']);
  await waitFor(
    'the socket to close',
    async () => (await property(host, 'held.socket', 'ActiveState')) === 'inactive',
    { timeoutMs: 30_000 },
  );
  expect(await property(host, 'held', 'ActiveState')).toBe('inactive');
  expectCommitted(await change(host, 'start', 'held'));
  expect(await versionOf(host, unit)).toBe('host');
  await host.ok(['systemctl', 'stop', 'held.socket', 'held']);
  await waitForState(host, 'held', 'stopped');
  await confirmed('release-to-host', 'held');
});

it('an edit that bypasses the release, a lost drop-in and a failed guard are reported', async () => {
  const [host, unit] = [at(0), await adopted(unitOf('edited', 3006))];
  expectCommitted(await deployVersion(host, unit, 'v1'));
  const edit = async (name: string, lines: string): Promise<void> => {
    writeFiles(host, '/root', {
      editor: `#!/bin/sh\nfor file; do :; done\nprintf '[Service]\\n${lines}\\n' > "$file"\n`,
    });
    // `systemctl edit` wants a terminal.
    await host.ok(['script', '-qec', `SYSTEMD_EDITOR=/root/editor systemctl edit ${name}`, '/dev/null']);
  };
  await edit('edited', 'ExecStart=\\nExecStart=/usr/bin/sleep 1000');
  await waitForWarnings(host, { edited: /now starts \/usr\/bin\/sleep/ });
  await edit('edited', 'User=root');
  expect(await deployVersion(host, unit, 'v2')).toMatchObject({
    blocked: false,
    text: expect.stringContaining("root's rights"),
  });
  expect(await versionOf(host, unit)).toBe('v1');

  await host.ok(['sh', '-c', 'systemctl revert edited && systemctl restart edited']);
  await waitForWarnings(host, { edited: /lost its drop-in.*services adopt/ });
  await confirmed('adopt', 'edited');
  await edit('claudecluster-adopted-start@edited', 'ExecStartPre=/usr/bin/false');
  await host.ok(['sh', '-c', 'rm /run/claudecluster-services/edited/view && systemctl restart edited']);
  await waitForVersion(host, unit, 'v1');
  await waitForWarnings(host, { edited: /started without the guard/ });
  await host.ok(['systemctl', 'revert', 'claudecluster-adopted-start@edited']);
  expectCommitted(await change(host, 'restart', 'edited'));
  await waitForWarnings(host, { edited: /^$/ });
  await confirmed('release-to-host', 'edited');
});

it('`leave`, `services remove` and `apt purge` name release-to-host, and the unit outlives the purge', async () => {
  const [host, unit] = [at(0), await adopted(unitOf('last', 3007))];
  expectCommitted(await deployVersion(host, unit, 'v1'));
  const hint = expect.stringContaining('services release-to-host last');
  const purge = ['apt-get', 'purge', '-y', 'claudecluster'];
  expect(await services(host, 'remove', 'last', '--yes')).toEqual({ code: 3, text: hint });
  expect(await host.run(['claudecluster', 'leave', '--yes'])).toMatchObject({ code: 3, stderr: hint });
  const refused = await host.run(purge);
  expect([refused.code, refused.stdout + refused.stderr]).toEqual([100, hint]);
  await confirmed('release-to-host', 'last');
  await host.ok(purge);
  expect(await versionOf(host, unit)).toBe('v1');
  await host.ok(['systemctl', 'restart', 'last']);
  await waitForVersion(host, unit, 'v1');
});
