/** An image's own network under Debian 12's kernel, with its old pasta and the AppArmor profile for that. */
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { shell } from '../hosts/support/network-images.ts';
import { busyboxImage, writeImage } from '../support/images.ts';
import { useGuest } from './support/user.ts';

const { guest, project, type, deploy, get } = useGuest('amd64', undefined, { debian: '12', also: ['apparmor'] });
const sh = (script: string): Promise<string> => guest().sh(script);

const fields = {
  image: { archive: 'image.tar', port: 80 },
  run: shell('nc -ll -p 22 -e echo greeting & exec httpd -f -p 80'),
  publicPorts: ['2222:22'],
  soak: '1s',
};

/** On port 7000, it answers over TCP after the end of the request, and over UDP as a name server that knows no name. */
const server = String.raw`use IO::Socket::INET;
  $socket = IO::Socket::INET->new(LocalPort => 7000, fork ? (Listen => 9) : (Proto => "udp"));
  while ($client = $socket->accept) { () = <$client>; print $client map { "$_\n" } 1 .. 200000; close $client }
  while ($socket->recv($question, 512)) { substr($question, 2, 2, "\x81\x83"); $socket->send($question) }`;

it('an image serves its domain and a further port beside a confined pasta', async () => {
  writeImage(join(project, 'image.tar'), busyboxImage({ 'app/index.html': 'shop' }));
  expect(await type(['setup', 'root@server', '--yes'])).toContain('(bookworm)');
  expect(await deploy('1.0.0', fields)).not.toContain('pasta');
  expect(await get('/')).toBe('shop');
  expect(await sh("ps -o label= -o args= -e | grep '[/]usr/bin/pasta --'")).toMatch(/^passt \(enforce\) /);
  expect(await sh('cat < /dev/tcp/10.0.2.15/2222')).toBe('greeting');
});

it('it gets an intact answer after closing its sending side, and pasta carries UDP', async () => {
  await sh(`cat > /root/server.pl <<'END'\n${server}\nEND\nsystemd-run perl /root/server.pl`);
  const script = `seq 200000 > /tmp/sent; echo | nc 10.0.2.15 7000 | cmp - /tmp/sent && echo intact
    nslookup -type=a far.test 10.0.2.15:7000 || true`;
  expect(await type(['run', 'shop', '--', ...shell(script)])).toMatch(/intact\n.*NXDOMAIN/s);
});

it("the port of the host's sshd is refused", async () => {
  expect(await deploy('2.0.0', { ...fields, publicPorts: [22] }, 3)).toContain('another program listens on port 22');
});

it('a stop ends the network without a timeout, and AppArmor has denied pasta nothing', async () => {
  await type(['stop', 'shop', '--yes']);
  await expect.poll(() => sh('pgrep -u ccs-shop || true'), { timeout: 120_000 }).toBe('');
  const faults = `journalctl -o cat | grep -E 'apparmor="DENIED"|timed out. Killing'`;
  // The units ask for our optional profile, which this host does not load.
  expect(await sh(`${faults} | grep -v 'label not found.*claudecluster-image' || true`)).toBe('');
});
