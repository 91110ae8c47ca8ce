/** What AgentService needs from the services on this node, and who may transfer their releases. */
import type { Duplex } from 'node:stream';
import { ClusterError } from '../errors.ts';
import type { DiskUsage } from '../ports/disks.ts';
import type { RebootCommand, RebootFacts } from '../ports/reboots.ts';
import type { Direction, ServeRequest } from '../ports/transfer.ts';
import type { RunBuild } from '../services/build-protocol.ts';
import type { LogPage, LogQuery, ServiceAgent } from '../services/messages.ts';
import type { RunOneOff } from '../services/one-off-protocol.ts';
import type { Identity } from './identity.ts';
import type { TransferEndMessage } from './proto.ts';
import { needService, outOfScope } from './service-rights.ts';

type ServiceTransfer = Omit<ServeRequest, 'directory' | 'have' | 'capabilities'> & {
  hash: string;
  signal: AbortSignal;
};

/** The services of this node. The handlers validate every argument first. */
export interface NodeServices {
  agent: ServiceAgent;
  logs(query: LogQuery): Promise<LogPage>;
  diskUsage(): Promise<DiskUsage[]>;
  reboot(command: RebootCommand): Promise<RebootFacts>;
  run: RunOneOff;
  build: RunBuild;
  /** Connects the node `caller` to the step of the task `sender`. Throws ClusterError unless that is its first stream. */
  admitMove(service: string, sender: string, caller: string, signal: AbortSignal): Promise<Duplex>;
  /** Whether an operator has created the service. */
  exists(service: string): Promise<boolean>;
  /** A voter may fetch every service, and a worker only those that are placed on it. */
  mayFetch(nodeId: string, service: string): Promise<boolean>;
  /** Serves a transfer within the service's own releases. */
  serveTransfer(service: string, transfer: ServiceTransfer): Promise<TransferEndMessage>;
  /** After a push: verifies the tree that arrived and installs it. */
  finishPush(service: string, hash: string): Promise<void>;
}

/** Throws ClusterError 'denied' unless the caller may transfer releases of this service. */
export async function needTransferRight(
  services: NodeServices,
  caller: Identity,
  service: string,
  direction: Direction,
): Promise<void> {
  const { role, name } = caller;
  needService(caller, service);
  if (role === 'app-deployer' && direction !== 'push') throw outOfScope(caller, 'download releases');
  if (role === 'node' && !(await services.mayFetch(name, service))) {
    throw new ClusterError('denied', `${name} may not fetch releases of ${service}`, {
      nodeId: name,
      seen: `${service} is not placed on ${name}`,
      next: `add ${name} to \`hosts\` in the manifest, and deploy again`,
    });
  }
  // An operator's first deployment pushes its release before the service exists.
  if (direction === 'push' && role !== 'operator' && !(await services.exists(service))) {
    throw new ClusterError('denied', `${role} ${name} may not create the service ${service}`, {
      seen: `there is no service ${service}`,
      wanted: 'an existing service, or role operator',
      next: `ask an operator to run \`claudecluster services create ${service}\``,
    });
  }
}
