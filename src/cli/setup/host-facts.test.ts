import { expect, it } from 'vitest';
import { fakeClock } from '../testing/fakes.ts';
import { hostNotes } from './host-checks.ts';
import { readHostFacts } from './host-facts.ts';
import type { Member } from './roles.ts';

function factsOf(sections: Record<string, string>) {
  const stdout = Object.entries(sections).map(([name, text]) => `\n@@${name}\n${text}`);
  const shell = async () => ({ code: 0, stdout: stdout.join(''), stderr: '' });
  return readHostFacts('root@server', { shell, addresses: [] }, fakeClock());
}

it('the survey reads lasting addresses, provided packages, free space, ports and the clock', async () => {
  const facts = await factsOf({
    system: 'PRETTY_NAME="Ubuntu 24.04.1 LTS"\nVERSION_ID="24.04"\nID=ubuntu\nID_LIKE=debian',
    disk: 'Filesystem 1024-blocks Used Available Capacity Mounted on\n/dev/sda1 900 400 500 45% /\n/dev/sdb 900 100 800 12% /usr',
    ports: '0100007F:1CFC\n00000000000000000000000000000000:0016',
    interfaces: [
      '2: eth0    inet 203.0.113.7/32 metric 100 scope global dynamic eth0\\       valid_lft 5sec preferred_lft 5sec',
      '2: eth0    inet6 2001:db8::99/64 scope global temporary dynamic \\       valid_lft 5sec preferred_lft 5sec',
      '5: tun0    inet 10.8.0.6 peer 10.8.0.5/32 scope global tun0\\       valid_lft forever preferred_lft forever',
    ].join('\n'),
    packages: 'installed libvips42t64, libvips42 (= 8.16), other\nconfig-files ffmpeg, \ninstalled g++, ',
    clock: String(Date.parse(fakeClock().wallIso()) / 1_000 - 90),
  });
  expect(facts).toMatchObject({
    system: { id: 'ubuntu', version: '24.04', name: 'Ubuntu 24.04.1 LTS' },
    freeBytes: 500 * 1024,
    portsInUse: [7420, 22],
    interfaces: [{ address: '203.0.113.7' }, { name: 'tun0', address: '10.8.0.6' }],
    debianPackages: ['libvips42t64', 'libvips42', 'other', 'g++'],
    clockAheadMs: -90_000,
    node: null,
  });
});

it('the survey takes a killed init for no node, and refuses a damaged node instead of replacing it', async () => {
  expect(await factsOf({ founding: '', config: 'nodeId: a' })).toMatchObject({ node: null, hasInterruptedInit: true });
  await expect(factsOf({ config: 'nodeId: [' })).rejects.toThrow('cannot read the node on root@server');
});

it.each([
  [{}, undefined],
  [{ upgrades: '' }, 'is off'],
  [{ upgrades: "enable='0'\nevery='1'" }, 'is off'],
  [{ upgradeTimer: 'masked' }, 'is off'],
  [{ upgrades: "every='always'\nreboot='true'" }, 'reboots'],
])('with %j, setup says about unattended-upgrades: %s', async (change, note) => {
  const host = await factsOf({
    upgrader: '',
    upgradeTimer: 'enabled',
    upgrades: "every='1'\nreboot='false'",
    ...change,
  });
  const notes = hostNotes([{ nodeId: 'host1', host } as Member]).join();
  expect(/unattended-upgrades (is off|reboots)/.exec(notes)?.[1]).toBe(note);
});
