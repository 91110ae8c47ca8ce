/** How a client reaches the nodes: directly, through the voter of `--via`, or only through its configured addresses. */

import { type Channel, type ChannelProxy, type ChannelSettings, createChannel } from '../api/channel.ts';
import { type ControlClient, type ControlClientOptions, createControlClient } from '../api/control-client.ts';
import type { Proto } from '../api/proto.ts';
import type { Tls } from '../api/tls.ts';
import { createTunnels } from '../api/tunnel-client.ts';
import { connectThrough, proxyAddress, proxyFor } from '../base/proxy.ts';
import { longestStallMs } from '../base/stall.ts';
import type { ClientConfig } from '../config/client.ts';
import { asClusterError, ClusterError, isStoreOutage } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import { firstVoter } from './first-voter.ts';
import type { NodeEndpoint } from './session.ts';
import type { SshRoutes } from './ssh-routes.ts';

export interface Routing {
  control: ControlClient;
  /** Returns the address at which this client reaches the node. */
  to(node: NodeEndpoint): Promise<string>;
  /** The settings for connections to such an address. */
  channel: ChannelSettings;
  usesTunnels: boolean;
  close(): void;
}

export interface RoutingDeps {
  config: ClientConfig;
  tls: Tls;
  proto: Proto;
  clock: Clock;
  env: NodeJS.ProcessEnv;
  warn: (text: string) => void;
  /** Default: the configuration's ssh destinations are not used. */
  ssh?: SshRoutes | undefined;
}

/** A proxy and a tunnel each add round trips to a connection. */
const relayedConnectMs = 6000;
/** A busy server needs seconds for a handshake. */
const onlyAddressConnectMs = 15_000;

/** Throws ClusterError 'config' for an invalid proxy, and 'not-found' if `via` is unknown. */
export async function createRouting(deps: RoutingDeps, via?: string): Promise<Routing> {
  const { ssh, relay = deps.tls.identity.role === 'app-deployer' } = deps.config;
  if (relay || ssh !== undefined) return routeByRelay(deps, via);
  return via === undefined ? routeDirectly(deps) : routeVia(deps, via);
}

/** With one address there is no node to fail over to. The nodes that the client learns of keep the short limits. */
function patienceOf({ config, clock, warn }: RoutingDeps): {
  entry?: ChannelSettings;
  calls?: Pick<ControlClientOptions, 'stalls'>;
} {
  return config.addresses.length > 1
    ? {}
    : {
        entry: { connectTimeoutMs: onlyAddressConnectMs, pingTimeoutMs: longestStallMs },
        calls: { stalls: { clock, warn } },
      };
}

function routeDirectly(deps: RoutingDeps): Routing {
  const { tls, proto } = deps;
  const { addresses, nodes } = deps.config;
  const { entry, calls } = patienceOf(deps);
  const open = (address: string): Channel => createChannel(address, tls, { nodes, ...entry });
  const control = createControlClient({ addresses, channel: { nodes }, open, tls, proto, ...calls });
  return { control, to: async ({ address }) => address, channel: {}, usesTunnels: false, close: control.close };
}

async function routeVia(deps: RoutingDeps, via: string): Promise<Routing> {
  const { tls, proto, warn } = deps;
  const direct = routeDirectly(deps);
  const withoutStore = async (thrown: unknown) => {
    if (!isStoreOutage(asClusterError(thrown))) throw thrown;
    return direct.control.survey().catch(() => Promise.reject(thrown));
  };
  const { nodes } = await direct.control.endpoints().catch(withoutStore).finally(direct.close);
  const node = nodes.find(({ nodeId }) => nodeId === via);
  if (node === undefined) {
    const seen = nodes.map(({ nodeId }) => nodeId).join(', ');
    throw new ClusterError('not-found', `--via: unknown node ${via}`, { seen, wanted: 'a voter of this cluster' });
  }
  const voter = createChannel(node.address, tls, { nodes: [via] });
  const tunnels = createTunnels(
    () => voter,
    proto,
    (text) => warn(`--via: ${text}`),
  );
  const to: Routing['to'] = async ({ nodeId, address }) => (nodeId === via ? address : tunnels.to(nodeId));
  const control = createControlClient({ addresses: [node.address], channel: { nodes: [via] }, tls, proto, reach: to });
  const close = (): void => {
    control.close();
    tunnels.close();
    voter.close();
  };
  return { control, to, channel: {}, usesTunnels: true, close };
}

/**
 * The addresses that nodes advertise mean nothing outside their network. So the configured voter that responded last
 * relays every other connection. Uploads use the tunnels too, so only this process needs the proxy.
 */
function routeByRelay(deps: RoutingDeps, via: string | undefined): Routing {
  const { config, tls, proto, env, warn, ssh } = deps;
  const { entry, calls } = patienceOf(deps);
  const first = firstVoter(config.ssh === undefined ? {} : env, tls.identity.clusterId, config.addresses);
  const { addresses } = first;
  // gRPC reconnects up to 20 times a second.
  const reported = new Set<string>();
  const warnOnce = (text: string): void => {
    if (!reported.has(text)) warn(`relay: ${text}`);
    reported.add(text);
  };
  const tunnels = createTunnels(() => control.entry(), proto, warnOnce);
  const to: Routing['to'] = ({ nodeId }) => tunnels.to(nodeId);
  const channel = { connectTimeoutMs: relayedConnectMs };
  const settings = { ...channel, nodes: via === undefined ? config.nodes : [via], proxies: proxiesFor(addresses, env) };
  // If no voter answers, the error names all failures.
  const failures = new Map<string, string>();
  const onAttempt = (address: string, error: ClusterError | null): void => {
    if (via !== undefined) return;
    if (error !== null) return void failures.set(address, error.message);
    failures.delete(address);
    for (const message of new Set(failures.values())) warn(`Using ${address} instead of ${message}`);
    failures.clear();
    first.remember(address);
  };
  const control: ControlClient = createControlClient({
    addresses,
    channel: settings,
    open(address) {
      const destination = config.ssh?.[address];
      const own = { ...settings, ...entry };
      if (destination === undefined || ssh === undefined) return createChannel(address, tls, own);
      return ssh.open({ address, destination, tls, settings: own }, onAttempt);
    },
    ...calls,
    tls,
    proto,
    reach: to,
  });
  const close = (): void => {
    tunnels.close();
    control.close();
  };
  return { control, to, channel, usesTunnels: true, close };
}

function proxiesFor(addresses: string[], env: NodeJS.ProcessEnv): Map<string, ChannelProxy> {
  const proxies = new Map<string, ChannelProxy>();
  for (const address of addresses) {
    try {
      const proxy = proxyFor(new URL(`https://${address}`), env);
      if (proxy === null) continue;
      proxies.set(address, {
        address: proxyAddress(proxy),
        way: `through the proxy ${proxyAddress(proxy)}`,
        connect: (socket) => connectThrough(proxy, socket, address, relayedConnectMs),
      });
    } catch (cause) {
      throw new ClusterError('config', `cannot choose a proxy for ${address}`, {
        seen: (cause as Error).message,
        wanted: 'HTTPS_PROXY=http://[USER:PASSWORD@]HOST:PORT',
        next: 'correct the variable, or list the address in NO_PROXY',
      });
    }
  }
  return proxies;
}
