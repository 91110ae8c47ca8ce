/** All checkers, in the order of the promises. `truth` comes first because it reports disk changes to the others. */
import type { Checker, World } from '../world/types.ts';
import { countMixedLeaders } from './mixed-leaders.ts';
import { checkGate } from './p1-gate.ts';
import { checkQuorum } from './p1-quorum.ts';
import { checkVoterChanges } from './p1-voters.ts';
import { checkDisk } from './p2-disk.ts';
import { checkRollback } from './p3-rollback.ts';
import { checkProof } from './p4-proof.ts';
import { checkLost } from './p5-lost.ts';
import { checkOnce } from './p5-once.ts';
import { checkFence } from './p6-fence.ts';
import { checkVerified } from './p7-verified.ts';
import { checkQuarantine } from './p10-quarantine.ts';
import { checkRecord } from './record.ts';
import { checkStaging } from './staging.ts';
import { createTruth } from './truth.ts';
import { checkWaves } from './waves.ts';

/** Returns one checker that forwards each event only to the checkers that handle it. */
export function createCheckers(world: World): Required<Checker> {
  const all: Checker[] = [
    createTruth(world),
    checkQuorum(world),
    checkGate(world),
    checkVoterChanges(world),
    checkDisk(world),
    checkRollback(world),
    checkProof(world),
    checkOnce(world),
    checkLost(world),
    checkFence(world),
    checkVerified(world),
    checkQuarantine(world),
    checkRecord(world),
    checkWaves(world),
    checkStaging(world),
    countMixedLeaders(world),
  ];
  return {
    diskChanged: toAll(all, 'diskChanged'),
    daemonStarts: toAll(all, 'daemonStarts'),
    daemonHealthy: toAll(all, 'daemonHealthy'),
    daemonEnded: toAll(all, 'daemonEnded'),
    restartAsked: toAll(all, 'restartAsked'),
    verbBegins: toAll(all, 'verbBegins'),
    verbEnds: toAll(all, 'verbEnds'),
    drained: toAll(all, 'drained'),
    trialBegins: toAll(all, 'trialBegins'),
    committed: toAll(all, 'committed'),
    trialOver: toAll(all, 'trialOver'),
    booted: toAll(all, 'booted'),
    storePut: toAll(all, 'storePut'),
    votersChanged: toAll(all, 'votersChanged'),
    faultHit: toAll(all, 'faultHit'),
    tick: toAll(all, 'tick'),
    atEnd: toAll(all, 'atEnd'),
  };
}

function toAll<K extends keyof Checker>(all: Checker[], what: K): Required<Checker>[K] {
  type Handler = (...about: unknown[]) => void;
  const handlers = all.flatMap((checker) => {
    const handler = checker[what] as Handler | undefined;
    return handler === undefined ? [] : [handler];
  });
  const dispatch: Handler = (...about) => {
    for (const handler of handlers) handler(...about);
  };
  return dispatch as Required<Checker>[K];
}
