/** Reaches the proxies of a local cluster as a client that trusts its local CA. It resolves no name. */
import { Agent } from 'node:https';
import { ask, type WebHost } from '../../scripts/lib/web-client.ts';
import { proxyAddresses } from '../../src/supervisor/services/ports.ts';
import { cliOk } from './cli.ts';
import type { DevCluster } from './dev-cluster.ts';
import { waitFor } from './wait.ts';

export const exportCa = async ({ config }: DevCluster): Promise<string> =>
  (await cliOk(['domains', 'export-ca'], { config })).stdout;

export const proxyPort = (base: string, kind: 'http' | 'https' = 'https'): number =>
  Number(proxyAddresses(base)?.[kind]?.split(':')[1]);

/** Waits until each of the nodes serves the domain with its certificate. Default: all, and a connection per request. */
export async function hostsOfDomain(
  cluster: DevCluster,
  domain: string,
  { nodes = cluster.nodes, keepAlive = false } = {},
): Promise<WebHost[]> {
  const ca = await exportCa(cluster);
  const hosts = nodes.map(({ nodeId, base }) => ({
    nodeId,
    url: `https://${domain}:${proxyPort(base)}`,
    agent: new Agent({ ca, keepAlive, host: '127.0.0.1' }),
  }));
  const answers = async (): Promise<boolean> =>
    !(await Promise.all(hosts.map(({ url, agent }) => ask(url, agent)))).includes(null);
  await waitFor(`an answer from https://${domain} on each node`, answers, { timeoutMs: 60_000, everyMs: 200 });
  return hosts;
}
