/** Lets a voter query its own services without gRPC. A deployment on one server makes about 25 such calls. */
import { within } from '../base/within.ts';
import { ClusterError } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import { instanceCommands, type ServiceAgent, type ServiceAgents } from '../services/messages.ts';
import { readInstanceResult } from './documents.ts';

export interface OwnAgentDeps {
  nodeId: string;
  clock: Pick<Clock, 'sleep'>;
  /** A function, because the node's services are composed after their callers. */
  ownAgent(): ServiceAgent;
}

/** Commands that change something still pass the server, which checks the leader and writes the audit log. */
export function withOwnAgent(remote: ServiceAgents, { nodeId, clock, ownAgent }: OwnAgentDeps): ServiceAgents {
  return (node) => {
    const agent = remote(node);
    if (node.nodeId !== nodeId) return agent;
    return {
      ...agent,
      async call(service, command, request, limits) {
        const row = instanceCommands[command];
        if (!('readOnly' in row) || limits?.signal !== undefined) return agent.call(service, command, request, limits);
        const { timeoutMs } = limits ?? row;
        // The caller gets a copy, in the same form as from any other node.
        const response = ownAgent()
          .call(service, command, request)
          .then((result) => JSON.stringify(result ?? null));
        const json = await within(clock, timeoutMs, response);
        if (json !== null) return readInstanceResult(command, json, node.address);
        throw new ClusterError('unavailable', `${nodeId} did not respond within ${timeoutMs} ms`, {
          nodeId,
          next: 'check the load of that host, then try again',
        });
      },
    };
  };
}
