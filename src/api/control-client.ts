/** The gRPC client of ClusterService, for the CLI, the page and the MCP server. It is derived from methods.ts. */
import { type StatusObject, status } from '@grpc/grpc-js';
import { linkSignals } from '../base/signals.ts';
import { longestStallMs, outlastStall } from '../base/stall.ts';
import type { Control } from '../cluster/control/control-api.ts';
import { type Endpoints, endpointsOf } from '../cluster/control/endpoints.ts';
import type { UpdateEvent } from '../cluster/update/record.ts';
import type { ServiceControl } from '../deploy/service-api.ts';
import type { Survey } from '../deploy/views/survey.ts';
import { asClusterError, ClusterError, isTransient } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import { RouteError } from './channel.ts';
import { readStatusEndpoints, readUpdateEvent } from './documents.ts';
import { fromStatus } from './errors.ts';
import { createFailoverClient, type FailoverClient, type FailoverOptions, shouldFailOver } from './failover-client.ts';
import type { Rules, Sent } from './method-row.ts';
import { clusterMethods, clusterPorts } from './methods.ts';
import { documentMethod, loadProto, type Proto, type UpdateEventMessage } from './proto.ts';
import { createReleaseCheck } from './release-check.ts';

export interface ControlClientOptions extends FailoverOptions {
  proto?: Proto;
  /** Replaces the timeouts of the table for calls with one answer, ms. */
  callTimeoutMs?: number;
  /** For a cluster with one address: the calls of a deployment wait for a stall to end. Default: they fail. */
  stalls?: { clock: Clock; warn(text: string): void };
}

export interface ControlClient extends Control, Pick<FailoverClient, 'entry'> {
  services: ServiceControl;
  /** Unlike `status`, it works for every role. For an upload, it waits until a single server is the leader again. */
  endpoints(purpose?: 'upload'): Promise<Endpoints>;
  /** Asks the voter that has just reported an outage of its store. */
  survey(): Promise<Survey>;
  /** Like Control.watch. `onOpen` is called when the node accepts the watch, before any event. */
  watch(updateId: string, after: number, signal: AbortSignal, onOpen?: () => void): AsyncIterable<UpdateEvent>;
  close(): void;
}

/** Creates the client. Throws ClusterError 'usage' for invalid addresses, and 'config' for invalid TLS settings. */
export function createControlClient(options: ControlClientOptions): ControlClient {
  const proto = options.proto ?? loadProto();
  const failover = createFailoverClient(options, createReleaseCheck(proto, options.tls.identity.role));

  let isClosed = false;

  const patiently = <T>(work: () => Promise<T>): Promise<T> => {
    const { stalls } = options;
    if (stalls === undefined) return work();
    let waits = false;
    return outlastStall(stalls.clock, work, (error) => {
      if (isClosed) return false;
      // The end of a stall may also drop a connection.
      if (waits) return isTransient(error.code);
      waits = mayBeStall(error);
      if (waits) stalls.warn(`${error.message}; waiting up to ${longestStallMs / 1_000}s for the server`);
      return waits;
    });
  };

  const call = async (name: string, row: Rules & Sent, args: unknown[]): Promise<unknown> => {
    // The request is sent only once, so first find a node that responds.
    if (row.delivery === 'once') await (row.outlastsStall ? patiently(endpoints) : endpoints());
    const ask = row.delivery === undefined ? failover.ask : failover.askLeader;
    const method = documentMethod(proto.cluster, name);
    const timeoutMs = options.callTimeoutMs ?? row.timeoutMs;
    try {
      const isReadOnly = row.audit === 'read-only';
      const send = () => ask({ method, request: row.send(...args), read: row.reply, timeoutMs, isReadOnly });
      return await (row.outlastsStall && row.delivery === undefined ? patiently(send) : send());
    } catch (thrown) {
      const error = asClusterError(thrown);
      if (row.ifLost && error.code === 'unavailable') {
        throw new ClusterError('unavailable', error.message, { ...error.detail, next: row.ifLost(...args) }, error);
      }
      throw error;
    }
  };
  const { own, services } = clusterPorts(
    (name, row) =>
      (...args) =>
        call(name, row, args),
  );

  const endpoints = async (): Promise<Endpoints> => {
    if (options.tls.identity.role === 'app-deployer') return own.endpoints();
    const timeoutMs = options.callTimeoutMs ?? clusterMethods.GetStatus.timeoutMs;
    const query = { request: { endpointsOnly: true }, read: readStatusEndpoints, timeoutMs, isReadOnly: true };
    return endpointsOf(await failover.ask({ method: proto.cluster.GetStatus, ...query }));
  };

  const withLeader = async (): Promise<Endpoints> => {
    const found = await endpoints();
    if (found.leader !== null) return found;
    const next = 'check `claudecluster status`, then try again';
    throw new ClusterError('no-leader', 'the cluster has no leader right now', { next });
  };

  return {
    ...own,
    services,
    endpoints: (purpose) => (purpose === 'upload' && options.stalls ? patiently(withLeader) : endpoints()),
    watch: (updateId, after, signal, onOpen) => watchUpdate(failover, proto, updateId, after, signal, onOpen),
    entry: failover.entry,
    close() {
      isClosed = true;
      failover.close();
    },
  };
}

/** Silence may be a stall. A refused connection, a failed login and a lost quorum are not. */
function mayBeStall(error: ClusterError): boolean {
  if (!isTransient(error.code) || error instanceof RouteError || error.detail.silentVoters?.length) return false;
  return error.cause === undefined || (error.cause as Partial<StatusObject>).code === status.DEADLINE_EXCEEDED;
}

async function* watchUpdate(
  failover: FailoverClient,
  proto: Proto,
  updateId: string,
  after: number,
  signal: AbortSignal,
  onOpen?: () => void,
): AsyncGenerator<UpdateEvent> {
  const channel = failover.first();
  if (signal.aborted) return;
  const request = { updateId, afterEvent: after };
  const ended = new AbortController();
  using linked = linkSignals([signal, ended.signal]);
  try {
    const limits = { timeoutMs: clusterMethods.WatchUpdate.timeoutMs, signal: linked.signal };
    const call = await channel.serverStream(proto.cluster.WatchUpdate, request, limits);
    call.once('metadata', () => onOpen?.());
    for await (const message of call) {
      yield readUpdateEvent((message as UpdateEventMessage).json, channel.address);
    }
  } catch (thrown) {
    if (signal.aborted) return;
    const error = fromStatus(thrown, channel.address);
    if (shouldFailOver(error)) failover.failed(channel, error);
    throw error;
  } finally {
    ended.abort(); // a reader that stops early must not leave the node sending
  }
}
