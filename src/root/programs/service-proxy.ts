/**
 * Root's work on the proxy. Exit codes: 0 success, 1 failure (the reason is logged), 2 usage.
 * - `service-proxy.js setup` applies the node's settings, and starts or stops the proxy.
 * - `service-proxy.js files` writes its files before a start.
 * - `service-proxy.js reload` replaces its worker, and keeps all connections.
 */

import { prepareProxy, reloadProxy } from '../../guard/proxy/store.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { createRootLog, exitWith, rootClock } from '../../systemd/program-ports.ts';
import { installedProxy, readProxyState, setupOf } from '../../systemd/proxy.ts';
import { proxyUnits } from '../../systemd/service-paths.ts';
import { systemctl } from '../../systemd/systemctl.ts';
import { setUpProxy } from '../service/proxy-setup.ts';

const host = hostPaths();
const log = createRootLog(host.nodeConfig, rootClock.wallIso);

async function writeFiles(): Promise<void> {
  const { settings } = readProxyState(host);
  if (settings === null) throw new Error(`it has no ports. Next: systemctl start ${proxyUnits.setup}`);
  await prepareProxy(installedProxy(host), setupOf(settings));
}

async function main([command]: string[]): Promise<number> {
  if (command === 'setup') await setUpProxy(host, systemctl, log);
  else if (command === 'files') await writeFiles();
  else if (command === 'reload') await reloadProxy(installedProxy(host));
  else {
    process.stderr.write('usage: service-proxy.js setup|files|reload\n');
    return 2;
  }
  return 0;
}

exitWith(main(process.argv.slice(2)), (thrown) => log(`the proxy's ${process.argv[2]} failed: ${String(thrown)}`));
