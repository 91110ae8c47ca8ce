import { isIPv6 } from 'node:net';
import { expect, it } from 'vitest';
import { moveOffLoopback } from './hosts-file.ts';
import { loopbackResolvers } from './passages.ts';
import { pastaArguments } from './pasta.ts';
import { findUplink } from './uplink.ts';

const hostWith = (interfaces: Record<string, string[]>) =>
  Object.fromEntries(
    Object.entries({ lo: ['127.0.0.1', '::1'], ...interfaces }).map(([name, addresses]) => [
      name,
      addresses.map((address) => ({ address, family: isIPv6(address) ? 'IPv6' : 'IPv4', internal: name === 'lo' })),
    ]),
  ) as Parameters<typeof findUplink>[0];

it.each([
  [{ eth0: ['203.0.113.7', 'fe80::1'] }, 'eth0', ['--ipv4-only']],
  [{ eth0: ['169.254.1.1', '2001:db8::7'] }, 'eth0', ['--ipv6-only']],
  [{ 'eth0:1': ['203.0.113.7'], wg0: ['2001:db8::7'] }, 'wg0', []],
  [{ 'eth0:1': ['203.0.113.7'] }, 'eth0', ['--ipv4-only']],
])('pasta gets only the protocols of a host with %j', (interfaces, name, flags) => {
  const uplink = findUplink(hostWith(interfaces));
  const args = uplink === null ? [] : pastaArguments({ pid: 7, uplink, tcp: [] });
  expect([uplink?.interface, args.filter((one) => one.endsWith('-only'))]).toEqual([name, flags]);
});

it('a host with only link-local addresses has no uplink', () => {
  expect(findUplink(hostWith({ eth0: ['fe80::1'] }))).toBeNull();
});

it('only the name servers on loopback need a passage', () => {
  const lines = ['# nameserver 127.0.0.9', 'nameserver 127.0.0.53\r', 'nameserver\t::1 # own', 'nameserver 192.0.2.1'];
  expect(loopbackResolvers([...lines, 'nameserver 127.0.0.53', 'nameserver 127.0.'].join('\n'))).toEqual([
    '127.0.0.53',
    '::1',
  ]);
});

it.each([
  [
    '127.0.0.1 localhost\n127.0.1.1\tBlog.test blog # own\n',
    '203.0.113.7 Blog.test\n127.0.0.1 localhost\n127.0.1.1 blog\n',
  ],
  ['::1 blog.test\n', '203.0.113.7 blog.test\n\n'],
  ['192.0.2.1 blog.test\n# 127.0.0.1 blog.test\n127.0.0.1 www.blog.test\n', null],
])("the service's domain in %j leads to the host", (hosts, expected) => {
  expect(moveOffLoopback(hosts, ['blog.test'], '203.0.113.7')).toBe(expected);
});
