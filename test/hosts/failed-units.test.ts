/** Monitoring alerts on failed units, so only a service that is down may leave one. */
import { expect, it } from 'vitest';
import { waitFor } from '../support/wait.ts';
import { useHosts } from './support/cluster.ts';
import { behindProxy, proxyPackages } from './support/domains.ts';
import { change, deploy, deployGood, expectCommitted, unitOf, writeApp } from './support/services.ts';

const { at } = useHosts(1, { also: proxyPackages });

const failedUnits = (): Promise<string> => at(0).ok(['systemctl', '--failed', '--plain', '--no-legend']);
const onSigterm = (code: string): string => `process.removeAllListeners('SIGTERM').on('SIGTERM', () => { ${code} });`;

it('no unit fails even for a moment, however the application ends at a stop', async () => {
  const host = at(0);
  const processes = { worker: { run: ['sh', '-c', 'trap "exit 1" TERM; while :; do sleep 0.2; done'] } };
  const manifest = { stop: '3s', processes, health: { exec: ['true'] } };
  await deployGood(host, behindProxy('shop.test', { manifest, last: onSigterm('process.exit(143)') }));
  await deployGood(host, behindProxy('shop.test', { manifest, last: onSigterm('') }));
  for (const verb of ['rollback', 'restart', 'stop', 'start']) expectCommitted(await change(host, verb, 'shop'));
  expectCommitted(await change(host, 'services', 'remove', 'shop'));
  const log = await host.ok(['journalctl', '--merge', '--output=cat', '_PID=1']);
  expect.soft(log).toContain('status=143');
  expect(log.match(/^claudecluster.*Failed with result.*/gm), log).toBeNull();
});

it('a bad release, job or build leaves no failed unit, and a service that systemd gives up does', async () => {
  const host = at(0);
  await deployGood(host, { last: onSigterm('process.exit(1)') });
  for (const manifest of [{ run: ['false'] }, { releaseCommand: ['false'] }, { build: 'exit 1' }]) {
    const { code, text } = await deploy(host, writeApp(host, { manifest }));
    expect.soft([0, 2], text).not.toContain(code);
    expect.soft(await failedUnits(), text).toBe('');
  }
  const dropIns = `/run/systemd/system/${unitOf('shop')}.d`;
  await host.ok(['sh', '-c', `mkdir -p ${dropIns} && printf '[Service]\\nRestart=no\\n' > ${dropIns}/once.conf`]);
  await host.ok(['systemctl', 'daemon-reload']);
  await host.run(['systemctl', 'kill', '--signal=KILL', unitOf('shop')]);
  await waitFor('the unit to fail', async () => (await failedUnits()).includes(unitOf('shop')), { timeoutMs: 30_000 });
  expectCommitted(await change(host, 'services', 'remove', 'shop'));
  expect(await failedUnits()).toBe('');
});
