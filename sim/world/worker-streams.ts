/**
 * Streams from workers to voters (design/membership.md). The voter's end is the real code. The worker makes one call
 * per report, and switches voters if its voter closes the stream, exits or does not respond.
 */
import { createAttached } from '../../src/cluster/members/attached.ts';
import type { NodeInfo } from '../../src/ports/membership.ts';
import { call } from './client-pool.ts';
import { type BeatRecord, clockOf, loggerOf, membershipOf } from './ports.ts';
import type { Daemon, Stream, WorkerStreams, World } from './types.ts';

/** How long one report may take, ms. */
const reportMs = 1_000;

/** Returns null if the cluster has no workers. */
export function acceptWorkerStreams(world: World, daemon: Daemon): WorkerStreams | null {
  const { host, proc, store, ending } = daemon;
  if (!world.hosts.some(({ role }) => role === 'worker')) return null;
  const membership = membershipOf(world, store);
  const listeners = new Set<() => void>();
  let seen: NodeInfo[] = [];
  const attached = createAttached({
    nodeId: host.id,
    store,
    clock: clockOf(world, host, proc),
    logger: loggerOf(world, host.id),
    lease: () => (daemon.lease?.alive() === true ? daemon.lease : null),
    onLease: (listener) => {
      daemon.leaseListeners.add(listener);
      return () => daemon.leaseListeners.delete(listener);
    },
    membership: {
      ...membership,
      lastView: () => ({ nodes: seen, ageMs: 0 }),
      onChange: (listener) => {
        const notify = (): void => listener(seen);
        listeners.add(notify);
        return () => listeners.delete(notify);
      },
    },
    isNamed: () => true,
    // Only 0.9.0 reads this.
    ...{ protocol: () => globalThis.simVersion.protocol.max },
    news: () => ({ voters: [], holders: [] }),
  });
  void attached.run(ending.signal);
  return {
    attached,
    look: () =>
      void membership.getAllNodes().then(
        (nodes) => {
          seen = nodes;
          for (const listener of listeners) listener();
        },
        () => undefined, // The next heartbeat retries.
      ),
  };
}

/** Sends a report to the worker's voter, attaching to one if needed. Returns false if no voter accepted it. */
export async function report(world: World, daemon: Daemon, record: BeatRecord): Promise<boolean> {
  const { host, proc } = daemon;
  const stream = daemon.stream ?? attach(world, daemon);
  if (stream === null) return false;
  const { voter, attachment } = stream;
  daemon.stream = stream;
  try {
    await call(world, proc, voter.host, reportMs, '', (answering, answer: (value: () => void) => void) => {
      if (answering !== voter) return answer(gone);
      const recorded = world.sched.as(voter.proc, () => attachment.report(record));
      recorded.then(
        () => answer(() => undefined),
        () => answer(gone),
      );
    });
    return true;
  } catch {
    if (daemon.stream === stream) daemon.stream = null;
    leave(world, host.id, stream, false);
    return false;
  }
}

const gone = (): never => {
  throw new Error('the stream has ended');
};

/** Attaches to a random reachable voter. */
function attach(world: World, daemon: Daemon): Stream | null {
  const able = world.hosts.filter(
    ({ id, daemon: voter }) => voter?.hearing != null && voter.listening && world.net.both(daemon.host.id, id),
  );
  if (able.length === 0) return null;
  const voter = world.timing.pick(able).daemon as Daemon;
  try {
    const attachment = world.sched.as(voter.proc, () => voter.hearing?.attached.attach(daemon.host.id));
    return attachment === undefined ? null : { voter, attachment };
  } catch {
    return null; // It has no lease, or is stopping.
  }
}

/** Closes the stream. A running voter notices shortly afterwards. */
export function leave(world: World, nodeId: string, { voter, attachment }: Stream, goodbye: boolean): void {
  world.sched.after(voter.proc, world.net.latencyMs(), () => {
    world.trace.line(`${voter.host.id}: the stream of ${nodeId} is over`);
    void attachment.close(goodbye);
  });
}
