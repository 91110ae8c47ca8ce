/** How a move goes from phase to phase, and what that does to the definition of each of its services. Pure. */
import { partialCopyId, pastMovesMax } from '../../../ports/moves.ts';
import type { Definition } from '../../model/definition.ts';
import { heldMsMax, type MoveFigures } from './api.ts';
import { type LeftCopy, type Move, type Moves, moveCommand, pastMovesOf } from './state.ts';

export type Moving = Definition & { move: Moves };

/** How one phase has ended. */
export type Outcome =
  | ({ kind: 'done' } & MoveFigures & Partial<Pick<Move, 'deployments' | 'countSeries'>>)
  | ({ kind: 'failed'; why: string; next: string } & Partial<Pick<Move, 'deployments' | 'isAborted'>>)
  /** The record comes from a backup, so the hosts may have got further. */
  | { kind: 'recovered' };

/** Bounds the size of the definition. The oldest ones that have left are forgotten first. */
const leftHostsMax = 10;

/** @param at the time, ISO 8601 */
export function advance(move: Move, outcome: Outcome, at: string): Move {
  if (outcome.kind === 'recovered') return afterRecovery(move);
  if (outcome.kind === 'failed') return afterFailure(move, outcome);
  const { kind: _, ...figures } = outcome;
  return afterSuccess({ ...move, ...figures }, at);
}

function afterSuccess(move: Move, at: string): Move {
  switch (move.phase) {
    case 'copying':
      if (move.usesOldCopy) return { ...move, phase: 'swapping' };
      return isTooSlow(move) ? asTooSlow(move) : { ...move, phase: 'stopping', pausedAt: at };
    case 'stopping':
      return { ...move, phase: 'sealing' };
    case 'sealing':
      return { ...move, phase: 'swapping' };
    case 'swapping':
      return { ...move, phase: 'starting' };
    case 'starting':
      return { ...move, phase: 'moved' };
    default:
      return { ...move, phase: 'failed' };
  }
}

const isTooSlow = ({ predictedMs = 0, acceptDowntime, services, stopped }: Move): boolean =>
  predictedMs > heldMsMax && acceptDowntime !== true && stopped.length < services.length;

function asTooSlow(move: Move): Move {
  const { services, to, predictedMs = 0 } = move;
  const why = `requests would wait for about ${Math.round(predictedMs / 1000)}s, and most clients give up after ${heldMsMax / 1000}s`;
  const next = `try again when it writes less and has no slow request open, or run ${moveCommand(services.at(-1) ?? '', `--to ${to} --accept-downtime`)}`;
  return { ...move, phase: 'too-slow', why, next };
}

function afterFailure(move: Move, { kind: _, ...failure }: Extract<Outcome, { kind: 'failed' }>): Move {
  switch (move.phase) {
    case 'copying':
      return { ...move, ...failure, phase: 'failed' };
    case 'stopping':
    case 'sealing':
      // This record excludes the switch. Only then may the source lose its seal.
      return { ...move, ...failure, phase: 'reverting' };
    case 'reverting':
      return {
        ...move,
        phase: 'failed',
        sourceMayBeDown: true,
        why: `${move.why}. Afterwards, ${failure.why}`,
        next: failure.next,
      };
    default:
      return { ...move, ...failure, phase: 'unhealthy' };
  }
}

/** It removes no seal, because the target may have had the data since. */
function afterRecovery(move: Move): Move {
  const { phase, services, to } = move;
  const service = services.at(-1) ?? '';
  const why = 'the cluster was recovered during this move';
  if (phase === 'starting') return { ...move, phase: 'unhealthy', why, next: `\`claudecluster start ${service}\`` };
  const next = `unless ${service} runs, run ${moveCommand(service, `--to ${to}`)}`;
  return { ...move, phase: 'failed', sourceMayBeDown: true, why, next };
}

/** Returns the definition of one of its services with the new record. */
export function withMove(before: Moving, next: Move, at: string): Moving {
  const { latest } = before.move;
  const definition = { ...before, move: { ...before.move, latest: next } };
  if (next.phase === latest.phase) return definition;
  if (next.phase === 'swapping') return afterSwitch(definition, next, at);
  // The swap has left the directory that the target had before, which is empty.
  if (next.phase === 'starting' && !next.usesOldCopy) return withCopy(definition, emptyCopy(next.id, next.to, at));
  if (latest.phase === 'reverting' && next.sourceMayBeDown)
    return { ...definition, ...awaitingStart(next, before.name, next.from) };
  // The last pass may have completed the copy, which then has the move's id.
  if (latest.phase === 'sealing') return withCopy(definition, { ...emptyCopy(next.id, next.to, at), state: 'partial' });
  return definition;
}

/** If the move cannot start the service, the leader does so later, as for any host that has missed a start. */
function awaitingStart(
  move: Move,
  service: string,
  nodeId: string,
): Pick<Definition, 'stopped' | 'missed' | 'attempts'> {
  const stopped = move.stopped.includes(service);
  return { stopped, missed: stopped ? [] : [nodeId], attempts: [] };
}

const emptyCopy = (id: string, nodeId: string, at: string): LeftCopy => ({
  id,
  nodeId,
  state: 'old',
  path: null,
  at,
  release: null,
});

/** Lists the partial copy before the first pass, so that no failure leaves it unknown. */
export const withPartialCopy = (definition: Moving, nodeId: string, at: string): Moving =>
  withCopy(definition, { ...emptyCopy(partialCopyId, nodeId, at), state: 'partial' });

function withCopy(definition: Moving, copy: LeftCopy): Moving {
  const others = definition.move.copies.filter(({ id, nodeId }) => id !== copy.id || nodeId !== copy.nodeId);
  return { ...definition, move: { ...definition.move, copies: [...others, copy] } };
}

/** The recorded switch: from here on, the target is the service's only host, and has its data. */
export function afterSwitch(before: Moving, move: Move, at: string): Moving {
  const { id, from, to, usesOldCopy } = move;
  const { name, hosts, dataOn, databaseOn, installedOn = [], current } = before;
  const usedUp = usesOldCopy ? move.targetSeals[name] : partialCopyId;
  // The swap also lifts the seal of a discarded copy.
  const isUsedUp = (copy: LeftCopy): boolean =>
    copy.id === usedUp || (copy.state === 'discarded' && copy.id === move.targetSeals[name]);
  const copies = before.move.copies.filter((copy) => copy.nodeId !== to || !isUsedUp(copy));
  if (!usesOldCopy) copies.push({ id, nodeId: from, state: 'sealed', path: null, at, release: current });
  const earlier = before.move.formerHosts.filter(({ nodeId }) => nodeId !== from && nodeId !== to);
  const forgotten = earlier.filter(({ state }) => state === 'left').slice(0, -leftHostsMax);
  const formerHosts: Moves['formerHosts'] = [
    ...earlier.filter((host) => !forgotten.includes(host)),
    { nodeId: from, state: usesOldCopy ? 'left' : 'forwards' },
  ];
  const past = [...pastMovesOf(before), ...(usesOldCopy ? [] : [{ from, to, at }])].slice(-pastMovesMax);
  return {
    ...before,
    hosts: { names: [to], roles: [], ...(hosts.byData && { byData: true }) },
    ...(dataOn && { dataOn: [to] }),
    ...(databaseOn !== undefined && { databaseOn: to }),
    installedOn: [...new Set([...installedOn, to])],
    ...awaitingStart(move, name, to),
    move: { latest: move, formerHosts, copies, past },
  };
}
