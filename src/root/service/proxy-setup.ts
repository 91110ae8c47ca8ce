/**
 * Applies `proxy` of config.yaml, and runs the proxy exactly while a service has a site. It runs as root in
 * claudecluster-proxy-setup.service: at boot, when the daemon starts, and for the first and the last site.
 */
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { parse } from 'yaml';
import { orElse, quietly, writeJsonAtomic } from '../../base/files.ts';
import { readUserTextOrNull } from '../../base/user-text.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { isProxyNeeded } from '../../guard/proxy/files.ts';
import { reloadProxy } from '../../guard/proxy/store.ts';
import type { ProxySettings } from '../../ports/proxy.ts';
import { lastSettingsFile, parseProxySettings } from '../../services/proxy-settings.ts';
import type { HostPaths } from '../../systemd/host-paths.ts';
import { hostNet } from '../../systemd/listeners.ts';
import { createHostDisk, type RootLog } from '../../systemd/program-ports.ts';
import { installedProxy, type ProxyState, readProxyState, runJob, setupOf } from '../../systemd/proxy.ts';
import { addressesOf, checkHaproxy, checkPorts, type ProxyProblem } from '../../systemd/proxy-needs.ts';
import { proxyStateFile, proxyUnits } from '../../systemd/service-paths.ts';
import type { Systemctl } from '../../systemd/systemctl.ts';
import { writeDropIn } from '../unit-conf.ts';

const checkHost = (settings: ProxySettings, held: string[]): ProxyProblem | null =>
  checkHaproxy() ?? checkPorts(settings, held, hostNet);

/** The proxy keeps the settings that last worked until the new ones can. Throws errno errors and ClusterError. */
export async function setUpProxy(
  host: HostPaths,
  systemctl: Systemctl,
  log: RootLog,
  check = checkHost,
): Promise<void> {
  const proxy = installedProxy(host);
  const disk = createHostDisk();
  const lastFile = lastSettingsFile(proxy.services);
  const record = (state: ProxyState): void => writeJsonAtomic(proxyStateFile(host), state, disk);
  const stop = (): Promise<void> => runJob(systemctl, 'stop', proxyUnits.socket, proxyUnits.service);
  const isNeeded = isProxyNeeded(proxy);
  if (!isNeeded) await stop();
  // systemd removes this socket when it frees the ports.
  const readHeld = () => (existsSync(join(proxy.dir, 'admin.sock')) ? readProxyState(host).settings : null);

  const apply = async (settings: ProxySettings, held: ProxySettings | null): Promise<void> => {
    const addresses = addressesOf(settings);
    const moves = String(addresses) !== String(held && addressesOf(held));
    if (moves) {
      log(`starting the proxy on ${addresses.join(', ')}`);
      await stop();
      const listens = addresses.map((address) => `ListenStream=${address.replace(/^:/, '')}\n`).join('');
      const dropIns = join(dirname(host.dropIns), `${proxyUnits.socket}.d`);
      await writeDropIn({ dropIns, disk, reload: () => systemctl(['daemon-reload']) }, `[Socket]\n${listens}`);
    } else if (String(settings.trusted) !== String(held?.trusted)) await reloadProxy(proxy, setupOf(settings));
    record({ settings, problem: null });
    // A start would have the files written again, even for a proxy that runs.
    if (!proxy.isRunning()) await runJob(systemctl, 'start', proxyUnits.service);
    if (!proxy.isRunning()) throw new ClusterError('service-manager', `${proxyUnits.service} is not active`);
    quietly(() => writeJsonAtomic(lastFile, settings, disk));
  };

  const attempt = async (read: () => ProxySettings): Promise<ProxyProblem | null> => {
    try {
      const [settings, held] = [read(), readHeld()];
      const problem = check(settings, held ? addressesOf(held) : []);
      if (isNeeded && problem === null) await apply(settings, held);
      return problem;
    } catch (thrown) {
      const { code, message, detail } = asClusterError(thrown);
      const next = code === 'config' ? `correct ${host.nodeConfig}` : "see journalctl -u 'claudecluster-proxy*'";
      const seen = code === 'config' ? message : `the proxy did not start (${detail.seen ?? message})`;
      return { seen, next: `on that host, ${next}` };
    }
  };

  const problem = await attempt(() => readSettings(host.nodeConfig));
  const last = orElse((): ProxySettings => JSON.parse(readFileSync(lastFile, 'utf8')), null);
  // A mistake in config.yaml must not take the domains down at the next boot.
  if (isNeeded && problem !== null && last !== null && !proxy.isRunning()) await attempt(() => last);
  record({ settings: readHeld(), problem });
  if (isNeeded && problem !== null) log(`${problem.seen}; retrying in 10s. Next: ${problem.next}`);
  await systemctl([isNeeded && problem !== null ? 'start' : 'stop', '--no-block', proxyUnits.retry]);
}

/** Throws ClusterError 'config'. An error of the parser would quote the file. */
function readSettings(nodeConfig: string): ProxySettings {
  const config = orElse(() => Object(parse(readUserTextOrNull(nodeConfig) ?? '')) as { proxy?: unknown }, null);
  if (config === null) throw new ClusterError('config', 'config.yaml is not valid YAML');
  return parseProxySettings(config.proxy);
}
