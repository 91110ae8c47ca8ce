/** Reads what claudecluster-firewall.service has closed. Its program is packaging/files/lib/firewall. */
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { orElse } from '../base/files.ts';
import type { FirewallState } from '../ports/conditions.ts';
import type { HostPaths } from './host-paths.ts';
import { firewallUnit } from './service-paths.ts';

/** It lists the ports with commas, and exists only while the table is in place. */
export const closedPortsFile = ({ run }: HostPaths): string => join(`${run}-firewall`, 'closed');

/** See `ServiceHost.firewall`. */
export function readFirewall(host: HostPaths, port: number): FirewallState {
  const closed = orElse(() => readFileSync(closedPortsFile(host), 'utf8'), '');
  if (closed.split(',').includes(String(port))) return 'closed';
  const etc = dirname(dirname(host.nodeConfig));
  return existsSync(join(etc, 'systemd/system/multi-user.target.wants', firewallUnit)) ? 'failed' : 'off';
}
