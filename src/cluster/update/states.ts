/** The phases of a node, the states of an update, and their legal transitions. */

/** The phase of a node in an update. `taskTransitions` has the legal transitions. */
export type TaskPhase =
  | 'pending' // nothing done yet
  | 'staged' // the verified tree is on its disk
  | 'draining' // it accepts no new tasks; the reservation is held
  | 'activating' // the switch was requested
  | 'trial' // the new incarnation runs the new release
  | 'committed'
  | 'rolling-back'
  | 'rolled-back'
  | 'failed' // failed before anything was switched
  | 'skipped'; // already runs the target

export type UpdateState =
  | 'running' // updating nodes
  | 'stopping' // a node failed and is rolling back
  | 'reverting' // returning updated nodes to their previous release
  | 'done' // every node committed
  | 'refused'
  | 'aborted' // stopped; updated nodes keep the new release
  | 'reverted';

export type Outcome = 'committed' | 'refused' | 'rolled-back' | 'reverted' | 'failed';

export const taskTransitions: Record<TaskPhase, readonly TaskPhase[]> = {
  pending: ['staged', 'failed', 'skipped'],
  staged: ['draining', 'failed'],
  draining: ['activating', 'failed'],
  activating: ['trial', 'rolling-back', 'rolled-back', 'failed'],
  trial: ['committed', 'rolling-back', 'rolled-back'],
  committed: ['rolled-back'], // a probation rollback
  'rolling-back': ['rolled-back', 'failed', 'committed'], // committed: the response to its commit was lost
  'rolled-back': [],
  failed: [],
  skipped: [],
};

export const updateTransitions: Record<UpdateState, readonly UpdateState[]> = {
  running: ['stopping', 'reverting', 'done', 'aborted'],
  stopping: ['reverting', 'aborted'],
  reverting: ['reverted', 'aborted'],
  done: [],
  refused: [],
  aborted: [],
  reverted: [],
};

/** Phases in which a node may be out of service for this update, or run an uncommitted release. */
export const inFlightPhases: readonly TaskPhase[] = ['draining', 'activating', 'trial', 'rolling-back'];

export const endedStates: readonly UpdateState[] = ['done', 'refused', 'aborted', 'reverted'];
