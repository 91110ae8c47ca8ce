/**
 * The daemon's part of a pass of a move. On the target it connects the step 'receive' to the source's daemon, which
 * admits it to the step 'send'. Neither daemon reads the bytes.
 */
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { errorLine } from '../../../base/process-output.ts';
import { asClusterError, ClusterError } from '../../../errors.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { Logger } from '../../../ports/logger.ts';
import { lostPeerCode, type MoveOrder } from '../../../ports/moves.ts';
import type { SnapshotTask } from '../../../ports/snapshots.ts';
import { encodeFrame } from '../../../services/one-off-protocol.ts';
import type { ServiceHost } from '../../../services/service-host.ts';
import { connectToStep, pollMsAfter } from './sockets.ts';

type Receive = MoveOrder & { does: 'receive' };

export interface MoveRelayDeps {
  nodeId: string;
  host: Pick<ServiceHost, 'snapshotTask' | 'runSocket'>;
  clock: Clock;
  logger: Logger;
  /**
   * Resolves once the source has admitted the stream, which may wait for its step. The function then relays until
   * either side ends. Both throw ClusterError; 'not-found' means that the source does not know the task.
   */
  openStream(
    from: Receive['from'],
    request: { service: string; sender: string },
    signal: AbortSignal,
  ): Promise<(local: Duplex) => Promise<void>>;
}

export interface MoveRelay {
  /** Call it when the leader has started a task. A repetition has no effect. */
  begin(service: string, id: string, task: SnapshotTask): void;
  /** Connects the node `caller` to the step of the task `sender`, once. Throws ClusterError. */
  admit(service: string, sender: string, caller: string, signal: AbortSignal): Promise<Socket>;
}

/** The leader starts both tasks at once, so the source may learn of its own this much later. */
const senderWaitMs = 45_000;
const rememberedTasks = 200;

async function reachSender(deps: MoveRelayDeps, service: string, { from, sender }: Receive, signal: AbortSignal) {
  const { clock } = deps;
  const startMs = clock.nowMs();
  for (;;) {
    try {
      return await deps.openStream(from, { service, sender }, signal);
    } catch (thrown) {
      const error = asClusterError(thrown);
      const waitedMs = clock.nowMs() - startMs;
      if (!['not-found', 'unavailable'].includes(error.code) || waitedMs >= senderWaitMs || signal.aborted) throw error;
      await clock.sleep(5 * pollMsAfter(waitedMs), signal);
    }
  }
}

async function pull(deps: MoveRelayDeps, service: string, id: string, task: Receive): Promise<void> {
  const { nodeId: source } = task.from;
  const local = await connectToStep(deps, service, id);
  if (local === null) return;
  const closed = new AbortController();
  local.once('close', () => closed.abort());
  const relay = await reachSender(deps, service, task, closed.signal).catch((thrown: ClusterError) => {
    const { code, message, detail } = thrown;
    const next = `check that ${deps.nodeId} reaches ${task.from.address}, and move again`;
    const error =
      code === lostPeerCode
        ? thrown
        : new ClusterError(code, `cannot read from ${source}: ${message}`, { ...detail, next });
    local.resume().end(encodeFrame('failed', errorLine(error)));
    throw error;
  });
  await relay(local).finally(() => local.destroy());
}

export function createMoveRelay(deps: MoveRelayDeps): MoveRelay {
  const { nodeId, logger } = deps;
  /** The latest tasks by service and id. `to` is the node that may still connect to a sender. */
  const begun = new Map<string, { to: string | null }>();
  return {
    begin(service, id, task) {
      const key = `${service} ${id}`;
      if ((task.does !== 'send' && task.does !== 'receive') || begun.has(key)) return;
      begun.set(key, { to: task.does === 'send' ? task.to : null });
      for (const old of [...begun.keys()].slice(0, -rememberedTasks)) begun.delete(old);
      if (task.does === 'send') return;
      pull(deps, service, id, task).catch((thrown: unknown) => {
        const fields = { service, from: task.from.nodeId, error: asClusterError(thrown).message };
        logger.warn(fields, 'the stream of a move has ended early, so its pass fails');
      });
    },
    async admit(service, sender, caller, signal) {
      const offer = begun.get(`${service} ${sender}`);
      if (offer === undefined) throw new ClusterError('not-found', `${nodeId} is not sending ${service}`, { nodeId });
      if (offer.to !== caller) {
        const seen = offer.to === null ? 'a pass has only one stream' : `${caller} is not the target of the move`;
        throw new ClusterError('denied', `${caller} may not read the data of ${service}`, { nodeId, seen });
      }
      offer.to = null;
      const step = await connectToStep(deps, service, sender, signal);
      if (step !== null) return step;
      throw new ClusterError(lostPeerCode, `lost the connection to ${nodeId}`, {
        seen: 'its task has ended',
        next: 'move again',
      });
    },
  };
}
