/** Changes the sites of an installed host as root, and has the proxy started for the first one and stopped after the last. */

import { createDisk } from '../../base/files.ts';
import { isProxyNeeded } from '../../guard/proxy/files.ts';
import { applySiteCommand, removeSite } from '../../guard/proxy/store.ts';
import { tryRouting } from '../../guard/service/slots/traffic.ts';
import { deleteTrees } from '../../release/trash.ts';
import { assetsOf, assetsRoot, keepsAssets } from '../../services/assets.ts';
import type { SiteCommands } from '../../services/messages.ts';
import { isSite } from '../../services/site.ts';
import type { HostPaths } from '../../systemd/host-paths.ts';
import { installedProxy, readProxyState, runProxySetup } from '../../systemd/proxy.ts';
import { proxyUnits, servicesOf } from '../../systemd/service-paths.ts';
import type { Systemctl } from '../../systemd/systemctl.ts';
import { followPortRule, setPortRule } from './port-rule.ts';
import type { SystemdGuard } from './unit.ts';

async function followSites(host: HostPaths, systemctl: Systemctl): Promise<void> {
  const proxy = installedProxy(host);
  const isDue = isProxyNeeded(proxy) ? !proxy.isRunning() : readProxyState(host).settings !== null;
  if (isDue) await runProxySetup(host, systemctl);
}

/** Throws ClusterError. A proxy that cannot start is no error, because the site's summary reports that. */
export async function applySiteRequest<C extends keyof SiteCommands>(
  host: HostPaths,
  guard: SystemdGuard,
  command: C,
  request: SiteCommands[C]['request'],
): Promise<SiteCommands[C]['result']> {
  // The ports are closed before the heartbeat shows the site. `applySiteCommand` refuses an invalid one.
  if ('site' in request && isSite(request.site)) followPortRule(host, guard.service, request.site, guard.disk);
  const applying = applySiteCommand(installedProxy(host), guard.service, command, request, guard.disk);
  if (command !== 'site') return applying;
  return applying.finally(async () => {
    // An instance that runs without `domain` has no route yet.
    await tryRouting(guard);
    await followSites(host, guard.systemctl);
  });
}

/** Stops the assets server if `change` deletes the last assets of the host. Its socket starts it when it is needed. */
export async function withAssetsServer(
  host: HostPaths,
  systemctl: Systemctl,
  change: () => Promise<void>,
): Promise<void> {
  const root = assetsRoot(servicesOf(host.base));
  const before = keepsAssets(root);
  await change();
  // A server that runs before the first assets has mounted a directory that somebody has deleted.
  if (keepsAssets(root) !== before) await systemctl(['stop', '--no-block', proxyUnits.assets]).catch(() => '');
}

/** For a service that leaves this host. Throws ClusterError. */
export async function endSite(host: HostPaths, name: string, systemctl: Systemctl): Promise<void> {
  await removeSite(installedProxy(host), name).finally(() => followSites(host, systemctl));
  setPortRule(host, name, null, createDisk());
  const assets = assetsOf(assetsRoot(servicesOf(host.base)), name);
  await withAssetsServer(host, systemctl, () => deleteTrees([assets]));
}
