/** Release verification on a node: the real watcher and the real hash, on the simulated disk. */
import { createReleaseVerifier, type ReleaseVerifier } from '../../src/daemon/release-verifier.ts';
import { ClusterError } from '../../src/errors.ts';
import { type VerificationResult, verifyNodeReleases } from '../../src/guard/commands/verify.ts';
import { findReleaseDamage } from '../../src/guard/trial/release-integrity.ts';
import { clockOf, loggerOf } from './ports.ts';
import { damaged } from './release-trees.ts';
import type { Proc } from './scheduler.ts';
import type { Host, World } from './types.ts';

type LastResult = ReturnType<ReleaseVerifier['lastResult']>;

/** Hashes the release, which takes its time. Throws as src/release/verify.ts does. */
export async function verifyOn(world: World, host: Host, proc: Proc, hash: string): Promise<void> {
  await world.sched.later(proc, world.timing.int(5, 60), () => undefined);
  if (damaged(host, hash) === 'missing') throw new ClusterError('not-found', `${hash}: missing`);
  const why = findReleaseDamage(host.base, hash);
  if (why !== '') throw new ClusterError('verify-failed', `${hash}: ${why}`);
}

const lastRotMs = (host: Host): number => Math.max(0, ...host.rotten.values());

export async function verifyAllOn(world: World, host: Host, proc: Proc): Promise<VerificationResult> {
  const rotAtMs = lastRotMs(host);
  const clock = clockOf(world, host, proc);
  const verifyRelease = (_base: string, hash: string): Promise<void> => verifyOn(world, host, proc, hash);
  const result = await verifyNodeReleases({
    base: host.base,
    nodeId: host.id,
    clock,
    bootId: host.bootId,
    verifyRelease,
  });
  // Damage counts as detected only if the verification finished and its result reached the disk.
  const noted = result.damaged.length === 0 || host.disk.find('/data/damaged.json') !== null;
  if (rotAtMs === lastRotMs(host) && noted) host.lookDue = false;
  if (host.daemon !== null) world.sched.after(host.daemon.proc, 2, () => host.onLooked());
  return result;
}

export function verificationWatchOf(
  world: World,
  host: Host,
  proc: Proc,
  { running, told }: { running: string; told: string | null },
): ReleaseVerifier {
  const [clock, logger] = [clockOf(world, host, proc), loggerOf(world, host.id)];
  // Both values are read often, so they are cached until the disk changes or a verification ends.
  let known: { version: number; why: string } | null = null;
  let seen: { version: number; atMs: number; result: LastResult } | null = null;
  /** The watcher handles a result in the turn in which the verification ends. */
  let endedAt = -1;
  const runVerification = async (): Promise<VerificationResult> => {
    const result = await verifyAllOn(world, host, proc);
    seen = null;
    endedAt = world.sched.turn();
    world.sched.after(proc, 1, () => {
      known = null;
    });
    return result;
  };
  const watch = createReleaseVerifier({
    base: host.base,
    running,
    clock,
    logger,
    damageAtStart: told,
    verifyAsRoot: runVerification,
    verifyHere: runVerification,
  });
  const why = (): string => {
    if (known?.version !== host.disk.version) {
      // Run as this host's process, because the result depends on its boot ID.
      known = { version: host.disk.version, why: world.sched.as(proc, watch.damaged) };
    }
    return known.why;
  };
  const lastResult = (): LastResult => {
    if (globalThis.simExact || world.sched.turn() === endedAt) return watch.lastResult();
    const nowMs = world.sched.now();
    if (seen?.version !== host.disk.version) {
      seen = { version: host.disk.version, atMs: nowMs, result: watch.lastResult() };
    }
    const { damage, lastLookMsAgo } = seen.result;
    return { damage, lastLookMsAgo: lastLookMsAgo === null ? null : lastLookMsAgo + nowMs - seen.atMs };
  };
  return { ...watch, damaged: why, lastResult };
}
