/** Reboots of a single server, which finishes the record itself. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, expect, it } from 'vitest';
import { patience } from '../support/patience.ts';
import { waitFor } from '../support/wait.ts';
import { useHosts, waitUntilHealthy } from './support/cluster.ts';
import { behindProxy, proxyPackages } from './support/domains.ts';
import { bootingAgain, replaceLibrary } from './support/reboots.ts';
import { change, deployGood } from './support/services.ts';

const { hosts, at } = useHosts(1, { also: proxyPackages });
const sh = (script: string): Promise<string> => at(0).ok(['sh', '-ec', script]);
const eventually = (script: string) => expect.poll(() => sh(script), { timeout: 120_000 * patience, interval: 2_000 });
const reboot = (...words: string[]) => change(at(0), 'nodes', 'reboot', ...words);
const slowly = { timeoutMs: 180_000, everyMs: 2_000 };

async function expectOneReboot(start: () => Promise<unknown>): Promise<void> {
  const order = await bootingAgain(hosts, async (down) => {
    await start();
    await waitFor('the shutdown', () => down[0], slowly);
    await eventually('claudecluster status --json').toMatch(/"update": ?null/);
  });
  expect(order).toEqual(['host1']);
  expect(await sh('claudecluster updates list --json')).not.toMatch(/"outcome": ?(null|"failed")/);
  expect(await reboot('--if-needed')).toMatchObject({ unchanged: true, code: 0 });
  await sh('claudecluster status --check');
}

beforeAll(async () => {
  await deployGood(at(0), behindProxy('shop.test'));
});

it('a reboot is refused without --accept-downtime, and with `reboot: false`', async () => {
  expect(await reboot()).toMatchObject({ code: 3, text: expect.stringContaining('--accept-downtime') });
  await sh("echo 'reboot: false' >> /etc/claudecluster/config.yaml");
  expect(await reboot('--accept-downtime')).toMatchObject({ code: 3, text: expect.stringContaining('forbids') });
  await sh("sed -i '/^reboot:/d' /etc/claudecluster/config.yaml");
});

it('a replaced library is a condition, and its reboot waits for a one-off command and for dpkg', async () => {
  await sh(replaceLibrary);
  await eventually('claudecluster status').toMatch(/host1 needs a reboot.*libm/);
  await sh('systemctl restart claudecluster');
  await waitUntilHealthy(at(0), 1);
  expect(await sh('claudecluster status')).toContain('host1 needs a reboot');
  await expectOneReboot(async () => {
    await sh(`claudecluster run shop --detach -- sleep 600
      systemd-run --unit=upgrade apt-get install -y --reinstall -o 'DPkg::Pre-Invoke::=sleep 600' /packages/this.deb
      claudecluster nodes reboot --if-needed --accept-downtime --yes --detach`);
    await eventually('claudecluster status').toContain('one-off command of shop');
    await sh("systemctl stop 'claudecluster-run-*@shop.service'");
    await eventually('claudecluster status').toContain('dpkg');
    await sh('systemctl stop upgrade');
  });
  expect(await sh('claudecluster audit tail')).toContain('reboot this host');
});

it('a schedule reboots once for a kernel that never boots, and probation counts no failed start', async () => {
  await sh('claudecluster update /packages/good-1.tar.gz --accept-downtime --yes');
  writeFileSync(join(at(0).root, 'boot/vmlinuz-99.0.0'), '');
  await expectOneReboot(() => sh('claudecluster nodes reboot --if-needed --at "* * * * *" --accept-downtime --yes'));
  expect(JSON.parse(await sh('cat /var/lib/claudecluster/probation.progress.json'))).toMatchObject({
    starts: 0,
    runs: 0,
  });
});
