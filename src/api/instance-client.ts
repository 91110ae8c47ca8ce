/** Calls the services of one node: the leader's commands, and log queries. */
import { asClusterError } from '../errors.ts';
import type { InstanceCommand, LogPage, LogQuery, ServiceAgent } from '../ports/services.ts';
import type { Channel } from './channel.ts';
import { isUnknownCall, olderNodesError } from './errors.ts';
import { readInstanceResult, readLogPage } from './instance-documents.ts';
import type { DocumentMessage, Proto } from './proto.ts';

/** The default timeouts. The long ones include hashing a release. `stage` adds the timeout of its transfer. */
const timeoutsMs: Record<InstanceCommand, number> = {
  report: 10_000,
  facts: 30_000,
  inspect: 120_000,
  stage: 120_000,
  hold: 10_000,
  lastResort: 10_000,
  startJob: 120_000,
  stopJob: 120_000,
  job: 30_000,
  hostKey: 30_000,
  storeSecrets: 30_000,
  shareSecrets: 30_000,
  activate: 120_000,
  commit: 120_000,
  rollback: 120_000,
  operate: 120_000,
  remove: 120_000,
};
/** A node may have to search a large journal. */
const logTimeoutMs = 60_000;

async function answerOf(call: Promise<DocumentMessage>, node: string): Promise<string> {
  try {
    return (await call).json;
  } catch (thrown) {
    const error = asClusterError(thrown);
    throw isUnknownCall(error) ? olderNodesError([node], error) : error;
  }
}

/** @param open returns the current channel to the node, so that the agent outlives a closed connection */
export function createInstanceClient(open: () => Channel, { agent }: Proto, nodeId: string): ServiceAgent {
  return {
    async call(service, command, request, given) {
      const channel = open();
      const transferMs = 'timeoutMs' in request ? Number(request.timeoutMs) : 0;
      const limits = given ?? { timeoutMs: timeoutsMs[command] + transferMs };
      const call =
        command === 'report'
          ? channel.unary(agent.ReportInstance, { service }, limits)
          : channel.unary(agent.CommandInstance, { service, command, json: JSON.stringify(request) }, limits);
      return readInstanceResult(command, await answerOf(call, nodeId), channel.address);
    },
  };
}

/** Throws ClusterError, with 'refused' if the node's release has no services. */
export async function readServiceLog(
  channel: Channel,
  { agent }: Proto,
  node: string,
  query: LogQuery,
): Promise<LogPage> {
  const call = channel.unary(agent.ReadServiceLog, { json: JSON.stringify(query) }, { timeoutMs: logTimeoutMs });
  return readLogPage(await answerOf(call, node), channel.address);
}
