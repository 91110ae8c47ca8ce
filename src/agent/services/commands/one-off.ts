/** The daemon's part of a one-off command: it has the host start a process of the service, and relays its streams. */

import type { Socket } from 'node:net';
import { asClusterError, ClusterError } from '../../../errors.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { TaskStatus } from '../../../ports/snapshots.ts';
import { isDatabaseCommand } from '../../../services/database-import.ts';
import type { InstanceReport } from '../../../services/messages.ts';
import {
  type Command,
  commandToSend,
  type OneOffIo,
  type RunOneOff,
  readFrames,
  writeFrame,
} from '../../../services/one-off-protocol.ts';
import { describeOutOfMemory } from '../../../services/out-of-memory.ts';
import type { ServiceHost } from '../../../services/service-host.ts';
import { connectTo, connectToStep } from './sockets.ts';

export interface OneOffDeps {
  nodeId: string;
  host: ServiceHost;
  clock: Clock;
  /** It waits for a baseline of the queries that is in progress. */
  report(service: string): Promise<Pick<InstanceReport, 'oldProcess'>>;
}

/** How long the host may take to record why a run has ended without an exit code. */
export const resultWait = { polls: 300, everyMs: 200 };

const oldProcessPollMs = 100;

/** It needs neither a leader nor a quorum. */
export function createOneOffs(deps: OneOffDeps): RunOneOff {
  const { nodeId, host, clock } = deps;
  return async ({ service, ...request }, io) => {
    if (host.runSocket === undefined || !host.names().includes(service)) {
      const next = `see its hosts with \`claudecluster services show ${service}\``;
      throw new ClusterError('not-found', `${service} is not deployed on ${nodeId}`, { nodeId, next });
    }
    if ('stop' in request) return stop(deps, service, request.stop);
    const { onCopy, ...command } = request;
    if (onCopy !== undefined) return runOnCopy(deps, { service, id: onCopy }, command, io);
    await waitForOldProcess(deps, service, io.signal);
    const id = clock.randomId(8);
    const usesNoPassword = isDatabaseCommand(request.argv[0] ?? '');
    const outside = request.outside || usesNoPassword;
    const flags = { ...(outside && { outside }), ...(usesNoPassword && { usesNoPassword }) };
    await host.request(service, { verb: 'start-one-off', id, ...flags }).catch((thrown: unknown) => {
      const { code, message, detail } = asClusterError(thrown);
      throw new ClusterError(code, `cannot run a command on ${nodeId}: ${message}`, { ...detail, nodeId }, thrown);
    });
    const socket = await connectTo(host.runSocket(service, id));
    const exitCode = socket === null ? null : await relay(socket, id, command, io);
    if (exitCode !== null) return exitCode;
    if (io.signal.aborted) throw asClusterError(io.signal.reason);
    let status = await host.run(service, id);
    for (let poll = 0; status.state === 'running' && poll < resultWait.polls; poll += 1) {
      await clock.sleep(resultWait.everyMs);
      status = await host.run(service, id);
    }
    if (status.outOfMemory === undefined) {
      const detail = { nodeId, seen: status.why || status.state, next: `claudecluster logs ${service} --job run` };
      throw new ClusterError('unavailable', `the command ended on ${nodeId} without an exit code`, detail);
    }
    // The kernel has killed the process that would report it too.
    const why = describeOutOfMemory(status.outOfMemory);
    await io.stderr(Buffer.from(`claudecluster: killed: ${why}\n`));
    return 137;
  };
}

/** The leader has started the task. It ends with its client, also while it still prepares the copy. */
async function runOnCopy(
  deps: OneOffDeps,
  { service, id }: { service: string; id: string },
  command: Command,
  io: OneOffIo,
): Promise<number> {
  const { nodeId, host, clock } = deps;
  const readStatus = async (): Promise<TaskStatus> => (await host.snapshotTask?.(service, id)) ?? { state: 'none' };
  let exitCode: number | null = null;
  try {
    const socket = await connectToStep(deps, service, id, io.signal);
    exitCode = socket === null ? null : await relay(socket, id, command, io);
  } finally {
    if (io.signal.aborted) await host.request(service, { verb: 'stop-snapshot-task', id });
  }
  if (exitCode !== null) return exitCode;
  let status = await readStatus();
  for (let poll = 0; status.state === 'running' && !io.signal.aborted && poll < resultWait.polls; poll += 1) {
    await clock.sleep(resultWait.everyMs);
    status = await readStatus();
  }
  const { why, next } = 'why' in status ? status : { why: 'it has ended without an exit code', next: 'try again' };
  throw new ClusterError('refused', `the command on the copy of ${service} failed: ${why}`, { nodeId, next });
}

/** A command that follows a deployment may remove what the old release needs. A stuck process ends the wait. */
async function waitForOldProcess({ clock, report }: OneOffDeps, service: string, signal: AbortSignal): Promise<void> {
  // A command may be the means to repair a service whose files cannot be read.
  const isStopping = async (): Promise<boolean> =>
    (await report(service).catch(() => null))?.oldProcess?.state === 'stopping';
  while (!signal.aborted && (await isStopping())) await clock.sleep(oldProcessPollMs, signal);
  if (signal.aborted) throw asClusterError(signal.reason);
}

async function stop({ nodeId, host }: OneOffDeps, service: string, id: string): Promise<number> {
  const { state, why } = await host.run(service, id);
  if (state !== 'running') {
    const seen = state === 'none' ? 'the host does not know it' : `it has ended (${why || 'exit code 0'})`;
    throw new ClusterError('not-found', `run ${id} of ${service} is not running on ${nodeId}`, { nodeId, seen });
  }
  await host.request(service, { verb: 'stop-run', id });
  return 0;
}

/** Returns null if the socket closed before the exit code. Closing it ends the command. */
async function relay(socket: Socket, id: string, command: Command, io: OneOffIo): Promise<number | null> {
  const close = (): void => void socket.destroy();
  io.signal.addEventListener('abort', close);
  try {
    if (io.signal.aborted) return null;
    void writeFrame(socket, 'command', JSON.stringify(commandToSend(command)));
    for await (const { kind, data } of readFrames(socket)) {
      if (kind === 'stdout' || kind === 'stderr') await io[kind](data);
      if (kind === 'exit') return Number(data.toString()) & 255;
      if (kind !== 'started') continue;
      await io.started({ id, version: data.toString().slice(0, 64) });
      passInput(socket, io).catch(close);
    }
    return null;
  } finally {
    io.signal.removeEventListener('abort', close);
    close();
  }
}

async function passInput(socket: Socket, { input }: OneOffIo): Promise<void> {
  for await (const one of input) {
    if (socket.destroyed) return;
    if ('stdin' in one) await writeFrame(socket, 'stdin', one.stdin);
    else if ('resize' in one) await writeFrame(socket, 'resize', JSON.stringify(one.resize));
    else await writeFrame(socket, 'endOfInput');
  }
}
