/** Connects the proxy (../guard/proxy/) to its units. The guard imports this file, so it handles no key and reads no YAML. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { quietly, writeTextAtomic } from '../base/files.ts';
import { programLimitMs } from '../base/program-limit.ts';
import { readFields } from '../base/strict-fields.ts';
import { ClusterError } from '../errors.ts';
import type { ProxyHost, ProxySetup } from '../guard/proxy/files.ts';
import type { ProxySettings } from '../ports/proxy.ts';
import { hasInvocation } from './events.ts';
import type { HostPaths } from './host-paths.ts';
import { createHostDisk, rootClock } from './program-ports.ts';
import type { ProxyProblem } from './proxy-needs.ts';
import { hostKeyFile, proxyStateFile, proxyUnits, servicesOf } from './service-paths.ts';
import { afterTimeout, type Systemctl, showUnit } from './systemctl.ts';

/** What proxy-setup.ts found last. */
export interface ProxyState {
  /** Those of the ports that systemd holds, or null. */
  settings: ProxySettings | null;
  /** Why the settings of config.yaml cannot work. */
  problem: ProxyProblem | null;
}

/** Only root writes the file. Never throws. */
export const readProxyState = (host: HostPaths): ProxyState => ({
  settings: null,
  problem: null,
  ...readFields(proxyStateFile(host)),
});

export function installedProxy(host: HostPaths): ProxyHost & { isRunning(): boolean } {
  return {
    dir: `${host.run}-proxy`,
    records: join(servicesOf(host.run), '.proxy'),
    services: servicesOf(host.base),
    keyFile: hostKeyFile(host),
    counters: join(host.run, 'proxy-counters.sock'),
    accessLog: join(host.run, 'proxy-access-log'),
    clock: rootClock,
    isRunning: () => hasInvocation(host, proxyUnits.service),
  };
}

/** The descriptors are those of claudecluster-proxy.socket. The unit has a /tmp of its own. */
export function setupOf(settings: ProxySettings): ProxySetup {
  const ports = { http: 'fd@7', peer: 'fd@8', https: settings.https === null ? null : 'fd@9' };
  return { settings, binds: { admin: 'fd@3', counters: 'fd@5', accessLog: 'fd@6', ...ports, hop: '/tmp/hop.sock' } };
}

const jobWaitMs = 2 * programLimitMs;

/** Returns when the unit has no job. Throws ClusterError 'service-manager'. */
async function waitForJob(systemctl: Systemctl, unit: string): Promise<void> {
  for (const untilMs = rootClock.nowMs() + jobWaitMs; rootClock.nowMs() < untilMs; await rootClock.sleep(100)) {
    if ((await showUnit(systemctl, unit, ['Job'])).Job === '') return;
  }
  throw new ClusterError('service-manager', `${unit} timed out after ${jobWaitMs / 1_000}s`, { next: afterTimeout });
}

/** On a busy host, these jobs take longer than one call of systemctl may. Throws ClusterError 'service-manager'. */
export async function runJob(systemctl: Systemctl, verb: 'start' | 'stop', ...units: string[]): Promise<void> {
  await systemctl([verb, '--no-block', ...units]);
  for (const unit of units) await waitForJob(systemctl, unit);
}

/** Runs the setup, and returns what it found. It needs root. Throws ClusterError 'service-manager'. */
export async function runProxySetup(host: HostPaths, systemctl: Systemctl): Promise<ProxyState> {
  // Without a site, only this file meets the unit's condition.
  if (!existsSync(proxyStateFile(host))) quietly(() => writeTextAtomic(proxyStateFile(host), '{}', createHostDisk()));
  // A start would join a running setup, which may have read the sites before our change.
  await waitForJob(systemctl, proxyUnits.setup);
  await runJob(systemctl, 'start', proxyUnits.setup);
  return readProxyState(host);
}
