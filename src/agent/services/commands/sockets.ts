/** Connects the daemon to a program in a sandbox. */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { shortPath } from '../../../base/line-socket.ts';
import { asClusterError } from '../../../errors.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { ServiceHost } from '../../../services/service-host.ts';

/** Returns null if nothing listens. */
export async function connectTo(path: string): Promise<Socket | null> {
  const short = shortPath(path);
  const socket = connect(short.path).on('error', () => {});
  return once(socket, 'connect')
    .then(
      () => socket,
      () => null,
    )
    .finally(short.done);
}

/** Requests wait during the last pass of a move, so the first polls are quick. */
export const pollMsAfter = (waitedMs: number): number => Math.min(1_000, 10 + waitedMs / 100);

/** Returns null if the task has ended. Throws ClusterError. */
export async function connectToStep(
  { host, clock }: { host: Pick<ServiceHost, 'snapshotTask' | 'runSocket'>; clock: Clock },
  service: string,
  id: string,
  signal?: AbortSignal,
): Promise<Socket | null> {
  const startMs = clock.nowMs();
  while (!signal?.aborted) {
    const status = await host.snapshotTask?.(service, id);
    if (status?.state !== 'running' || host.runSocket === undefined) return null;
    const socket = await connectTo(host.runSocket(service, id));
    if (socket !== null) return socket;
    await clock.sleep(pollMsAfter(clock.nowMs() - startMs), signal);
  }
  throw asClusterError(signal?.reason);
}
