/** Sends a node's heartbeats and tracks its actual health. */
import { keys } from '../../src/base/store-keys.ts';
import { readTrial, writeHealthyMarker } from '../../src/guard/trial/trial-view.ts';
import { reasonsOf } from './agent.ts';
import { type BeatRecord, clockOf } from './ports.ts';
import type { SimLease } from './store.ts';
import { textOf } from './texts.ts';
import type { Daemon, World } from './types.ts';
import { report } from './worker-streams.ts';

/**
 * Sends one heartbeat. A voter renews its lease and writes its record. A worker reports to a voter.
 */
export function beat(world: World, daemon: Daemon): void {
  const { host, proc } = daemon;
  beatIn(world, daemon, world.heartbeatMs + world.timing.int(0, 20));
  if (host.role === 'voter') {
    writeSelf(world, daemon);
    return;
  }
  if (daemon.stopping) return;
  const seq = daemon.seq + 1;
  const record = recordOf(world, daemon, seq, '');
  // An unchanged report is not written, so the model's own `writtenMs` must not make it differ.
  const isWritten = record.trial !== null || record.status !== 'active';
  void report(world, daemon, isWritten ? record : { ...record, writtenMs: 0 }).then((heard) => {
    if (proc.dead) return;
    if (heard) wasWritten(world, daemon, seq);
    else noteHealth(world, daemon);
  });
}

/** Schedules the next heartbeat and cancels the pending one. */
function beatIn(world: World, daemon: Daemon, ms: number): void {
  daemon.nextBeat += 1;
  const mine = daemon.nextBeat;
  world.sched.after(daemon.proc, ms, () => {
    if (daemon.nextBeat === mine) beat(world, daemon);
  });
}

function writeSelf(world: World, daemon: Daemon): void {
  const { host } = daemon;
  const { store } = world;
  if (!store.available(host.id, true) || world.net.lost()) {
    if (daemon.lease !== null && !daemon.lease.alive()) loseLease(daemon);
    noteHealth(world, daemon);
    return;
  }
  store.expire();
  if (daemon.lease === null || !store.renew(daemon.lease.id)) {
    if (daemon.lease !== null) loseLease(daemon);
    daemon.lease = grantLease(world);
    for (const listener of daemon.leaseListeners) listener();
  }
  daemon.lease.renewedAtMs = world.sched.now();
  const seq = daemon.seq + 1;
  store.put(keys.node(host.id), textOf(recordOf(world, daemon, seq, daemon.lease.id)), daemon.lease.id);
  wasWritten(world, daemon, seq);
  daemon.hearing?.look();
}

function wasWritten(world: World, daemon: Daemon, seq: number): void {
  daemon.seq = seq;
  daemon.lastBeatMs = world.sched.now();
  noteHealth(world, daemon);
}

function recordOf(world: World, daemon: Daemon, seq: number, leaseId: string): BeatRecord {
  const { host } = daemon;
  const { buildHash, version, gitCommit } = daemon.build.version;
  return {
    nodeId: host.id,
    incarnation: daemon.incarnation,
    seq,
    leaseId,
    heartbeatMs: world.heartbeatMs,
    leaseMs: world.leaseMs,
    address: host.address,
    role: host.role,
    status: daemon.draining || daemon.stopping ? 'draining' : 'active',
    release: { buildHash, version, gitCommit },
    trial: host.disk.root.entries.has('trial.json') ? (readTrial(host.base)?.release ?? null) : null,
    ...(daemon.look.lastResult().damage.length > 0 ? { damaged: true } : {}),
    healthy: reasonsOf(world, daemon).length === 0,
    protocol: daemon.side.protocol,
    memberId: null,
    writtenMs: world.sched.now(),
  };
}

function loseLease(daemon: Daemon): void {
  daemon.lease?.lose();
  daemon.lease = null;
  for (const listener of daemon.leaseListeners) listener();
}

function grantLease(world: World): SimLease {
  const id = world.store.grant(world.leaseMs);
  const gone = new AbortController();
  const lease: SimLease = {
    id,
    renewedAtMs: world.sched.now(),
    lost: gone.signal,
    alive: () => !gone.signal.aborted && world.sched.now() < lease.renewedAtMs + world.leaseMs,
    revoke: async () => world.store.revoke(id),
    lose: () => gone.abort(),
  };
  return lease;
}

/** Updates the actual health of this incarnation and the healthy marker that the guard reads. */
export function noteHealth(world: World, daemon: Daemon): void {
  const healthy = !daemon.proc.dead && reasonsOf(world, daemon).length === 0;
  // Other nodes read the health from the record, so publish it immediately.
  const hasChanged = healthy === (daemon.healthySinceMs === null);
  if (hasChanged) beatIn(world, daemon, 1);
  if (!healthy) {
    if (daemon.healthySinceMs !== null) daemon.illSinceMs = world.sched.now();
    daemon.healthySinceMs = null;
    return;
  }
  if (daemon.healthySinceMs === null) {
    daemon.healthySinceMs = world.sched.now();
    daemon.wasHealthy = true;
    world.checkers.daemonHealthy(daemon);
  }
  if (daemon.markerWritten) return;
  try {
    writeHealthyMarker(daemon.host.base, daemon.incarnation, daemon.release, clockOf(world, daemon.host, daemon.proc));
    daemon.markerWritten = true;
  } catch {
    // The disk is not writable. The next heartbeat retries.
  }
}
