/** How a restore goes from phase to phase: fetching, stopping, swapping, starting. Pure. */
import { deployCommand } from '../../../base/service-names.ts';
import { enginesOf } from '../../../services/databases.ts';
import type { Definition } from '../../model/definition.ts';
import { databasesOn } from '../../model/definition.ts';
import { policyOf } from '../pruning.ts';
import { afterRestoring } from './other-clusters.ts';
import { type Aside, hasReplacedData, type Restore, type Restores, startAdvice, undoCommand } from './state.ts';

export type Restoring = Definition & { restore: Restores };

/** How one attempt has ended. */
export type Outcome =
  | { kind: 'done'; path?: string | null; notes?: string[]; releaseDamage?: string }
  /**
   * 'refused': the host has done nothing. 'interrupted': another attempt may succeed. 'lost': the host stays silent.
   * A start that has failed through no fault of the release has a `remedy`.
   */
  | {
      kind: 'refused' | 'failed' | 'interrupted' | 'lost';
      why: string;
      next: string;
      remedy?: string;
      isAborted?: true;
    }
  /** The record comes from a backup, so the host may have got further. */
  | { kind: 'recovered' };
type Failure = Extract<Outcome, { why: string }>;

const maxAttempts = 3;
/** `discard` remembers this many directories without replaced data. Their hosts have been told to delete them already. */
const maxLeftovers = 5;

/** A swap that reverts gives the service the data that it had before. */
export const directionOf = ({ to, isReverting }: Restore): Restore['to'] =>
  (to === 'restored') === (isReverting === true) ? 'replaced' : 'restored';

/** @param task a new id */
export function advance(definition: Restoring, outcome: Outcome, task: string): Restoring {
  const { latest } = definition.restore;
  if (outcome.kind === 'recovered') {
    const restore: Restores = { ...definition.restore, latest: { ...latest, phase: 'swapping' } };
    return advance({ ...definition, restore }, { kind: 'lost', why: 'the cluster was recovered', next: '' }, task);
  }
  const isAgain = outcome.kind === 'interrupted' && latest.attempt + 1 < maxAttempts;
  const changes: Partial<Restore> = isAgain
    ? { attempt: latest.attempt + 1, ...(latest.phase === 'fetching' && latest.to === 'restored' && { aside: task }) }
    : outcome.kind === 'done'
      ? afterSuccess(definition, outcome)
      : afterFailure(definition, outcome);
  const next: Restore = { ...latest, attempt: 0, task, deployment: null, ...changes };
  const mayHaveSwapped = latest.phase === 'swapping' && next.phase !== 'swapping' && !hasOldData(next);
  const asides = asidesAfter(definition.restore, next, mayHaveSwapped);
  if (!['fetching', 'stopping', 'swapping'].includes(next.phase)) next.source = undefined;
  const ofData = mayHaveSwapped && { unstarted: unstartedAfter(next), ...copiedAfter(definition.restore, next) };
  const after = { ...definition, restore: { ...definition.restore, latest: next, asides, ...ofData } };
  return mayHaveSwapped ? withSettings(after, latest) : after;
}

function unstartedAfter({ copyOf, release, noStart, phase, nodeId }: Restore): Restores['unstarted'] {
  return {
    // Another service's data belongs to no release of this one, so a `deploy` migrates it if it does not start.
    release: copyOf ? null : release,
    ...(noStart && phase === 'restored' && release !== null && { awaitsStart: { nodeId, release } }),
  };
}

/** After an unconfirmed swap, the service may have either data. */
function copiedAfter(before: Restores, next: Restore): Pick<Restores, 'copied' | 'hasHadCopy'> {
  const copied = next.copied ?? (next.phase === 'unhealthy' ? before.copied : undefined);
  return { copied, ...(copied && { hasHadCopy: true }) };
}

const hasOldData = ({ phase, isReverting }: Restore): boolean =>
  phase === 'failed' || (phase === 'starting' && isReverting === true);

function afterSuccess(definition: Restoring, outcome: Extract<Outcome, { kind: 'done' }>): Partial<Restore> {
  const { latest } = definition.restore;
  const { phase, isReverting, release, notes } = latest;
  const damage = outcome.releaseDamage && { release: null, why: outcome.releaseDamage };
  if (phase === 'fetching') return { phase: 'stopping', notes: [...notes, ...(outcome.notes ?? [])], ...damage };
  if (phase === 'stopping') return { phase: 'swapping' };
  if (phase === 'starting') return { phase: isReverting ? 'failed' : 'restored' };
  if (isReverting) return restart(latest);
  const replaced = outcome.path ?? null;
  if (release !== null && latest.noStart) return { phase: 'restored', replaced, next: startAdvice(definition.name) };
  if (release !== null) return { phase: 'starting', replaced };
  if (latest.copyOf && definition.current === null)
    return { phase: 'restored', replaced, next: `start it with ${deployCommand(definition.name)}` };
  const next = `run ${deployCommand(definition.name, '--rebuild')} in the application's directory`;
  return { phase: 'needs-rebuild', replaced, next };
}

const restart = ({ wasStopped }: Restore): Partial<Restore> =>
  wasStopped ? { phase: 'failed' } : { phase: 'starting', isReverting: true };

function afterFailure(
  { name, restore: { latest, asides } }: Restoring,
  { kind, why, next, remedy, isAborted }: Failure,
): Partial<Restore> {
  const { phase, isReverting, nodeId, attempt } = latest;
  if (phase === 'fetching') return { phase: 'failed', why, next, ...(isAborted && { isAborted }) };
  if (phase === 'stopping') return { ...restart(latest), why, next };
  if (phase === 'swapping') {
    if (!isReverting && kind === 'refused' && attempt === 0) return { ...restart(latest), why, next };
    // A swap may fail after its exchange. Only the opposite one proves which data the service has.
    if (!isReverting && kind !== 'lost') return { isReverting: true, why, next };
    return {
      phase: 'unhealthy',
      why: `${nodeId} has not confirmed the swap (${why}), so ${name} has either all of the old data or all of the new, and was not started`,
      next: `check ${nodeId}, then run ${undoCommand(name)}`,
    };
  }
  if (isReverting) {
    const both = `${latest.why}. ${name} has its former data, but did not start again: ${why}`;
    return { phase: 'failed', why: both, next: `\`claudecluster start ${name}\`` };
  }
  const swapBack = latest.to === 'replaced' ? undoCommand(name, latest.id) : undoCommand(name);
  const canUndo = latest.to === 'replaced' ? latest.replaced !== null : asides.some(({ undo }) => undo);
  if (remedy) return { phase: 'unhealthy', why, next: canUndo ? `${remedy}; or swap back with ${swapBack}` : remedy };
  const fix = `check \`claudecluster logs ${name}\`, and run ${deployCommand(name, '--rebuild')} with a fix`;
  if (latest.copyOf)
    return {
      phase: 'unhealthy',
      why,
      next: `migrate the copied data with ${deployCommand(name)}, or swap back with ${undoCommand(name)}`,
    };
  return { phase: 'unhealthy', why, next: canUndo ? `swap back with ${swapBack}, or ${fix}` : fix };
}

function asidesAfter({ latest, asides, copied }: Restores, next: Restore, mayHaveSwapped: boolean): Aside[] {
  const { aside: id, nodeId, snapshot, releaseBefore: release, to, excluded } = latest;
  if (mayHaveSwapped) {
    const [path, isConfirmed] = [next.replaced, next.phase !== 'unhealthy'];
    const [before, others] = [asides.find((one) => one.id === id), asides.filter((one) => one.id !== id)];
    // The next `--undo` completes this one.
    if (before && to === 'replaced' && !isConfirmed)
      return [...others, { ...before, undo: before.undo ?? { snapshot, release: latest.release } }];
    const canUndo = to === 'restored' && ((path ?? release) !== null || !isConfirmed);
    const held = { id: latest.id, at: latest.startedAt, release, excluded, copied };
    return [...others, { id, nodeId, path, held, ...(canUndo && { undo: { snapshot, release } }) }];
  }
  if (!isAbandoned(latest, next)) return asides;
  const forgotten = asides.filter((one) => !hasReplacedData(one)).slice(0, 1 - maxLeftovers);
  return [...asides.filter((one) => !forgotten.includes(one)), { id, nodeId, path: null }];
}

/** Whether the download of `before` has become useless. It then certainly holds no replaced data. */
export const isAbandoned = (before: Restore, after: Restore): boolean =>
  before.to === 'restored' && (after.phase === 'failed' || after.aside !== before.aside);

/** A service gets its snapshots only with its data, so none of them is empty. */
function withSettings(before: Restoring, { source, nodeId, startedAt, copyOf, snapshot }: Restore): Restoring {
  if (source === undefined) return before;
  const { settings, access, hasDatabase: database, hasRedis: redis } = source;
  const definition = {
    ...before,
    ...(settings && { dataOn: [nodeId], ...databasesOn(nodeId, enginesOf({ database, redis })) }),
  };
  if (copyOf !== undefined) return definition;
  const isOlder = snapshot.at < (before.restore.dataFrom ?? '');
  const restore: Restores = { ...before.restore, ...(!isOlder && { dataFrom: snapshot.at }) };
  const policy = settings ?? source.setsUp;
  if (restore.otherClusters) restore.otherClusters = afterRestoring(restore.otherClusters, snapshot);
  if (policy === undefined) return { ...definition, restore };
  restore.otherClusters = { since: startedAt, known: source.known ?? {} };
  if (settings) delete restore.resumedAt;
  const { snapshotsOff, formerSnapshots, ...rest } = definition;
  const known = [snapshotsOff, formerSnapshots].find((one) => one?.repository === access.repository);
  return {
    ...rest,
    snapshots: definition.snapshots ?? { ...access, ...policyOf(known ?? policy), since: startedAt },
    restore: { ...restore, ...(settings ? { takesOver: true } : { pruning: 'waits' }) },
  };
}
