/** What the leader has told the hosts of a service, or is about to tell them. One key in the store has it all. */

import { z } from 'zod';
import { createPrefixReader } from '../../base/prefix-reader.ts';
import { keys } from '../../base/store-keys.ts';
import type { Store } from '../../ports/store.ts';
import type { Definition } from '../model/definition.ts';
import { needsAssignment } from '../model/processes.ts';
import { mayHaveWaited } from '../snapshots/restore/state.ts';

const hostSchema = z.object({
  nodeId: z.string(),
  /** When its assignment last changed. A later leader sends the same `sequence` with its own epoch. */
  epoch: z.number(),
  sequence: z.number(),
  /** Of the role, the labels and the members in that assignment. */
  digest: z.number(),
  /** The singletons that it may run. */
  singletons: z.array(z.string()),
  /** Those that it may no longer run, until it confirms that they have ended. */
  stopping: z.array(z.string()),
  /** The store was restored, so the host may run any singleton until it has answered. */
  unconfirmed: z.boolean(),
});
export type AssignedHost = z.infer<typeof hostSchema>;

export const assignmentsSchema = z.object({
  /** The cluster generation in which it was written. */
  generation: z.number(),
  hosts: z.array(hostSchema),
});
export type Assignments = z.infer<typeof assignmentsSchema>;

/** Returns a reader of the assignments of all services, by name. */
export function createAssignmentReader(store: Store): () => Promise<Map<string, Assignments>> {
  return createPrefixReader(store, keys.assignments, assignmentsSchema);
}

/** A host can return to any release that the definition knows. */
export const usesAssignments = (definition: Definition | null): boolean =>
  mayHaveWaited(definition) || definition?.releases.some(({ settings }) => needsAssignment(settings)) === true;

/**
 * Returns the singletons that must end on this host before `singleton` starts on another one. One that the release
 * (`all`) no longer has may be the same program under its former name, so it counts too.
 */
export function rivalsOf(host: Pick<AssignedHost, 'singletons' | 'stopping'>, singleton: string, all: string[]) {
  return [...host.singletons, ...host.stopping].filter((name) => name === singleton || !all.includes(name));
}
