/** The connection of the CLI or MCP server to a cluster: the control API, event streams, transfers and tasks. */

import type { AuditLine } from '../agent/audit/line.ts';
import type { Control } from '../cluster/control/control-api.ts';
import type { Endpoints } from '../cluster/control/endpoints.ts';
import type { UpdateEvent } from '../cluster/update/record.ts';
import type { ServiceControl } from '../deploy/service-api.ts';
import type { Survey } from '../deploy/views/survey.ts';
import type { Task } from '../ports/agent.ts';
import type { BuildResult } from '../ports/builds.ts';
import type { DiskUsage } from '../ports/disks.ts';
import type { Progress } from '../ports/transfer.ts';
import type { ReleaseSource } from '../release/list.ts';
import type { BuildWatch } from '../services/build-protocol.ts';
import type { LogPage, LogQuery } from '../services/messages.ts';
import type { OneOffIo, OneOffRequest } from '../services/one-off-protocol.ts';

/** A node and its address. No other node is accepted at that address. */
export interface NodeEndpoint {
  nodeId: string;
  address: string;
  /** No other node could take an upload, so it waits for a stall to end. */
  isOnlyVoter?: true;
}

/** How a task on a node ended. */
export interface TaskEnd {
  /** null when a signal ended it. */
  exitCode: number | null;
  signal: string | null;
  timedOut: boolean;
}

/** Receives the output of a task as it arrives. A pending promise applies backpressure. */
export interface TaskSinks {
  stdout(chunk: Uint8Array): Promise<void>;
  stderr(chunk: Uint8Array): Promise<void>;
}

export interface Session {
  control: Control;
  services: ServiceControl;
  /** The leader and the nodes that this client may connect to. Unlike `control.status`, it works for every role. */
  endpoints(purpose?: 'upload'): Promise<Endpoints>;
  /** What the hosts themselves report. Call it after an error that `isStoreOutage`. */
  survey(): Promise<Survey>;
  /**
   * Streams the events of an update ('' = the running or latest one) after number `after`, across leader changes and
   * reconnects. Ends after the 'ended' event, or when `signal` aborts. `onReconnect` receives the reason for each
   * reconnect. Throws ClusterError 'unavailable' if no node responds for `patienceMs` (default: a minute).
   */
  watch(
    updateId: string,
    after: number,
    signal: AbortSignal,
    onReconnect: (why: string) => void,
    patienceMs?: number,
  ): AsyncIterable<UpdateEvent>;
  /**
   * Uploads a verified release directory, or a Node.js runtime named by its SHA-256, to the node. Throws ClusterError
   * 'transfer-failed', 'verify-failed', …
   */
  push(node: NodeEndpoint, dir: string, hash: string): Promise<{ bytesTransferred: number }>;
  /** Uploads the contents of a service's release that the node lacks. Throws like `uploadRelease`. */
  upload(
    node: NodeEndpoint,
    service: string,
    source: ReleaseSource,
    onProgress?: (progress: Progress) => void,
  ): Promise<{ bytesTransferred: number }>;
  /**
   * Uploads the source for a ticket of `services.admitBuild`, and follows the build until that node has the release.
   * `onProgress` is about the upload. Throws ClusterError 'release-invalid' if the script fails or exceeds a limit.
   */
  build(
    node: NodeEndpoint,
    ticket: { service: string; id: string },
    source: ReleaseSource,
    watch: BuildWatch,
  ): Promise<BuildResult & { bytesTransferred: number }>;
  /** Runs a task on that node. Throws ClusterError when it could not be run or its end is not known. */
  exec(node: NodeEndpoint, task: Task, sinks: TaskSinks, signal: AbortSignal): Promise<TaskEnd>;
  /** Runs a one-off command of a service on that node. See `RunOneOff`. */
  run(node: NodeEndpoint, request: OneOffRequest, io: OneOffIo): Promise<number>;
  /** The last `count` audit entries of the node, oldest first. */
  lastChanges(node: NodeEndpoint, count: number): Promise<AuditLine[]>;
  /** One page of a service's log on that node. Throws ClusterError 'refused' if the node's release has no services. */
  serviceLogs(node: NodeEndpoint, query: LogQuery): Promise<LogPage>;
  /** Measures what takes the space on that node. Throws ClusterError 'refused' if its release or package cannot. */
  diskUsage(node: NodeEndpoint): Promise<DiskUsage[]>;
  close(): Promise<void>;
}
