import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { readOrEmpty } from '../../base/files.ts';
import type { Site } from '../../ports/proxy.ts';
import { closedPortsFile, portRuleFile, readFirewall } from '../../systemd/firewall.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { createHostDisk } from '../../systemd/program-ports.ts';
import { servicePaths } from '../../systemd/service-paths.ts';
import { followPortRule } from './port-rule.ts';

const portRule = { public: [2222], fixed: [3000], members: ['10.0.0.2', 'host3', 'fd00::4'] };
const text = 'public 2222\nfixed 3000\nmembers 10.0.0.2 fd00::4\n';

function write(path: string, content: string): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, content);
}

function setUp() {
  const root = tempDir('port-rule');
  onTestFinished(() => removeDir(root));
  const host = hostPaths(root);
  const follow = (site: Partial<Site>): string | null => {
    followPortRule(host, 'shop', { domains: ['shop.test'], ...site } as Site, createHostDisk());
    return readOrEmpty(portRuleFile(host, 'shop'));
  };
  return { root, host, follow };
}

it('a host keeps the rule for ports under a leader of 0.9.0, until the service loses its domain', () => {
  const { follow } = setUp();
  expect([follow({ portRule }), follow({}), follow({ domains: [] })]).toEqual([text, text, null]);
  expect([follow({ portRule }), follow({ portRule: null })]).toEqual([text, null]);
});

it('a host that loses its site keeps the rule only if it has a release', () => {
  const { host, follow } = setUp();
  expect(follow({ domains: [], portRule })).toBeNull();
  write(join(servicePaths(host, 'shop').base, 'dist/.claudecluster/service.json'), '{}');
  expect(follow({ domains: [], portRule })).toBe(text);
});

it('the daemon tells why a port is open', () => {
  const { root, host, follow } = setUp();
  const states = () => [3000, 2222].map((port) => readFirewall(host, 'shop', port));
  expect(states()).toEqual(['off', 'off']);
  write(join(root, 'etc/systemd/system/multi-user.target.wants/claudecluster-firewall.service'), '');
  expect(states()).toEqual(['failed', 'failed']);
  write(closedPortsFile(host), '12000,@shop-staging');
  expect(states()).toEqual(['no-rule', 'no-rule']);
  follow({ portRule });
  expect(states()).toEqual(['failed', 'public']);
  write(closedPortsFile(host), '12000,@shop');
  expect(states()).toEqual(['closed', 'public']);
});
