/** When a host's next snapshot and test are due. They stay due until they succeed. Pure; times are wall-clock ms. */
import { createHash } from 'node:crypto';
import { nextDueMs } from '../schedules/plan-schedule.ts';
import { type HostRecord, type TaskKind, taskKinds } from './stored.ts';

const minuteMs = 60_000;
export const hourMs = 60 * minuteMs;
const dayMs = 24 * hourMs;
/** A user often saves right after the setup, which makes this first snapshot unnecessary. */
const firstAfterMs = 5 * minuteMs;
/** A snapshot is late when the next one is due, within these limits. It may wait an hour for a deployment. */
const lateAfterMs = { least: 2 * hourMs, most: 6 * hourMs, test: dayMs };
/** The pause after a failure doubles from `first` to `most`. */
const retryMs = { save: { first: 10 * minuteMs, most: 4 * hourMs }, test: { first: hourMs, most: dayMs } };

/** Each service has its own minute between 01:00 and 05:00 UTC. */
export function defaultTimeOf(service: string): string {
  const minutes = createHash('sha256').update(service).digest().readUInt16BE() % 240;
  return `${minutes % 60} ${1 + Math.floor(minutes / 60)} * * *`;
}

/** Cron is slow, and every round asks for every host. A record is the same object until it changes. */
export function createDueTimes(): (at: string, record: HostRecord) => DueTimes {
  const known = new WeakMap<HostRecord, { at: string; times: DueTimes }>();
  return (at, record) => {
    const cached = known.get(record);
    const times = cached?.at === at ? cached.times : dueTimesOf(at, record);
    known.set(record, { at, times });
    return times;
  };
}

interface DueTimes extends Record<TaskKind, number> {
  saveLate: number;
  /** The pause after a failed snapshot ends by this scheduled time, so that frequent ones resume soon after an outage. */
  saveRetry: number;
}

function dueTimesOf(at: string, { createdMs, save, test }: HostRecord): DueTimes {
  const dueMs = save.doneMs === undefined ? createdMs + firstAfterMs : nextDueMs({ at }, save.doneMs);
  const ofSave = {
    save: dueMs,
    saveLate: Math.min(Math.max(nextDueMs({ at }, dueMs), dueMs + lateAfterMs.least), dueMs + lateAfterMs.most),
    saveRetry: save.failure ? nextDueMs({ at }, save.failure.atMs + retryMs.save.first) : Infinity,
  };
  if (save.doneMs === undefined) return { ...ofSave, test: Infinity };
  // A test follows a scheduled snapshot if it can, because that is the service's quiet hour.
  const fromMs = test.doneMs === undefined ? createdMs : test.doneMs + 6.5 * dayMs;
  return { ...ofSave, test: Math.min(nextDueMs({ at }, fromMs), fromMs + dayMs) };
}

export const isLate = (times: DueTimes, kind: TaskKind, nowMs: number): boolean =>
  nowMs > (kind === 'save' ? times.saveLate : times.test + lateAfterMs.test);

/** Returns what the host should begin now, and since when. */
export function dueTask(
  times: DueTimes,
  record: HostRecord,
  nowMs: number,
): { does: TaskKind; sinceMs: number } | null {
  const due = (record.running.length > 0 ? [] : taskKinds).flatMap((does) => {
    if (does === 'test' && record.last === null) return [];
    const { doneMs = record.createdMs, failure } = record[does];
    const { first, most } = retryMs[does];
    const ownMs = failure ? failure.atMs + Math.min(most, first * 2 ** (failure.count - 1)) : times[does];
    const sinceMs = does === 'save' ? Math.min(ownMs, times.saveRetry) : ownMs;
    if (sinceMs <= nowMs) return { does, sinceMs };
    // A clock that was far ahead must not suspend snapshots.
    return (failure?.atMs ?? doneMs) > nowMs + hourMs ? { does, sinceMs: nowMs } : [];
  });
  // The older one goes first, or frequent snapshots would leave no room for a test.
  return due.sort((one, two) => one.sinceMs - two.sinceMs)[0] ?? null;
}

/** Whether the host has committed another release or other secrets since its latest save began, and is free to save. */
export function lacksChange(record: HostRecord, committed: string | undefined): boolean {
  if (record.running.length > 0 || record.committed === undefined || committed === undefined) return false;
  return committed !== record.committed;
}

/** A scheduled snapshot has a change too. Otherwise the change goes before all other work. */
export function nextTask(
  due: ReturnType<typeof dueTask>,
  hasChanged: boolean,
): { purpose: 'schedule' | 'change' | 'test'; sinceMs: number } | null {
  if (hasChanged) return { purpose: due?.does === 'save' ? 'schedule' : 'change', sinceMs: 0 };
  return due && { purpose: due.does === 'save' ? 'schedule' : 'test', sinceMs: due.sinceMs };
}
