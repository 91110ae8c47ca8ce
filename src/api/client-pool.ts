/** A pool of connections to the cluster's nodes, used by the updater, by deployments and by `exec`. */
import type { ClientReadableStream } from '@grpc/grpc-js';
import { createTail } from '../base/process-output.ts';
import { defaultTaskTimeoutMs } from '../base/tasks/request.ts';
import { ClusterError } from '../errors.ts';
import type { AgentClient, ClientPool, NodeHealth, Task, TaskResult } from '../ports/agent.ts';
import type { RebootPorts } from '../ports/reboots.ts';
import { instanceCommands, type ServiceAgents } from '../services/messages.ts';
import { type Channel, type ChannelSettings, createChannel } from './channel.ts';
import { readHostTop, readInstanceResult, readNodeHealth, readNodeTraffic, readRebootFacts } from './documents.ts';
import { fromStatus } from './errors.ts';
import { asJson, queryMs } from './method-row.ts';
import { type AgentPorts, agentMethods, agentPorts } from './methods.ts';
import { documentMethod, loadProto, type Proto, type TaskEventMessage, type TaskStatusMessage } from './proto.ts';
import type { Tls } from './tls.ts';

export interface GrpcClientPoolOptions {
  tls: Tls;
  proto?: Proto;
  channel?: ChannelSettings;
  /** Replaces the timeouts of the table of methods, ms. */
  callTimeoutMs?: number;
}

/** Receives a task's output as it arrives. A returned promise pauses the task until it resolves. */
export interface TaskOutput {
  onStdout: (chunk: Uint8Array) => void | Promise<void>;
  onStderr: (chunk: Uint8Array) => void | Promise<void>;
  signal?: AbortSignal;
}

export interface NodeConnection extends AgentClient, AgentPorts {
  /**
   * Like executeTask, but streams binary-safe output, for `exec`. When the signal aborts, the node kills the whole
   * process group.
   */
  executeTaskStream(task: Task, output: TaskOutput): Promise<Omit<TaskResult, 'stdout' | 'stderr'>>;
}

/** How much of stdout and of stderr executeTask keeps. It keeps the end, where errors are. */
const maxCollectedBytes = 4 * 1024 * 1024;
/** Limits how much a node can make the leader parse for one command. */
const maxInstanceAnswerBytes = 2 * 1024 * 1024;

function resultOf(
  status: TaskStatusMessage | undefined,
  program: string,
  address: string,
): Omit<TaskResult, 'stdout' | 'stderr'> {
  if (status === undefined) {
    throw new ClusterError('unavailable', `${address}: the connection closed before the task reported its result`);
  }
  if (status.spawnError !== '') {
    throw new ClusterError('not-found', `${address} cannot start ${program}`, {
      seen: status.spawnError,
      wanted: 'a program in PATH and a working directory that exists',
    });
  }
  const signalled = status.signal !== '';
  return {
    exitCode: signalled ? null : status.exitCode,
    signal: signalled ? status.signal : null,
    timedOut: status.timedOut,
  };
}

async function readEvents(
  call: ClientReadableStream<TaskEventMessage>,
  output: TaskOutput,
): Promise<TaskStatusMessage | undefined> {
  let status: TaskStatusMessage | undefined;
  try {
    for await (const event of call) {
      const { stdout, stderr, status: last } = event as TaskEventMessage;
      if (stdout !== undefined) await output.onStdout(stdout);
      if (stderr !== undefined) await output.onStderr(stderr);
      if (last) status = last;
    }
    return status;
  } finally {
    // Cancel the call and its task even if the consumer threw.
    call.cancel();
  }
}

/** ClientPool over gRPC. Connections are made on first use and again after closeConnection. */
export class GrpcClientPool implements ClientPool {
  readonly #options: GrpcClientPoolOptions;
  readonly #proto: Proto;
  /** Channels by address, then by expected nodeId. */
  readonly #channels = new Map<string, Map<string | undefined, Channel>>();
  /** The channels of deployments, by nodeId and address. */
  readonly #serviceChannels = new Map<string, Channel>();

  constructor(options: GrpcClientPoolOptions) {
    this.#options = options;
    this.#proto = options.proto ?? loadProto();
  }

  /**
   * Returns a client for host:port. After closeConnection, its next call reconnects. Throws ClusterError 'usage' for an
   * invalid address.
   * @param nodeId the node that must answer; by default any node of the cluster
   */
  getConnection(address: string, nodeId?: string): NodeConnection {
    const channel = (): Channel => this.#channel(address, nodeId);
    channel();
    return {
      executeTask: (task, options = {}) => this.#executeTask(channel, task, options.signal),
      executeTaskStream: (task, output) => this.#executeTaskStream(channel, task, output),
      healthCheck: (timeoutMs, detail) => this.#healthCheck(channel(), timeoutMs, detail !== undefined),
      drain: async (draining, updateId, epoch) => {
        const limits = { timeoutMs: this.#timeoutMs(agentMethods.Drain) };
        return channel().unary(this.#proto.agent.Drain, { draining, updateId, epoch }, limits);
      },
      ...agentPorts((name, row) => async (...args) => {
        const limits = { timeoutMs: this.#timeoutMs(row) };
        const { json } = await channel().unary(documentMethod(this.#proto.agent, name), row.send(...args), limits);
        return row.reply(json, address);
      }),
    };
  }

  /**
   * All services of a node share one channel, which reconnects automatically. `closeConnection` leaves it open, so that
   * an update of claudecluster does not cancel the calls of a deployment.
   */
  readonly serviceAgents: ServiceAgents = ({ nodeId, address }) => ({
    call: async (service, command, request, given) => {
      const { ReportInstance, CommandInstance } = this.#proto.agent;
      const channel = this.#serviceChannel(address, nodeId);
      const transferMs = 'timeoutMs' in request ? Number(request.timeoutMs) : 0;
      const limits = given ?? { timeoutMs: instanceCommands[command].timeoutMs + transferMs };
      const call =
        command === 'report'
          ? channel.unary(ReportInstance, { service }, limits)
          : channel.unary(CommandInstance, { service, command, json: JSON.stringify(request) }, limits);
      return readInstanceResult(command, (await call).json, address);
    },
    traffic: async (query, limits = { timeoutMs: queryMs }) => {
      const call = this.#serviceChannel(address, nodeId).unary(this.#proto.agent.ReportTraffic, asJson(query), limits);
      return readNodeTraffic((await call).json, address);
    },
    top: async (query, limits = { timeoutMs: queryMs }) => {
      const call = this.#serviceChannel(address, nodeId).unary(this.#proto.agent.ReportTop, asJson(query), limits);
      return readHostTop((await call).json, address);
    },
  });

  readonly commandReboot: RebootPorts['ask'] = async ({ nodeId, address }, command) => {
    const limits = { timeoutMs: this.#timeoutMs(agentMethods.CommandReboot) };
    const call = this.#serviceChannel(address, nodeId).unary(this.#proto.agent.CommandReboot, asJson(command), limits);
    return readRebootFacts((await call).json, address);
  };

  /** Fails the active calls to this address with 'unavailable' and closes the connection. */
  closeConnection(address: string): void {
    for (const channel of this.#channels.get(address)?.values() ?? []) channel.close();
    this.#channels.delete(address);
  }

  closeAll(): void {
    for (const address of [...this.#channels.keys()]) this.closeConnection(address);
    for (const channel of this.#serviceChannels.values()) channel.close();
    this.#serviceChannels.clear();
  }

  #serviceChannel(address: string, nodeId: string): Channel {
    const key = `${nodeId}@${address}`;
    const settings = { ...this.#options.channel, nodes: [nodeId], maxReceiveBytes: maxInstanceAnswerBytes };
    return this.#serviceChannels.getOrInsertComputed(key, () => createChannel(address, this.#options.tls, settings));
  }

  #channel(address: string, nodeId: string | undefined): Channel {
    const there = this.#channels.get(address);
    const open = there?.get(nodeId);
    if (open !== undefined) return open;
    const nodes = nodeId === undefined ? undefined : [nodeId];
    const channel = createChannel(address, this.#options.tls, { ...this.#options.channel, nodes });
    this.#channels.set(address, new Map([...(there ?? []), [nodeId, channel]]));
    return channel;
  }

  #timeoutMs(row: { timeoutMs: number }): number {
    return this.#options.callTimeoutMs ?? row.timeoutMs;
  }

  async #healthCheck(channel: Channel, timeoutMs: number, withServices: boolean): Promise<NodeHealth> {
    const reply = await channel.unary(this.#proto.agent.HealthCheck, { withServices }, { timeoutMs });
    return readNodeHealth(reply.json, channel.address);
  }

  async #executeTask(channel: () => Channel, task: Task, signal: AbortSignal | undefined): Promise<TaskResult> {
    const stdout = createTail(maxCollectedBytes);
    const stderr = createTail(maxCollectedBytes);
    const output: TaskOutput = { onStdout: stdout.add, onStderr: stderr.add, ...(signal ? { signal } : {}) };
    const result = await this.#executeTaskStream(channel, task, output);
    return { ...result, stdout: stdout.text(), stderr: stderr.text() };
  }

  async #executeTaskStream(
    open: () => Channel,
    task: Task,
    output: TaskOutput,
  ): Promise<Omit<TaskResult, 'stdout' | 'stderr'>> {
    const { argv, cwd = '', env = {}, timeoutMs, stdin = new Uint8Array() } = task;
    const marginMs = this.#timeoutMs(agentMethods.ExecuteTask);
    const limits = { timeoutMs: (timeoutMs || defaultTaskTimeoutMs) + marginMs, signal: output.signal };
    const request = { argv, cwd, env, timeoutMs, stdin };
    const channel = open();
    const { address } = channel;
    const call = await channel.serverStream(this.#proto.agent.ExecuteTask, request, limits);
    let status: TaskStatusMessage | undefined;
    try {
      status = await readEvents(call, output);
    } catch (error) {
      throw fromStatus(error, address);
    }
    return resultOf(status, argv[0] ?? '', address);
  }
}
