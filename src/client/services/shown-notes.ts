/**
 * Shows each note of a deployment once. The cluster keeps digests of the notes that the last successful deployment had,
 * so a pipeline needs no cache. A note returns if its text changes, or after a deployment that did not have it.
 */

import { createHash } from 'node:crypto';
import { maxShownNotes } from '../../deploy/service-api.ts';
import type { PackedService } from '../../project/pack.ts';
import type { Line } from '../render/text.ts';
import type { Session } from '../session.ts';
import { noteIn } from './plan-text.ts';
import type { DeployReport } from './result.ts';

export interface NoteFilter {
  /** Returns the notes that the last deployment did not have, and counts all of them as notes of this one. */
  unseen(notes: readonly string[]): string[];
  /**
   * Tells the cluster which notes this deployment had. One that has changed nothing lacks the notes about a change, so
   * it forgets none. Never rejects: at worst, a note appears again.
   */
  save(outcome: 'deployed' | 'unchanged'): Promise<void>;
}

/** For every command but `deploy`. */
export const allNotes: NoteFilter = { unseen: (notes) => [...notes], save: async () => {} };

const digestOf = (note: string): string => createHash('sha256').update(note).digest('hex').slice(0, 16);

/** Never rejects. A leader before 0.10.0 remembers nothing, so every note is new to it. */
export async function recallNotes({ services }: Session, service: string, showsAll = false): Promise<NoteFilter> {
  const before = new Set(await services.shownNotes(service).catch(() => []));
  const now = new Set<string>();
  return {
    unseen(notes) {
      for (const note of notes) now.add(digestOf(note));
      return notes.filter((note) => showsAll || !before.has(digestOf(note)));
    },
    async save(outcome) {
      const kept = outcome === 'unchanged' ? now.union(before) : now;
      if (kept.symmetricDifference(before).size === 0) return;
      await services.setShownNotes({ service, digests: [...kept].slice(0, maxShownNotes) }).catch(() => {});
    },
  };
}

/** Waits for the cluster only if there is a note, so that an everyday upload begins at once. */
export async function withUnseenNotes(packed: PackedService, recalled: Promise<NoteFilter>): Promise<PackedService> {
  const notes = packed.notes.length === 0 ? [] : (await recalled).unseen(packed.notes);
  return { ...packed, notes, secretNotes: packed.secretNotes.filter((note) => notes.includes(note)) };
}

/** The notes of a failure explain it, so they always appear. A running deployment has no outcome. */
const filterFor = (filter: NoteFilter, outcome: DeployReport['outcome']): NoteFilter =>
  outcome === 'committed' || outcome === null ? filter : allNotes;

/** Leaves the known notes out of the lines of a result. */
export function unseenLines(filter: NoteFilter, outcome: DeployReport['outcome'], lines: Line[]): Line[] {
  return lines.filter((row) => {
    const note = noteIn(row);
    return note === null || filterFor(filter, outcome).unseen([note]).length > 0;
  });
}

/** Leaves the known notes out of a result for programs. */
export function unseenReport(filter: NoteFilter, report: DeployReport): DeployReport {
  const { furtherPortNotes = [], startStepNotes = [], ...rest } = report;
  const { unseen } = filterFor(filter, report.outcome);
  const ofPorts = unseen(furtherPortNotes);
  const ofStart = unseen(startStepNotes);
  return {
    ...rest,
    ...(ofPorts.length > 0 && { furtherPortNotes: ofPorts }),
    ...(ofStart.length > 0 && { startStepNotes: ofStart }),
  };
}
