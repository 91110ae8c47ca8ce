import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { tempDir } from '../../../test/support/temp.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { addressesOf, checkEtcd, checkHost, joinAddress, nodeIdOf } from './host-check.ts';

it('hostnames with the same first label give different node names', () => {
  expect(['db.east', 'db.west', 'Web1'].map(nodeIdOf)).toEqual(['db-east', 'db-west', 'web1']);
});

describe('the addresses of a node', () => {
  it.each([
    ['10.0.0.1', '10.0.0.1:7420', '10.0.0.1:2380'],
    ['fd00::1', '[fd00::1]:7420', '[fd00::1]:2380'],
    ['[fd00::1]', '[fd00::1]:7420', '[fd00::1]:2380'],
    ['n1.example.org', 'n1.example.org:7420', 'n1.example.org:2380'],
  ])('%s', (advertise, node, etcdPeer) => {
    expect(addressesOf({ advertise, node: 'n1' })).toMatchObject({ nodeId: 'n1', node, etcdPeer });
  });

  it.each(['10.0.0.1; rm', 'a b', ''])('%j is not a valid address', (advertise) => {
    expect(() => addressesOf({ advertise, node: 'n1' })).toThrow('is not a valid IP address or hostname');
  });

  it('an invalid node name is refused', () => {
    expect(() => addressesOf({ advertise: 'a', node: 'N 1' })).toThrow('is not a valid node name');
  });

  it.each([
    ['10.0.0.1', '10.0.0.1:7421'],
    ['10.0.0.1:99', '10.0.0.1:99'],
    ['fd00::1', '[fd00::1]:7421'],
    ['[fd00::1]:99', '[fd00::1]:99'],
    ['n1', 'n1:7421'],
  ])('joining %s connects to %s', (given, at) => {
    expect(joinAddress(given)).toBe(at);
  });
});

it('the host check reports a missing package', { tags: 'root' }, async () => {
  const checked = checkHost(hostPaths('/nowhere'), async () => 'ActiveState=inactive\n');
  await expect(checked).rejects.toMatchObject({ code: 'operator-needed', message: expect.stringContaining('package') });
});

describe('the etcd of a new voter', () => {
  const path = tempDir('host-etcd');
  const install = (version: string): void =>
    writeFileSync(join(path, 'etcd'), `#!/bin/sh\necho etcd Version: ${version}\n`, { mode: 0o755 });

  it('is refused where a crash can damage its data', async () => {
    install('3.5.2');
    await expect(checkEtcd(path)).rejects.toThrow('etcd 3.5.2 can damage its data in a crash');
    install('3.5.16');
    expect(await checkEtcd(path)).toMatchObject({ version: '3.5.16' });
  });

  it('must be installed', async () => {
    await expect(checkEtcd(join(path, 'nothing'))).rejects.toMatchObject({ code: 'operator-needed' });
  });
});
