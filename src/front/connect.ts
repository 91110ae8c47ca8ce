/** Implements a session over gRPC: control, services, watch, push and exec, with the configured certificate. */

import { rshCommand } from '../base/rsh-command.ts';
import { type ClientConfig, loadClientConfig } from '../daemon/config.ts';
import { ClusterError } from '../errors.ts';
import { createChannel } from '../grpc/channel.ts';
import { GrpcClientPool } from '../grpc/client-pool.ts';
import { type ControlClientOptions, createControlClient } from '../grpc/control-client.ts';
import { loadProto } from '../grpc/proto.ts';
import { loadTls } from '../grpc/tls.ts';
import { createTunnels } from '../grpc/tunnel-client.ts';
import { watchResilient } from '../grpc/watch-resilient.ts';
import type { Clock } from '../ports/clock.ts';
import type { Transfer } from '../ports/transfer.ts';
import { pushRelease } from '../release/transfer.ts';
import type { NodeEndpoint, Session } from './session.ts';

/** Long enough for a complete release over a slow connection. */
const pushTimeoutMs = 3_600_000;
/** Each open tunnel counts against the caller's quota on the voter, so only this many stay open between log pages. */
const maxLogTunnels = 8;

/** The local dependencies of a session. */
export interface SessionDeps {
  /** The argv prefix that starts this program again. */
  program: string[];
  clock: Clock;
  /** Transfers releases. */
  transfer: Transfer;
  /** Receives warnings, such as unknown configuration keys. */
  warn: (text: string) => void;
}

/**
 * Creates a session, which connects on the first request. Throws ClusterError 'config' for an unusable file.
 * @param via nodeId of a voter to tunnel through. It is resolved immediately, which may throw 'not-found'.
 */
export async function connectSession(file: string, deps: SessionDeps, via?: string): Promise<Session> {
  const config = loadClientConfig(file);
  config.warnings.forEach(deps.warn);
  return sessionOf(config, deps, via === undefined ? directRouting : await routeVia(config, via, deps));
}

/** How the nodes of a cluster are reached from here. */
interface NodeRouting {
  /** The only node to contact first. Default: the nodes in the configuration. */
  first?: NodeEndpoint;
  to(node: NodeEndpoint): Promise<string>;
  close(): void;
}

const configured = ({ addresses, nodes }: ClientConfig): Pick<ControlClientOptions, 'addresses' | 'channel'> => ({
  addresses,
  channel: { nodes },
});

const directRouting: NodeRouting = { to: async ({ address }) => address, close: () => undefined };

async function routeVia(config: ClientConfig, via: string, { warn }: SessionDeps): Promise<NodeRouting> {
  const tls = loadTls(config.tls);
  const proto = loadProto();
  const control = createControlClient({ ...configured(config), tls, proto });
  const { nodes } = await control.status().finally(control.close);
  const node = nodes.find(({ nodeId }) => nodeId === via);
  if (node === undefined) {
    const seen = nodes.map(({ nodeId }) => nodeId).join(', ');
    throw new ClusterError('not-found', `--via: unknown node ${via}`, { seen, wanted: 'a voter of this cluster' });
  }
  const tunnels = createTunnels(createChannel(node.address, tls, { nodes: [via] }), proto, warn);
  return {
    first: node,
    to: ({ nodeId, address }) => (nodeId === via ? Promise.resolve(address) : tunnels.to(nodeId)),
    close: tunnels.close,
  };
}

function sessionOf(config: ClientConfig, { program, clock, transfer }: SessionDeps, reach: NodeRouting): Session {
  const tls = loadTls(config.tls);
  const proto = loadProto();
  const { first } = reach;
  const asked = first ? { addresses: [first.address], channel: { nodes: [first.nodeId] } } : configured(config);
  const control = createControlClient({ ...asked, tls, proto, reach: reach.to });
  const pool = new GrpcClientPool({ tls, proto });
  const keptOpen = new Set<string>();
  const serviceLogs: Session['serviceLogs'] = async (node, query) => {
    if (first === undefined || keptOpen.size < maxLogTunnels) keptOpen.add(node.nodeId);
    const temporary = keptOpen.has(node.nodeId) ? null : new GrpcClientPool({ tls, proto });
    try {
      return await (temporary ?? pool).getConnection(await reach.to(node), node.nodeId).serviceLogs(query);
    } finally {
      temporary?.closeAll();
    }
  };
  return {
    control,
    services: control.services,
    serviceLogs,
    watch: (updateId, after, signal, onReconnect) =>
      watchResilient(control, updateId, signal, { clock, after, onLost: ({ message }) => onReconnect(message) }),
    push: async (node, dir, hash, service) =>
      pushRelease({
        transfer,
        dir,
        hash,
        rshCommand: rshCommand(program, config.file, `${node.nodeId}@${await reach.to(node)}`, service),
        timeoutMs: pushTimeoutMs,
      }),
    exec: async (node, task, sinks, signal) =>
      pool
        .getConnection(await reach.to(node), node.nodeId)
        .executeTaskStream(task, { onStdout: sinks.stdout, onStderr: sinks.stderr, signal }),
    lastChanges: async (node, count) => pool.getConnection(await reach.to(node), node.nodeId).lastChanges(count),
    close: async () => {
      control.close();
      pool.closeAll();
      reach.close();
    },
  };
}
