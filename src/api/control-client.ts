/** The gRPC client for the Control port, used by the CLI and the MCP server. */

import type { MethodDefinition } from '@grpc/grpc-js';
import { linkSignals } from '../base/signals.ts';
import type { Control, StartRequest } from '../cluster/control/control-api.ts';
import { type Endpoints, endpointsOf } from '../cluster/control/endpoints.ts';
import { type MemberAnswer, type SessionAnswer, verdictSchema } from '../cluster/members/client-requests.ts';
import type { NotificationResponse } from '../cluster/notifications/request.ts';
import type { UpdateEvent, UpdateRecord } from '../cluster/update/record.ts';
import type { ServiceControl } from '../deploy/service-api.ts';
import type { Survey } from '../deploy/survey.ts';
import { asClusterError } from '../errors.ts';
import {
  readClusterStatus,
  readEndpoints,
  readNotifications,
  readReleaseRows,
  readStatusEndpoints,
  readSurvey,
  readTargets,
  readUpdateEvent,
  readUpdatePlan,
  readUpdateRecord,
  readUpdateSummaries,
} from './documents.ts';
import { fromStatus, isUnknownCall, olderNodesError } from './errors.ts';
import {
  askLeaderOnce,
  createFailoverClient,
  type FailoverClient,
  type FailoverOptions,
  shouldFailOver,
} from './failover-client.ts';
import {
  type DocumentMessage,
  loadProto,
  type Proto,
  type UpdateEventMessage,
  type UpdateRequestMessage,
} from './proto.ts';
import { createServiceClient } from './service-client.ts';

export interface ControlClientOptions extends FailoverOptions {
  proto?: Proto;
  /** Timeout for one query. Default: 10,000 ms. */
  callTimeoutMs?: number;
  /** Milliseconds for preflight, which hashes a whole release. Default 120,000. */
  planTimeoutMs?: number;
}

export interface ControlClient extends Control, Pick<FailoverClient, 'entry'> {
  services: ServiceControl;
  /** Unlike `status`, it works for every role. */
  endpoints(): Promise<Endpoints>;
  /** Asks the voter that has just reported an outage of its store. */
  survey(): Promise<Survey>;
  /** Like Control.watch. `onOpen` is called when the node accepts the watch, before any event. */
  watch(updateId: string, after: number, signal: AbortSignal, onOpen?: () => void): AsyncIterable<UpdateEvent>;
  close(): void;
}

/** A watch lasts as long as an update. Keepalive detects a node that hangs. */
const watchTimeoutMs = 24 * 3_600_000;

function updateRequest(request: StartRequest): UpdateRequestMessage {
  return {
    buildHash: request.buildHash ?? '',
    planHash: request.planHash ?? '',
    optionsJson: request.options === undefined ? '' : JSON.stringify(request.options),
    by: request.by,
  };
}

/** Creates the client. Throws ClusterError 'usage' for invalid addresses, and 'config' for invalid TLS settings. */
export function createControlClient(options: ControlClientOptions): ControlClient {
  const proto = options.proto ?? loadProto();
  const failover = createFailoverClient(options);
  const callTimeoutMs = options.callTimeoutMs ?? 10_000;
  const planTimeoutMs = options.planTimeoutMs ?? 120_000;

  const ask = <Request, T>(
    method: MethodDefinition<Request, DocumentMessage>,
    request: Request,
    read: (json: string, address: string) => T,
    timeoutMs: number = callTimeoutMs,
  ): Promise<T> => failover.ask({ method, request, read, timeoutMs });
  const status: Control['status'] = () => ask(proto.cluster.GetStatus, {}, readClusterStatus);
  const endpoints = async (): Promise<Endpoints> => {
    if (options.tls.identity.role !== 'app-deployer')
      return endpointsOf(await ask(proto.cluster.GetStatus, { endpointsOnly: true }, readStatusEndpoints));
    return ask(proto.cluster.ListEndpoints, {}, readEndpoints).catch((thrown: unknown) => {
      const error = asClusterError(thrown);
      throw isUnknownCall(error) ? olderNodesError([], error) : error;
    });
  };

  const targets: Control['targets'] = () =>
    ask(proto.cluster.ListTargets, {}, readTargets).catch(async (thrown: unknown) => {
      if (!isUnknownCall(asClusterError(thrown))) throw thrown;
      // No voter that responds knows the call, and workers are updated after voters.
      return (await endpoints()).nodes.map(({ nodeId, role }) => ({ nodeId, role, outdated: 'release' as const }));
    });

  /**
   * Never retries, because the update may have started even if the response was lost. A status query first finds a node
   * that responds.
   */
  const start = async (request: StartRequest): Promise<UpdateRecord> => {
    await endpoints();
    const question = { request: updateRequest(request), read: readUpdateRecord, timeoutMs: planTimeoutMs };
    const next = 'check with `claudecluster status` whether the update started before you try again';
    return askLeaderOnce(failover, { method: proto.cluster.StartUpdate, ...question }, next);
  };

  /**
   * Never retries: a token whose response was lost is harmless, but a repeated removal would be refused although it
   * succeeded.
   */
  const change = async <Answer>(
    method: MethodDefinition<{ json: string }, DocumentMessage>,
    request: object,
  ): Promise<Answer> => {
    await endpoints();
    const question = { request: { json: JSON.stringify(request) }, timeoutMs: 3 * callTimeoutMs };
    return failover.askLeader({ method, ...question, read: (json) => JSON.parse(json) as Answer });
  };

  const nothing = (): void => {};
  return {
    services: createServiceClient({ ...options, failover, proto, status, endpoints, callTimeoutMs, planTimeoutMs }),
    endpoints,
    targets,
    survey: () =>
      failover.askLeader({
        method: proto.cluster.SurveyHosts,
        request: {},
        read: readSurvey,
        timeoutMs: callTimeoutMs,
      }),
    entry: failover.entry,
    status,
    plan: (request) => ask(proto.cluster.PlanUpdate, updateRequest(request), readUpdatePlan, planTimeoutMs),
    start,
    watch: (updateId, after, signal, onOpen) => watchUpdate(failover, proto, updateId, after, signal, onOpen),
    listUpdates: (limit) => ask(proto.cluster.ListUpdates, { limit }, readUpdateSummaries),
    getUpdate: (updateId) => ask(proto.cluster.GetUpdate, { updateId }, readUpdateRecord),
    controlUpdate: (updateId, action, by, why) =>
      ask(proto.cluster.ControlUpdate, { updateId, action, by, why }, readUpdateRecord),
    listReleases: () => ask(proto.cluster.ListReleases, { limit: 0 }, readReleaseRows),
    setQuarantine: (buildHash, quarantined, by, why) =>
      ask(proto.cluster.SetQuarantine, { buildHash, quarantined, by, why }, nothing),
    approveNode: (nodeId) => ask(proto.cluster.ApproveNode, { nodeId }, nothing),
    changeMembers: (request) => change<MemberAnswer>(proto.cluster.ChangeMembers, request),
    listNotices: (limit) => ask(proto.cluster.ListNotices, { limit }, readNotifications),
    changeNotices: (request) => change<NotificationResponse>(proto.cluster.ChangeNotices, request),
    openSession: (request) => change<SessionAnswer>(proto.cluster.OpenSession, request),
    checkCertificate: (request) =>
      ask(proto.cluster.CheckCertificate, { json: JSON.stringify(request) }, (json) =>
        verdictSchema.parse(JSON.parse(json)),
      ),
    close: failover.close,
  };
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
  const linked = linkSignals([signal, ended.signal]);
  try {
    const limits = { timeoutMs: watchTimeoutMs, signal: linked.signal };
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
    linked.unlink();
  }
}
