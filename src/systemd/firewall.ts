/** The files and commands of claudecluster-firewall.service. Its program is packaging/files/lib/firewall. */
import { existsSync } from 'node:fs';
import { isIP } from 'node:net';
import { dirname, join } from 'node:path';
import { orElse, readOrEmpty } from '../base/files.ts';
import type { FirewallState } from '../ports/conditions.ts';
import type { PortRule } from '../ports/proxy.ts';
import type { HostPaths } from './host-paths.ts';
import { firewallUnit, servicesOf } from './service-paths.ts';

/** It lists the ports, and as @NAME the services, with commas. It exists only while the table is in place. */
export const closedPortsFile = ({ run }: HostPaths): string => join(`${run}-firewall`, 'closed');
export const portRuleFile = ({ base }: HostPaths, service: string): string =>
  join(servicesOf(base), '.closed', service);
/** It has a file for each service that ran before the firewall was turned on, and keeps its assigned ports open. */
export const sparedDirectory = ({ base }: HostPaths): string => join(servicesOf(base), '.spared');

/** Each line has a key and its values. Members that are no addresses are left out. */
export function formatPortRule(rule: PortRule): string {
  const members = rule.members.filter((member) => isIP(member) !== 0);
  const lines = [
    ['public', ...rule.public],
    ['fixed', ...rule.fixed],
    ['members', ...members],
  ];
  return lines.map((words) => `${words.join(' ')}\n`).join('');
}

/** See `ServiceHost.firewall`. */
export function readFirewall(host: HostPaths, service: string, port: number): FirewallState {
  const read = (path: string): string | null => orElse(() => readOrEmpty(path), null);
  const rule = read(portRuleFile(host, service));
  const publicLine = rule?.split('\n').find((line) => line.startsWith('public '));
  if (publicLine?.split(' ').includes(String(port))) return 'public';
  const closed = read(closedPortsFile(host))?.split(',');
  if (closed?.includes(String(port)) || closed?.includes(`@${service}`)) return 'closed';
  if (closed !== undefined && rule === null) return 'no-rule';
  const etc = dirname(dirname(host.nodeConfig));
  return existsSync(join(etc, 'systemd/system/multi-user.target.wants', firewallUnit)) ? 'failed' : 'off';
}

/**
 * A shell script that turns the firewall on, and waits for its table. It fails with the reason on standard error, and a
 * firewall that was off is then off again.
 * @param running 'spare' leaves the assigned ports of the host's services open until their next deployment
 */
export function firewallScript(host: HostPaths, running: 'spare' | 'close'): string {
  const program = join(host.package, 'firewall');
  return [
    `systemctl is-enabled --quiet ${firewallUnit} && was=on || was=off`,
    running === 'spare' ? `[ $was = on ] || ${program} spare || exit` : `rm -rf ${sparedDirectory(host)}`,
    `systemctl enable --quiet --now ${firewallUnit} && ${program} sync && exit`,
    `[ $was = on ] || systemctl disable --quiet --now ${firewallUnit}`,
    'exit 1',
  ].join('; ');
}
