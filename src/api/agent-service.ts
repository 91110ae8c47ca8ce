/** The gRPC handlers of AgentService: tasks, health checks, drains and transfers. All effects are injected. */
import { PassThrough, type Readable, Writable } from 'node:stream';
import type { ServerDuplexStream, UntypedHandleCall } from '@grpc/grpc-js';
import type { TaskRegistry } from '../agent/node/task-registry.ts';
import { requireUpdateCommand } from '../agent/node/task-rights.ts';
import { errorLine } from '../base/process-output.ts';
import { checkServiceName } from '../base/service-names.ts';
import type { TaskStatus } from '../base/tasks/run.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import type { NodeHealth } from '../ports/agent.ts';
import type { Logger } from '../ports/logger.ts';
import type { Direction } from '../ports/transfer.ts';
import { listCapability } from '../release/exchange.ts';
import { serveBuilds } from './build-call.ts';
import { callerGone, callerOf, fail, handlersOf, send, serverStream, unary } from './calls.ts';
import type { Identity } from './identity.ts';
import { type AgentContext, agentMethods } from './methods.ts';
import { serveMovingData } from './move-call.ts';
import { needTransferRight } from './node-services.ts';
import { serveOneOffs } from './one-off-call.ts';
import type {
  DrainReplyMessage,
  DrainRequestMessage,
  HealthCheckReplyMessage,
  HealthCheckRequestMessage,
  TaskEventInput,
  TaskRequestMessage,
  TaskStatusMessage,
  TransferChunkMessage,
  TransferEndMessage,
} from './proto.ts';
import { documentFor } from './redact.ts';
import { checkHash, checkSafeInteger, checkText, checkUpdateId } from './request-checks.ts';
import { writeInChunks } from './transfer-client.ts';

/** The server side of a transfer: serveRelease in src/release/transfer.ts. */
type ServeRsync = (options: {
  direction: 'pull' | 'push';
  base: string;
  hash: string;
  capabilities: string;
  input: Readable;
  output: Writable;
  signal: AbortSignal;
}) => Promise<{ exitCode: number; stderr: string }>;

export interface AgentDeps extends AgentContext {
  /** The node's base directory. */
  base: string;
  tasks: TaskRegistry;
  /** `forNode` is true if another node asks, as the leader does twice a second during an update. */
  health: (forNode: boolean) => Promise<NodeHealth> | NodeHealth;
  /** The part of its health that every command of a client asks for. Default: the client gets all of it. */
  self?: Pick<NodeHealth, 'nodeId' | 'release'>;
  /** The summaries of its services. Default: they are not reported. */
  instances?: () => object;
  /** Begins or ends the drain; throws 'stale-epoch' for a former leader. */
  drain: (request: DrainRequestMessage) => Promise<DrainReplyMessage> | DrainReplyMessage;
  /** Throws ClusterError 'denied' if the node has no need for this release. */
  needFetchRight: (nodeId: string, hash: string) => Promise<void>;
  serveRsync: ServeRsync;
  /** After a push: verifies the tree that arrived and installs it. */
  finishPush: (hash: string) => Promise<void>;
  logger: Logger;
}

function wireStatus(status: TaskStatus): TaskStatusMessage {
  return {
    exitCode: status.exitCode ?? 0,
    signal: status.signal ?? '',
    timedOut: status.timedOut,
    spawnError: status.spawnError,
  };
}

function executeTask(deps: AgentDeps): UntypedHandleCall {
  return serverStream<TaskRequestMessage, TaskEventInput>(deps.logger, async (call, signal) => {
    const { argv, cwd, env, timeoutMs, stdin } = call.request;
    checkText('argv', argv.join(' '), 1 << 20);
    if (callerOf(call).role === 'node') requireUpdateCommand(call.request);
    const deliver = async (event: TaskEventInput): Promise<void> => {
      if (!(await send(call, event))) throw new ClusterError('unavailable', 'the caller disconnected');
    };
    const status = await deps.tasks.run(
      { argv, cwd, env, timeoutMs, stdin },
      { onStdout: (stdout) => deliver({ stdout }), onStderr: (stderr) => deliver({ stderr }), signal },
    );
    await send(call, { status: wireStatus(status) });
  });
}

function healthCheck(deps: AgentDeps): UntypedHandleCall {
  return unary<HealthCheckRequestMessage, Partial<HealthCheckReplyMessage>>(deps.logger, async (request, caller) => {
    if (request.releaseOnly && deps.self) return { json: documentFor(caller, deps.self) };
    const services = request.withServices ? { services: deps.instances?.() } : {};
    const health = { ...(await deps.health(caller.role === 'node')), ...services };
    return {
      healthy: health.healthy,
      reasons: health.reasons,
      incarnation: health.incarnation,
      buildHash: health.release.buildHash,
      appliedIndex: health.appliedIndex ?? 0,
      // Nodes get the full document, because the leader copies it into the update's record.
      json: caller.role === 'node' ? JSON.stringify(health) : documentFor(caller, health),
    };
  });
}

function drain(deps: AgentDeps): UntypedHandleCall {
  return unary<DrainRequestMessage, DrainReplyMessage>(deps.logger, (request) => {
    checkUpdateId(request.updateId);
    checkSafeInteger('epoch', request.epoch);
    return deps.drain(request);
  });
}

type TransferCall = ServerDuplexStream<TransferChunkMessage, TransferChunkMessage>;

/** Splits a transfer into its opening message and a stream of the caller's bytes. */
function receive(call: TransferCall): { input: PassThrough; opened: Promise<TransferChunkMessage> } {
  const input = new PassThrough();
  const opened = new Promise<TransferChunkMessage>((resolve, reject) => {
    let first = true;
    call.on('data', (message: TransferChunkMessage) => {
      if (first) {
        first = false;
        resolve(message);
      } else if (message.data === undefined) {
        input.destroy(new ClusterError('usage', 'a transfer may contain only data after its first message'));
      } else if (!input.destroyed && !input.write(message.data)) {
        call.pause();
      }
    });
    input.on('drain', () => call.resume());
    call.on('end', () => {
      input.end();
      reject(new ClusterError('usage', 'a transfer must begin with `open`'));
    });
    call.once('cancelled', () => {
      input.destroy();
      reject(new ClusterError('unavailable', 'the caller disconnected'));
    });
  });
  return { input, opened };
}

function sendingStream(call: TransferCall): Writable {
  return new Writable({
    write: writeInChunks(async (data) => {
      if (!(await send(call, { data }))) throw new ClusterError('unavailable', 'the caller disconnected');
    }),
  });
}

function checkOpen(message: TransferChunkMessage): { direction: 'pull' | 'push'; hash: string; capabilities: string } {
  const { open } = message;
  if (!open) throw new ClusterError('usage', 'a transfer must begin with `open`');
  if (open.direction !== 'PULL' && open.direction !== 'PUSH') {
    throw new ClusterError('usage', 'invalid transfer direction', {
      seen: String(open.direction),
      wanted: 'PULL or PUSH',
    });
  }
  checkHash(open.buildHash);
  if (open.service !== '' && open.rsyncCapabilities !== listCapability)
    throw new ClusterError('usage', 'the release of a service travels as a list', { wanted: listCapability });
  // This is the only part of the caller's argv that reaches the serving rsync, so allow only letters.
  if (open.service === '' && !/^[A-Za-z]{0,32}$/.test(open.rsyncCapabilities)) {
    throw new ClusterError('usage', 'invalid rsync capabilities', {
      seen: JSON.stringify(open.rsyncCapabilities.slice(0, 100)),
      wanted: 'at most 32 letters',
    });
  }
  return {
    direction: open.direction === 'PULL' ? 'pull' : 'push',
    hash: open.buildHash,
    capabilities: open.rsyncCapabilities,
  };
}

/** The releases that a transfer reads or adds to: those of claudecluster, or those of one service. */
interface Releases {
  needRight(caller: Identity, direction: Direction, hash: string): Promise<void>;
  serve(options: Omit<Parameters<ServeRsync>[0], 'base'>): Promise<TransferEndMessage>;
  finishPush(hash: string): Promise<void>;
}

/** Throws ClusterError 'usage' if the method does not serve this `service`. */
type SelectReleases = (deps: AgentDeps, service: string) => Releases;

const ownReleases: SelectReleases = (deps, service) => {
  if (service !== '') throw new ClusterError('usage', 'the release of a service requires TransferService');
  return {
    needRight: async ({ role, name }, _direction, hash) => {
      if (role === 'node') await deps.needFetchRight(name, hash);
    },
    serve: (options) => deps.serveRsync({ ...options, base: deps.base }),
    finishPush: (hash) => deps.finishPush(hash),
  };
};

const serviceReleases: SelectReleases = ({ services }, service) => {
  checkServiceName(service);
  return {
    needRight: (caller, direction) => needTransferRight(services, caller, service, direction),
    serve: (options) => services.serveTransfer(service, options),
    finishPush: (hash) => services.finishPush(service, hash),
  };
};

async function serveTransfer(deps: AgentDeps, select: SelectReleases, call: TransferCall): Promise<void> {
  const signal = callerGone(call);
  const { input, opened } = receive(call);
  const output = sendingStream(call);
  // The users of these streams handle their errors. Without a listener, an error would crash the process.
  input.on('error', () => {});
  output.on('error', () => {});
  const first = await opened;
  const wanted = checkOpen(first);
  const releases = select(deps, first.open?.service ?? '');
  const caller = callerOf(call);
  if (wanted.direction === 'push' && caller.role === 'node') {
    const next = 'use the certificate of an operator or a deployer';
    throw new ClusterError('denied', `node ${caller.name} may not push releases; nodes may only fetch them`, { next });
  }
  await releases.needRight(caller, wanted.direction, wanted.hash);
  let end = await releases.serve({ ...wanted, input, output, signal });
  if (signal.aborted) return;
  if (wanted.direction === 'push' && end.exitCode === 0) {
    try {
      await releases.finishPush(wanted.hash);
    } catch (error) {
      end = { exitCode: 1, stderr: errorLine(asClusterError(error)) };
    }
  }
  await send(call, { end });
  call.end();
}

function transfer(deps: AgentDeps, select: SelectReleases): (call: TransferCall) => void {
  return (call) => {
    serveTransfer(deps, select, call).catch((error: unknown) => {
      deps.logger.warn({ error: String(error) }, 'transfer failed');
      fail(call, error);
    });
  };
}

/** Handlers of AgentService, for createGrpcServer. */
export function createAgentService(deps: AgentDeps): Record<keyof typeof agentMethods, UntypedHandleCall> {
  return {
    ...handlersOf(agentMethods, deps, deps.logger),
    ExecuteTask: executeTask(deps),
    HealthCheck: healthCheck(deps),
    Drain: drain(deps),
    RunCommand: serveOneOffs(deps.services.run, deps.logger),
    RunBuild: serveBuilds(deps.services.build, deps.logger),
    ReadMovingData: serveMovingData(deps.services.admitMove, deps.logger),
    Transfer: transfer(deps, ownReleases),
    TransferService: transfer(deps, serviceReleases),
  };
}
