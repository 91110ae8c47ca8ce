/** Implements a session over gRPC: control, services, watch, push and exec, with the configured certificate. */

import { buildsOn } from '../api/build-call.ts';
import { patientChannel } from '../api/channel.ts';
import { GrpcClientPool, type NodeConnection } from '../api/client-pool.ts';
import { oneOffsOn } from '../api/one-off-call.ts';
import { loadProto } from '../api/proto.ts';
import { loadTls } from '../api/tls.ts';
import { transfersWith } from '../api/transfer-client.ts';
import { watchResilient } from '../api/watch-resilient.ts';
import { type ClientConfig, loadClientConfig } from '../config/client.ts';
import type { Clock } from '../ports/clock.ts';
import type { Transfer } from '../ports/transfer.ts';
import { pushRelease } from '../release/transfer.ts';
import { uploadRelease } from '../release/upload.ts';
import { createRouting } from './routing.ts';
import type { NodeEndpoint, Session } from './session.ts';
import type { SshRoutes } from './ssh-routes.ts';

/** Long enough for a complete release over a slow connection. */
const pushTimeoutMs = 3_600_000;
/** Each open tunnel counts against the caller's quota on the voter, so only this many stay open between log pages. */
const maxLogTunnels = 8;

/** The local dependencies of a session. */
export interface SessionDeps {
  clock: Clock;
  /** For the proxy variables. */
  env: NodeJS.ProcessEnv;
  /** Transfers releases. */
  transfer: Transfer;
  /** Receives warnings, such as unknown configuration keys. */
  warn: (text: string) => void;
  /** The connections that sessions share. Default: the configuration's ssh destinations are not used. */
  ssh?: SshRoutes;
}

/**
 * Creates a session, which connects on the first request. Throws ClusterError 'config' for an unusable file.
 * @param via nodeId of a voter to tunnel through. It is resolved immediately, which may throw 'not-found'.
 */
export async function connectSession(file: string | ClientConfig, deps: SessionDeps, via?: string): Promise<Session> {
  const config = typeof file === 'string' ? loadClientConfig(file) : file;
  config.warnings.forEach(deps.warn);
  const { clock, transfer, env, warn } = deps;
  const tls = loadTls(config.tls);
  const proto = loadProto();
  const reach = await createRouting({ config, tls, proto, clock, env, warn, ssh: deps.ssh }, via);
  const { control, channel } = reach;
  const pool = new GrpcClientPool({ tls, proto, channel });
  const keptOpen = new Set<string>();
  const askNode = async <T>(node: NodeEndpoint, ask: (connection: NodeConnection) => Promise<T>): Promise<T> => {
    if (!reach.usesTunnels || keptOpen.size < maxLogTunnels) keptOpen.add(node.nodeId);
    const temporary = keptOpen.has(node.nodeId) ? null : new GrpcClientPool({ tls, proto, channel });
    try {
      return await ask((temporary ?? pool).getConnection(await reach.to(node), node.nodeId));
    } finally {
      temporary?.closeAll();
    }
  };
  return {
    control,
    services: control.services,
    endpoints: control.endpoints,
    survey: control.survey,
    serviceLogs: (node, query) => askNode(node, (connection) => connection.serviceLogs(query)),
    diskUsage: (node) => askNode(node, (connection) => connection.diskUsage()),
    watch: (updateId, after, signal, onReconnect, patienceMs) =>
      watchResilient(control, updateId, signal, {
        clock,
        after,
        ...(patienceMs && { patienceMs }),
        onLost: ({ message }) => onReconnect(message),
      }),
    push: async (node, dir, hash) =>
      pushRelease({
        transfer,
        dir,
        hash,
        openPipe: transfersWith({ ...node, address: await reach.to(node) }, tls, { proto }),
        timeoutMs: pushTimeoutMs,
      }),
    upload: async (node, service, source, onProgress) => {
      const openPipe = transfersWith({ ...node, address: await reach.to(node) }, tls, {
        service,
        proto,
        ...(node.isOnlyVoter && { channel: patientChannel }),
      });
      return {
        bytesTransferred: await uploadRelease({ source, openPipe, timeoutMs: pushTimeoutMs, onProgress }),
      };
    },
    // No other host can continue a build.
    build: async (node, ...build) =>
      buildsOn(
        { nodeId: node.nodeId, address: await reach.to(node) },
        { tls, proto, channel: { ...channel, ...patientChannel } },
      )(...build),
    exec: async (node, task, sinks, signal) =>
      pool
        .getConnection(await reach.to(node), node.nodeId)
        .executeTaskStream(task, { onStdout: sinks.stdout, onStderr: sinks.stderr, signal }),
    run: async (node, request, io) =>
      oneOffsOn({ nodeId: node.nodeId, address: await reach.to(node) }, { tls, proto, channel })(request, io),
    lastChanges: async (node, count) => pool.getConnection(await reach.to(node), node.nodeId).lastChanges(count),
    close: async () => {
      pool.closeAll();
      reach.close();
    },
  };
}
