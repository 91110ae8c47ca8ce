/** Calls the services of one node: the leader's commands, and log queries. */
import { asClusterError } from '../errors.ts';
import { instanceCommands, type LogPage, type LogQuery, type ServiceAgent } from '../services/messages.ts';
import type { Channel } from './channel.ts';
import { readInstanceResult, readLogPage } from './documents.ts';
import { isUnknownCall, olderNodesError } from './errors.ts';
import type { DocumentMessage, Proto } from './proto.ts';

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
      const limits = given ?? { timeoutMs: instanceCommands[command].timeoutMs + transferMs };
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
