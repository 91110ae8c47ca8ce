/**
 * The moves in a service's definition, and what they exclude. Services that move together have the same record, and one
 * transaction changes all of them. Pure.
 */
import { z } from 'zod';
import { type Refusal, refusal } from '../../../base/refusal.ts';
import type { PastMove } from '../../../ports/moves.ts';
import { type MovePhase, type MoveView, runningPhases } from './api.ts';

export interface Move extends Omit<MoveView, 'progress'> {
  /** In a later generation of the cluster, this record comes from a backup. */
  generation: number;
  /** By service: the earlier move that has sealed the target. */
  targetSeals: Record<string, string>;
  acceptDowntime?: true;
  /** When the pause began, ISO 8601. */
  pausedAt?: string;
  /** By service and nodeId: the series of the counts of held requests that ran before the stop. */
  countSeries?: Record<string, Record<string, string>>;
}

/** Data that a move has left on a host. `id` names its directory aside. */
export interface LeftCopy {
  id: string;
  nodeId: string;
  /**
   * 'sealed': the source has yet to set it aside, which makes it 'old'. 'partial': a target's unused copy. 'discarded': only
   * the seal is left, which stays until the host has retired its instance.
   */
  state: 'sealed' | 'old' | 'partial' | 'discarded';
  /** null while it is unknown, and for an empty directory. */
  path: string | null;
  /** When it last changed, ISO 8601, and the buildHash of the release that ran on it. */
  at: string;
  release: string | null;
}

export interface FormerHost {
  nodeId: string;
  /** It forwards the domains until it leaves the cluster. A later node of the same name does not. */
  state: 'forwards' | 'left';
}

export interface Moves {
  latest: Move;
  /** Both lists have the oldest entry first. */
  formerHosts: FormerHost[];
  copies: LeftCopy[];
  /** Oldest first. Not from 0.9.0. */
  past?: PastMove[];
}

/** Moves that this build cannot read must not make the service unreadable. */
export const storedMovesSchema = z
  .looseObject({
    latest: z.looseObject({ id: z.string(), phase: z.string(), services: z.array(z.string()) }),
    formerHosts: z.array(z.looseObject({ nodeId: z.string() })),
    copies: z.array(z.looseObject({ id: z.string(), nodeId: z.string() })),
  })
  .optional()
  .catch(undefined);

/** The part of a definition that matters here. */
type Moved = { name: string; move?: Moves } | null;

export const isRunningPhase = (phase: MovePhase): boolean => runningPhases.some((one) => one === phase);
export const isBeforeSwitch = ({ phase }: Move): boolean => ['copying', 'stopping', 'sealing'].includes(phase);

export function runningMove(definition: Moved): Move | undefined {
  const latest = definition?.move?.latest;
  return latest && isRunningPhase(latest.phase) ? latest : undefined;
}

export const isMoving = (definition: Moved): boolean => runningMove(definition) !== undefined;

/** Whether a move has stopped the service for a moment, or is about to. Requests and due schedules then wait for it. */
export function isPaused(definition: Moved): boolean {
  const move = runningMove(definition);
  return move !== undefined && move.phase !== 'copying' && !move.stopped.includes(definition?.name ?? '');
}

/** The former hosts whose proxies forward the domains. */
export const forwardersOf = (definition: Moved): string[] =>
  definition?.move?.formerHosts.flatMap(({ nodeId, state }) => (state === 'forwards' ? nodeId : [])) ?? [];

/** The moves that have carried the service's data, oldest first. A start on an old copy is none of them. */
export function pastMovesOf(definition: Moved): PastMove[] {
  if (definition?.move === undefined) return [];
  const { past, latest } = definition.move;
  if (past !== undefined) return past;
  // 0.9.0 has recorded only the latest one.
  const { from, to, phase, usesOldCopy, startedAt, pausedAt = startedAt } = latest;
  return (phase === 'moved' || phase === 'unhealthy') && !usesOldCopy ? [{ from, to, at: pausedAt }] : [];
}

/** The node that a running move may give the service. It gets release, secrets and site before it is a host. */
export function upcomingHostOf(definition: Moved): string | undefined {
  const move = runningMove(definition);
  return move && isBeforeSwitch(move) ? move.to : undefined;
}

export const moveCommand = (service: string, flags: string): string =>
  `\`claudecluster services move ${service} ${flags}\``;

/** @param own the id of the move that asks */
export function refuseDuringMove(definition: Moved, own?: string): Refusal[] {
  const move = runningMove(definition);
  if (definition === null || move === undefined || move.id === own) return [];
  const { name } = definition;
  const cancel = isBeforeSwitch(move) ? `, or cancel it with ${moveCommand(name, '--abort')}` : '';
  const next = `follow it with ${moveCommand(name, `--to ${move.to}`)}${cancel}`;
  const seen = `${move.by} is moving ${name} to ${move.to} (${move.phase})`;
  return [refusal('update-running', null, seen, 'no running move', next)];
}

/** The copies outlive a removal, until they are discarded. */
export function movesAtRemoval(move: Moves | undefined): { move?: Moves } {
  const copies = move?.copies.filter(({ state }) => state !== 'sealed') ?? [];
  return move && copies.length > 0 ? { move: { latest: move.latest, formerHosts: [], copies } } : {};
}

/** An empty directory is not worth a word. */
export const hasContent = ({ state, path }: LeftCopy): boolean =>
  state === 'old' ? path !== null : state !== 'discarded';

/** The nodes that keep the data from before a move. */
export const oldCopyHostsOf = (definition: Moved): string[] => [
  ...new Set(
    definition?.move?.copies.flatMap((copy) => (copy.state !== 'partial' && hasContent(copy) ? copy.nodeId : [])),
  ),
];

/** For a service whose host has left the cluster: a clause that offers its old copy, or ''. */
export function oldCopyAdvice(definition: Moved): string {
  const nodeId = oldCopyHostsOf(definition).at(-1);
  if (definition === null || nodeId === undefined) return '';
  return `. To start on the old copy on ${nodeId}, run ${moveCommand(definition.name, `--to ${nodeId} --accept-loss`)}`;
}

/** A service that has moved while it was stopped has its data on that host, but no instance until its first start. */
export function awaitsFirstStart(definition: (Moved & { stopped: boolean }) | null, nodeId: string): boolean {
  const move = definition?.move?.latest;
  return (
    definition?.stopped === true &&
    move?.phase === 'moved' &&
    move.to === nodeId &&
    move.stopped.includes(definition.name)
  );
}

/** For `services`. */
export function moveNotes(definition: NonNullable<Moved>, isServing: boolean): string[] {
  const { name, move } = definition;
  if (move === undefined) return [];
  const { by, from, to, phase, why, next } = move.latest;
  if (isRunningPhase(phase)) return [`${by} is moving ${name} from ${from} to ${to} (${phase})`];
  const failure = why !== '' && !isServing ? [`the last move did not finish: ${why}. Next: ${next}`] : [];
  return [...failure, ...leftCopyNotes(definition)];
}

export function leftCopyNotes(definition: Moved): string[] {
  const kept = definition?.move?.copies.filter(hasContent) ?? [];
  const places = kept.map(({ nodeId, state, path }) =>
    state === 'partial'
      ? `a partial copy on ${nodeId}`
      : `the old data ${path ? `in ${nodeId}:${path}` : `on ${nodeId}`}`,
  );
  if (places.length === 0) return [];
  const discard = `\`claudecluster snapshots discard ${definition?.name}\` deletes it`;
  return [`a move has left ${[...new Set(places)].join(' and ')}; ${discard}`];
}
