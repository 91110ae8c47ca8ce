/** Calls from one process of the simulated cluster to the agents of other nodes: over the network, as it is at that moment. */

import { readNodeHealth } from '../../src/api/documents.ts';
import { ClusterError } from '../../src/errors.ts';
import type { AgentClient, ClientPool, NodeHealth } from '../../src/ports/agent.ts';
import { ownError } from './own-error.ts';
import { countCall, createBatch, type Proc } from './scheduler.ts';
import type { Daemon, Host, World } from './types.ts';

type Batch = ReturnType<typeof createBatch>;

export function clientPoolOf(world: World, proc: Proc): ClientPool {
  const { net, sched } = world;
  const batch = createBatch(sched, () => net.latencyMs() + net.latencyMs());
  const client = (host: Host): AgentClient => ({
    healthCheck: (timeoutMs) =>
      quickHealthCheck(world, proc, host, batch) ??
      call(world, proc, host, timeoutMs, '', (daemon, answer) => {
        const read = healthOf(world, daemon);
        answer(read);
      }),
    drain: (draining, updateId, epoch) =>
      call(world, proc, host, 5_000, 'drain', (daemon, answer) => {
        const { side } = daemon;
        const drained = world.sched.as(daemon.proc, () => side.answerDrain(world, daemon, draining, updateId, epoch));
        void drained.then((value) => answer(() => overWire(value)));
      }),
    executeTask: (task) =>
      call(world, proc, host, task.timeoutMs + 5_000, task.argv[2] ?? '', (daemon, answer) =>
        daemon.side.answerTask(world, daemon, task, (value) => answer(() => overWire(value))),
      ),
  });
  const clients = new Map<string, AgentClient>();
  return {
    getConnection: (address) => {
      const known = clients.get(address);
      if (known !== undefined) return known;
      const host = world.hosts.find((one) => one.address === address);
      if (host === undefined) throw new ClusterError('not-found', `no node at ${address}`);
      const made = client(host);
      clients.set(address, made);
      return made;
    },
    closeConnection: () => undefined,
  };
}

/** Captures the current health. In a mixed world the caller's version parses it from JSON. */
function healthOf(world: World, daemon: Daemon): () => NodeHealth {
  const health = world.sched.as(daemon.proc, () => daemon.side.answerHealth(world, daemon));
  if (!globalThis.simMixed) return () => health;
  const text = JSON.stringify(health);
  return () => readNodeHealth(text, daemon.host.address);
}

/** Passes a value through JSON and converts an error to the caller's version. */
function overWire<T>(value: () => T): T {
  if (!globalThis.simMixed) return value();
  try {
    return JSON.parse(JSON.stringify(value())) as T;
  } catch (thrown) {
    throw ownError(thrown);
  }
}

/** A health check in a single event. Returns null if the network or the node could lose or delay it. */
function quickHealthCheck(world: World, proc: Proc, host: Host, batch: Batch): Promise<NodeHealth> | null {
  const { net } = world;
  if (net.loss > 0 || net.delay > 0 || net.blocked.size > 0) return null;
  if (host.daemon === null || host.daemon.proc.frozenUntil > 0) return null;
  countCall(proc);
  return new Promise((resolve, reject) => {
    const answerHealthCheck = (): void => {
      const { daemon } = host;
      if (daemon === null || !daemon.listening) {
        reject(new ClusterError('unavailable', `connection to ${host.id} refused`));
      } else resolve(healthOf(world, daemon)());
    };
    batch(proc, answerHealthCheck);
  });
}

/** Carries a call to the daemon that listens there when it arrives; a frozen one gets it when it wakes up. */
export function call<T>(
  world: World,
  proc: Proc,
  host: Host,
  timeoutMs: number,
  command: string,
  serve: (daemon: Daemon, answer: (value: () => T) => void) => void,
): Promise<T> {
  countCall(proc);
  const arrive = (answer: (value: () => T) => void, refuse: () => void, hang: () => void): void => {
    const daemon = host.daemon;
    if (!host.up) {
      hang();
      return;
    }
    if (daemon === null || !daemon.listening) {
      refuse();
      return;
    }
    // An exiting process resets its connections; a host without power does not respond.
    const broken = (): void => (host.up ? refuse() : hang());
    daemon.broken.add(broken);
    const alive = (value: () => T): void => {
      daemon.broken.delete(broken);
      if (!daemon.proc.dead) answer(value);
    };
    if (daemon.proc.frozenUntil > world.sched.now()) {
      hang();
      world.sched.after(daemon.proc, 0, () => serve(daemon, alive));
      return;
    }
    serve(daemon, alive);
  };
  return world.net.call<T>(proc, host.id, timeoutMs, arrive, command);
}
