/** Describes schedules for clients, from their records. No host is asked. */

import { parseOrNull } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import type { ScheduleSpec } from '../../ports/services.ts';
import { type Definition, findRelease } from '../definition.ts';
import type { DeploymentsDeps } from '../hosts.ts';
import type { RunView, ScheduleView, ServiceView } from '../service-api.ts';
import { isChanged, nextDueMs } from './plan.ts';
import { type HistoryEntry, noTotals, readHistory, type ScheduleRecord, scheduleRecordSchema } from './record.ts';

type Deps = Pick<DeploymentsDeps, 'store' | 'clock'>;

/** The schedules of the committed release, by name. */
export function schedulesOf(definition: Definition | null): Map<string, Omit<ScheduleSpec, 'run'>> {
  return new Map(Object.entries(findRelease(definition, definition?.current)?.settings.schedule ?? {}));
}

/** Returns the service's part of a `ServiceView`. It reads nothing for a service without schedules. */
export async function viewSchedules(deps: Deps, definition: Definition): Promise<Pick<ServiceView, 'schedules'>> {
  return schedulesOf(definition).size === 0 ? {} : { schedules: await readViews(deps, definition, false) };
}

export const viewHistories = (deps: Deps, definition: Definition): Promise<ScheduleView[]> =>
  readViews(deps, definition, true);

async function readViews({ store, clock }: Deps, definition: Definition, withHistory: boolean) {
  const { name: service, stopped } = definition;
  const values = new Map((await store.list(keys.schedulesOf(service))).map(({ key, value }) => [key, value]));
  const view = async ([schedule, spec]: [string, Omit<ScheduleSpec, 'run'>]): Promise<ScheduleView> => {
    const record = parseOrNull(values.get(keys.schedule(service, schedule)), scheduleRecordSchema);
    const { paused = false, totals = noTotals, last, lastSuccessAt, stalled } = record ?? {};
    const ended = withHistory ? await readHistory(store, { service, schedule }) : last === undefined ? [] : [last];
    // The leader records a new expression a moment after its deployment.
    const recordedMs = record === null || isChanged(record, spec) ? null : record.nextMs;
    const nextMs = paused || stopped ? Infinity : (recordedMs ?? nextDueMs(spec, Date.parse(clock.wallIso())));
    return {
      name: schedule,
      ...spec,
      paused,
      nextAt: nextMs === Infinity ? null : new Date(nextMs).toISOString(),
      runs: runsOf(schedule, record?.running ?? [], ended),
      totals,
      ...(lastSuccessAt !== undefined && { lastSuccessAt }),
      ...(stalled !== undefined && { stalled }),
    };
  };
  return Promise.all([...schedulesOf(definition)].map(view));
}

function runsOf(schedule: string, running: ScheduleRecord['running'], ended: HistoryEntry[]): RunView[] {
  // The history is read after the record, so a run that has just ended is in both.
  const active = running.filter(({ id }) => !ended.some((entry) => entry.id === id)).toReversed();
  return [
    ...active.map(({ id, dueAt, nodeId, startedAt, by }): RunView => {
      return { id, schedule, dueAt, state: 'running', why: '', nodeId, startedAt, ...(by !== undefined && { by }) };
    }),
    ...ended.map(({ number: _, ...entry }) => ({ schedule, ...entry })),
  ];
}
