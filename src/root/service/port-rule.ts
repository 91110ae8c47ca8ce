/** Tells the firewall which ports of a service other machines may reach. */

import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { type Disk, readOrEmpty, removeDurable, writeTextAtomic } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import type { PortRule, Site } from '../../ports/proxy.ts';
import { formatPortRule, portRuleFile } from '../../systemd/firewall.ts';
import type { HostPaths } from '../../systemd/host-paths.ts';
import { servicePaths } from '../../systemd/service-paths.ts';

/** The program gives up after 10 s. */
const syncTimeoutMs = 15_000;

/** `site` must be valid. Throws errno errors. */
export function followPortRule(host: HostPaths, service: string, { portRule, domains }: Site, disk: Disk): void {
  const hasSite = domains.length > 0;
  // A leader of 0.9.0 knows no rule, and must not open a port.
  if (portRule === undefined && hasSite) return;
  // A former host loses its site before its process stops.
  const mayRun =
    hasSite || existsSync(join(nodePaths(servicePaths(host, service).base).dist, '.claudecluster/service.json'));
  setPortRule(host, service, mayRun ? (portRule ?? null) : null, disk);
}

/** Returns when the firewall has the rule, or has failed; the daemon reports that. Throws errno errors. */
export const setPortRule = (host: HostPaths, service: string, rule: PortRule | null, disk: Disk): void =>
  tellFirewall(host, portRuleFile(host, service), rule && formatPortRule(rule), disk);

/** See `ServiceUnit.withhold`. Throws errno errors. */
export const withholdPort = (host: HostPaths, events: string, port: number | null, disk: Disk): void =>
  tellFirewall(host, join(events, 'withheld'), port === null ? null : `${port}\n`, disk);

function tellFirewall(host: HostPaths, file: string, text: string | null, disk: Disk): void {
  if (text === readOrEmpty(file)) return;
  if (text === null) removeDurable(file, disk);
  else {
    disk.mkdir(dirname(file));
    writeTextAtomic(file, text, disk);
  }
  spawnSync(join(host.package, 'firewall'), ['sync'], { stdio: 'ignore', timeout: syncTimeoutMs });
}
