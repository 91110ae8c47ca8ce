/** What follows a move on its hosts: the copies that it has left, and the former hosts. */
import { generationOfEpoch } from '../../../cluster/complete-recovery.ts';
import type { NodeInfo } from '../../../ports/membership.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import { matchesPlacement } from '../../../services/spec.ts';
import type { GatherDeps } from '../../1-gather/gather.ts';
import { amendDefinition, amendLeftovers } from '../../5-record/amend-definition.ts';
import { hasInstance, isOnline, readNodes, summaryOf } from '../../hosts.ts';
import { type Definition, findRelease } from '../../model/definition.ts';
import type { ReplacedData } from '../api.ts';
import { onlineNode } from '../restore/restorer.ts';
import { refuseDuringRestore } from '../restore/state.ts';
import { throwFirst } from '../rules.ts';
import { runTask } from '../tasks.ts';
import { afterSwitch } from './phases.ts';
import { hasContent, isMoving, type LeftCopy, type Move, type Moves } from './state.ts';

const isSame = (one: LeftCopy, other: LeftCopy): boolean => one.id === other.id && one.nodeId === other.nodeId;

function amendMoves(
  deps: GatherDeps,
  service: string,
  epoch: number,
  change: (moves: Moves, stored: Definition) => Moves,
): Promise<void> {
  return amendLeftovers(deps, service, epoch, (stored) =>
    stored.move === undefined ? null : { ...stored, move: change(stored.move, stored) },
  );
}

/** Has the node put its sealed copy aside, if it has one. Throws ClusterError. */
export async function setAside(deps: GatherDeps, definition: Definition, node: NodeInfo, epoch: number): Promise<void> {
  const { name: service, move } = definition;
  const copy = move?.copies.find(({ nodeId, state }) => nodeId === node.nodeId && state === 'sealed');
  if (copy === undefined) return;
  const { path } = await runTask(deps, { service, node, epoch }, deps.clock.randomId(8), {
    does: 'set-aside',
    move: copy.id,
  });
  await amendMoves(deps, service, epoch, (moves) => ({
    ...moves,
    copies: moves.copies.map((one) =>
      isSame(one, copy) && one.state === 'sealed' ? { ...one, state: 'old', path } : one,
    ),
  }));
}

/** Returns the record without what has left the cluster, and without former hosts that are hosts again. Pure. */
function forMembers(moves: Moves, { hosts }: Definition, members: NodeInfo[]): Moves {
  const nodeOf = (nodeId: string): NodeInfo | undefined => members.find((one) => one.nodeId === nodeId);
  const formerHosts = moves.formerHosts.flatMap((host): Moves['formerHosts'] => {
    const node = nodeOf(host.nodeId);
    if (node === undefined) return [{ ...host, state: 'left' }];
    return matchesPlacement(hosts, node) ? [] : [host];
  });
  return { ...moves, formerHosts, copies: moves.copies.filter(({ nodeId }) => nodeOf(nodeId) !== undefined) };
}

/** The next thing to do for a service between its moves. */
export type Chore =
  | { kind: 'set-aside'; node: NodeInfo }
  | { kind: 'unseal'; node: NodeInfo; copy: LeftCopy }
  | { kind: 'follow-members' }
  /** The store was recovered from before a move, which the seal of its source and the instance on its target prove. */
  | { kind: 'follow-seal'; source: NodeInfo; target: NodeInfo };

/** Reads nothing, so that an idle service costs no request (P12). Pure. */
export function findChore(definition: Definition, members: NodeInfo[], epoch: number): Chore | null {
  const { name, move, hosts, removedAt, running } = definition;
  if (removedAt !== null || isMoving(definition)) return null;
  if (definition.generation !== generationOfEpoch(epoch) && running === null) {
    const source = members.find((node) => summaryOf(node, name)?.sealed && matchesPlacement(hosts, node));
    const to = source && summaryOf(source, name)?.sealed?.to;
    const target = members.find(
      (node) => node.nodeId === to && hasInstance(node, name) && !summaryOf(node, name)?.sealed,
    );
    if (source && target && isOnline(source) && isOnline(target)) return { kind: 'follow-seal', source, target };
  }
  if (move === undefined) return null;
  const node = members.find(
    (one) => isOnline(one) && move.copies.some(({ nodeId, state }) => nodeId === one.nodeId && state === 'sealed'),
  );
  if (node !== undefined) return { kind: 'set-aside', node };
  for (const copy of move.copies.filter(({ state }) => state === 'discarded')) {
    const former = members.find((one) => one.nodeId === copy.nodeId && isOnline(one));
    if (former && !hasInstance(former, name) && !summaryOf(former, name)?.onTrial)
      return { kind: 'unseal', node: former, copy };
  }
  return JSON.stringify(forMembers(move, definition, members)) === JSON.stringify(move)
    ? null
    : { kind: 'follow-members' };
}

/** Throws ClusterError. */
export async function doChore(
  deps: GatherDeps,
  definition: Definition,
  chore: Chore,
  members: NodeInfo[],
  epoch: number,
): Promise<void> {
  if (chore.kind === 'set-aside') return setAside(deps, definition, chore.node, epoch);
  if (chore.kind === 'unseal') return deleteCopy(deps, definition.name, chore.copy, chore.node, epoch);
  if (chore.kind === 'follow-seal') return followSeal(deps, definition, chore, epoch);
  await amendMoves(deps, definition.name, epoch, (moves, stored) =>
    moves.latest.id === definition.move?.latest.id && !isMoving(stored) ? forMembers(moves, stored, members) : moves,
  );
}

async function followSeal(
  deps: GatherDeps,
  seen: Definition,
  { source, target }: Chore & { kind: 'follow-seal' },
  epoch: number,
): Promise<void> {
  const { name } = seen;
  // A heartbeat may be older than a move back.
  const [{ sealed }, running] = await Promise.all([
    deps.agents(source).call(name, 'report', {}),
    deps.agents(target).call(name, 'report', {}),
  ]);
  if (sealed?.to !== target.nodeId || running.sealed || running.state === 'absent') return;
  const at = deps.clock.wallIso();
  const latest: Move = {
    ...{ id: sealed.move, from: source.nodeId, to: target.nodeId, services: [name], phase: 'moved', why: '', next: '' },
    ...{ by: 'the leader, from its hosts', startedAt: at, generation: generationOfEpoch(epoch) },
    ...{ stopped: running.state === 'stopped' ? [name] : [], targetSeals: {}, deployments: {} },
  };
  await amendDefinition(deps, name, epoch, (stored) => {
    if (stored.running !== null || isMoving(stored) || stored.move?.latest.id !== seen.move?.latest.id) return null;
    const move = { formerHosts: [], copies: [], ...stored.move, latest };
    return { definition: { ...afterSwitch({ ...stored, move }, latest, at), missed: [] } };
  });
  deps.logger.warn(
    { service: name, from: source.nodeId, to: target.nodeId },
    'service is managed on the host that it had moved to',
  );
}

/** Newest first. */
export function listCopies(definition: Definition): ReplacedData[] {
  const { move } = definition;
  if (move === undefined) return [];
  return move.copies
    .filter(hasContent)
    .toReversed()
    .map(({ id, nodeId, state, path, at, release }) => ({
      id,
      nodeId,
      path,
      at,
      version: findRelease(definition, release)?.version.version ?? null,
      excluded: [],
      ofMove: state === 'partial' ? 'partial' : 'old',
    }));
}

/** Deletes the copies, or `only` those with these ids, and returns their paths. Throws ClusterError. */
export async function discardCopies(
  deps: GatherDeps,
  definition: Definition,
  only: string[] | undefined,
  epoch: number,
): Promise<string[]> {
  const { name: service, move } = definition;
  const chosen = move?.copies.filter((copy) => !hasContent(copy) || (only?.includes(copy.id) ?? true)) ?? [];
  const paths: string[] = [];
  for (const copy of chosen) {
    const { nodeId, state, path } = copy;
    throwFirst(refuseDuringRestore(definition));
    if (!(await readNodes(deps)).some((node) => node.nodeId === nodeId)) {
      await forgetCopy(deps, service, copy, epoch);
      continue;
    }
    const node = await onlineNode(deps, nodeId);
    if (state === 'sealed') await setAside(deps, definition, node, epoch);
    // A move may use the copy, so none may have begun. After this record, none starts on an old copy.
    await amendMoves(deps, service, epoch, (moves, stored) => {
      throwFirst(refuseDuringRestore(stored));
      const isOld = (one: LeftCopy): boolean => isSame(one, copy) && state !== 'partial';
      return { ...moves, copies: moves.copies.map((one) => (isOld(one) ? { ...one, state: 'discarded' } : one)) };
    });
    await deleteCopy(deps, service, copy, node, epoch);
    if (path !== null && hasContent(copy)) paths.push(path);
  }
  return paths;
}

/** A former host keeps its seal while it has a release, which could otherwise start on the empty state directory. */
async function deleteCopy(
  deps: GatherDeps,
  service: string,
  copy: LeftCopy,
  node: NodeInfo,
  epoch: number,
): Promise<void> {
  const { id } = copy;
  await runTask(deps, { service, node, epoch }, deps.clock.randomId(8), { does: 'discard', aside: id });
  const { sealed, installed, trial } = await deps.agents(node).call(service, 'report', {});
  if (sealed?.move === id && (installed !== emptyRelease || trial !== null)) return;
  if (copy.state !== 'partial') await deps.agents(node).call(service, 'unseal', { epoch, move: id });
  await forgetCopy(deps, service, copy, epoch);
}

const forgetCopy = (deps: GatherDeps, service: string, copy: LeftCopy, epoch: number): Promise<void> =>
  amendMoves(deps, service, epoch, (moves) => ({ ...moves, copies: moves.copies.filter((one) => !isSame(one, copy)) }));
