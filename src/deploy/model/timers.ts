/** Names the timers of a host's task in a deployment. rollout/timers.ts keeps them. Pure. */

import type { BesideStep } from '../../ports/deployment.ts';
import { type RolloutObservation, waited } from '../../rollout/observation.ts';

/** The observer runs each of these for exactly as long as its condition holds. */
export type ConditionTimer =
  | 'silent' // The daemon does not respond.
  | 'health' // The task is activating.
  | 'ready' // The task is activating, and its release has started.
  | 'stable' // The task soaks. It begins again with each new process.
  | 'rollback' // The task rolls back.
  | 'unwell'; // The instance is not steady, during its soak or after its commit.

/** The same, for a process that starts beside the old one. */
export type BesideTimer =
  | 'beside' // It starts.
  | 'beside-slot' // It waits for another process to leave its slot.
  | 'beside-ports' // It is healthy, but lacks a port of the old process.
  | 'beside-hash'; // It has failed, and the host hashes its release.

/** These begin when the planner first waits under their name, and end with the task. */
type WaitTimer =
  | 'smoke' // A page has failed, and the guard has not rolled back yet.
  | 'back'; // The previous release runs again, and may fail requests too.

/** The time since a command was sent to the host for the first time, and for the last time. */
type CommandTimer = `${'first' | 'last'}:${'drain' | 'activate' | 'commit' | 'rollback' | BesideStep['kind']}`;

export type HostTimer = ConditionTimer | BesideTimer | WaitTimer | CommandTimer;

/** Returns the timer's key in `Timers` and in a wait. The engine builds some of these keys too. */
export const hostTimerKey = (timer: HostTimer, nodeId: string): string => `${timer}:${nodeId}`;

/** Returns how long the timer has run, in ms, or 0 if it does not run. */
export const readHostTimer = (observation: RolloutObservation, timer: HostTimer, nodeId: string): number =>
  waited(observation, hostTimerKey(timer, nodeId));
