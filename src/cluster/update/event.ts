import type { Failure } from './failure.ts';
import type { Outcome, TaskPhase } from './states.ts';
import type { Step, Waiting } from './step.ts';

/** One numbered entry in the timeline of an update. */
export interface UpdateEvent {
  number: number;
  updateId: string;
  at: string;
  by: string;
  epoch: number;
  kind: 'started' | 'step' | 'phase' | 'waiting' | 'failure' | 'leader' | 'ended';
  nodeId: string | null;
  /** One line for people. */
  text: string;
  step?: Step;
  phase?: TaskPhase;
  waiting?: Waiting;
  failure?: Failure;
  outcome?: Outcome;
  /** On the last event: the action required from an operator. */
  operatorMust?: string;
}

/** An event before the journal adds its number, time and leader. */
export type EventDraft = Pick<UpdateEvent, 'kind' | 'nodeId' | 'text'> & Partial<UpdateEvent>;
