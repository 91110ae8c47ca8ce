/** The gRPC client for ServiceControl. It shares the connections of the control client. */

import type { Endpoints } from '../cluster/control/endpoints.ts';
import type { ClusterStatus, NodeStatusView } from '../cluster/control/status.ts';
import type { ServiceControl } from '../deploy/service-api.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import { createChannel } from './channel.ts';
import {
  readDeployPlan,
  readLabels,
  readLabelsByNode,
  readRecipients,
  readSecretsView,
  readServiceDetail,
  readServiceViews,
  readStaging,
  readUpdateRecord,
} from './documents.ts';
import { isUnknownCall, olderNodesError } from './errors.ts';
import { askLeaderOnce, type FailoverClient, type FailoverOptions } from './failover-client.ts';
import type { Proto } from './proto.ts';

export interface ServiceClientDeps extends Pick<FailoverOptions, 'tls' | 'channel' | 'reach'> {
  failover: FailoverClient;
  proto: Proto;
  status(): Promise<ClusterStatus>;
  endpoints(): Promise<Endpoints>;
  callTimeoutMs: number;
  /** For preflight, which hashes a release and asks every host. */
  planTimeoutMs: number;
}

/** Whether a call was refused because the node's release has no services. */
export function lacksServices(error: unknown): boolean {
  return error instanceof ClusterError && error.code === 'refused' && isUnknownCall(error);
}

const refusalMs = 30_000;

/**
 * Repeats the refusal of an older cluster for a while. Finding it out asks every node, including those that time out,
 * which would stall each refresh of `status --watch` and of the page.
 */
export function rememberRefusal<T>(read: () => Promise<T>, nowMs = () => performance.now()): () => Promise<T> {
  let last: { error: unknown; untilMs: number } | null = null;
  return async () => {
    if (last !== null && nowMs() < last.untilMs) throw last.error;
    try {
      return await read();
    } catch (error) {
      if (lacksServices(error)) last = { error, untilMs: nowMs() + refusalMs };
      throw error;
    }
  };
}

export function createServiceClient(deps: ServiceClientDeps): ServiceControl {
  const { failover, callTimeoutMs: timeoutMs, planTimeoutMs } = deps;
  const { ListServices, GetService, CreateService, PlanDeployment, StartDeployment } = deps.proto.cluster;
  const { GetStaging, ListSecrets, ListRecipients, ListLabels, ChangeLabels } = deps.proto.cluster;
  const olderReleases = new Set<string>();
  const explain = async (thrown: unknown): Promise<never> => {
    const error = asClusterError(thrown);
    if (!isUnknownCall(error)) throw error;
    throw olderNodesError(await findOlderNodes(deps, olderReleases).catch(() => []), error);
  };
  const ask: FailoverClient['ask'] = (question) => failover.ask(question).catch(explain);
  return {
    list: rememberRefusal(() => ask({ method: ListServices, request: {}, read: readServiceViews, timeoutMs })),
    show: (service) => ask({ method: GetService, request: { service }, read: readServiceDetail, timeoutMs }),
    create: (service, by) => ask({ method: CreateService, request: { service, by }, read: () => {}, timeoutMs }),
    plan: (request) =>
      ask({
        method: PlanDeployment,
        request: { json: JSON.stringify(request) },
        read: readDeployPlan,
        timeoutMs: planTimeoutMs,
      }),
    async start(request) {
      // The request is sent only once, so first find a node that responds.
      await deps.endpoints();
      const question = { request: { json: JSON.stringify(request) }, read: readUpdateRecord, timeoutMs: planTimeoutMs };
      const next = `check with \`claudecluster services show ${request.service}\` whether the deployment started before you try again`;
      return askLeaderOnce(failover, { method: StartDeployment, ...question }, next).catch(explain);
    },
    staging: (service) => failover.ask({ method: GetStaging, request: { service }, read: readStaging, timeoutMs }),
    secrets: (service) => ask({ method: ListSecrets, request: { service }, read: readSecretsView, timeoutMs }),
    recipients: (service, hosts) =>
      ask({
        method: ListRecipients,
        request: { json: JSON.stringify({ service, hosts }) },
        read: readRecipients,
        timeoutMs: planTimeoutMs,
      }),
    labels: () => ask({ method: ListLabels, request: {}, read: readLabelsByNode, timeoutMs }),
    label: (nodeId, changes) =>
      ask({
        method: ChangeLabels,
        request: { json: JSON.stringify({ nodeId, changes }) },
        read: readLabels,
        timeoutMs,
      }),
  };
}

/**
 * Returns the nodes whose release has no services. A status does not name protocols, so one node of each release is
 * asked.
 * @param older buildHashes that are known to have no services; it gains the new findings
 */
async function findOlderNodes(deps: ServiceClientDeps, older: Set<string>): Promise<string[]> {
  const { nodes } = await deps.status();
  const samples = new Map<string, NodeStatusView>();
  for (const node of nodes) {
    const hash = node.release?.buildHash;
    if (hash === undefined || node.status === 'offline' || older.has(hash)) continue;
    // A client is more likely to reach a voter than a worker.
    if (samples.get(hash)?.role !== 'voter') samples.set(hash, node);
  }
  await Promise.all(
    [...samples].map(async ([hash, node]) => {
      if (await isOlder(deps, node)) older.add(hash);
    }),
  );
  return nodes.filter(({ release }) => older.has(release?.buildHash ?? '')).map(({ nodeId }) => nodeId);
}

async function isOlder(deps: ServiceClientDeps, node: NodeStatusView): Promise<boolean> {
  const address = (await deps.reach?.(node)) ?? node.address;
  const channel = createChannel(address, deps.tls, { ...deps.channel, nodes: [node.nodeId] });
  try {
    await channel.unary(deps.proto.cluster.ListServices, {}, { timeoutMs: deps.callTimeoutMs });
    return false;
  } catch (thrown) {
    return isUnknownCall(asClusterError(thrown));
  } finally {
    channel.close();
  }
}
