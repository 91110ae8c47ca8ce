/** Describes schedules for clients, from their records. No host is asked. */

import type { ScheduleSpec } from '../../ports/services.ts';
import type { GatherDeps } from '../1-gather/gather.ts';
import { type Definition, findRelease } from '../model/definition.ts';
import type { RunView, ScheduleView, ServiceView } from '../service-api.ts';
import { whySchedulesWait } from '../snapshots/restore/state.ts';
import { isChanged, nextDueMs } from './plan-schedule.ts';
import { type HistoryEntry, noTotals, readHistory, type ScheduleRecord } from './record.ts';

type Deps = Pick<GatherDeps, 'store' | 'clock' | 'schedules'>;
type Records = Map<string, ScheduleRecord>;

/** The schedules of the committed release, by name. */
export function schedulesOf(definition: Definition | null): Map<string, Omit<ScheduleSpec, 'run'>> {
  return new Map(Object.entries(findRelease(definition, definition?.current)?.settings.schedule ?? {}));
}

/** Returns each service's part of a `ServiceView`. It makes one read, or none if no service has schedules. */
export async function viewSchedules(deps: Deps, definitions: Definition[]): Promise<Pick<ServiceView, 'schedules'>[]> {
  const hasSchedules = (definition: Definition): boolean => schedulesOf(definition).size > 0;
  const records: Records = definitions.some(hasSchedules) ? await deps.schedules() : new Map();
  return Promise.all(
    definitions.map(async (one) =>
      hasSchedules(one) ? { schedules: await readViews(deps, one, records, false) } : {},
    ),
  );
}

export const viewHistories = async (deps: Deps, definition: Definition): Promise<ScheduleView[]> =>
  readViews(deps, definition, await deps.schedules(), true);

/** A run outlasts the removal of its schedule. Users must see it to stop it, and then see the result of that. */
function removedSchedules(definition: Definition, records: Records): [string, Omit<ScheduleSpec, 'run'>][] {
  const committed = schedulesOf(definition);
  return [...records].flatMap(([key, { running, last }]) => {
    const [service, schedule = ''] = key.split('/');
    if (service !== definition.name || committed.has(schedule)) return [];
    if (running.length === 0 && last?.stoppedBy === undefined) return [];
    return [[schedule, { at: '', timeoutMs: running[0]?.timeoutMs ?? 0 }]];
  });
}

async function readViews({ store, clock }: Deps, definition: Definition, records: Records, withHistory: boolean) {
  const { name: service, stopped } = definition;
  const committed = schedulesOf(definition);
  const view = async ([schedule, spec]: [string, Omit<ScheduleSpec, 'run'>]): Promise<ScheduleView> => {
    const record = records.get(`${service}/${schedule}`) ?? null;
    const { paused = false, totals = noTotals, last, lastSuccessAt, stalled } = record ?? {};
    const ended = withHistory ? await readHistory(store, { service, schedule }) : last === undefined ? [] : [last];
    // The leader records a new expression a moment after its deployment.
    const recordedMs = record === null || isChanged(record, spec) ? null : record.nextMs;
    const removed = !committed.has(schedule);
    const nextMs =
      removed || paused || stopped || whySchedulesWait(definition)
        ? Infinity
        : (recordedMs ?? nextDueMs(spec, Date.parse(clock.wallIso())));
    return {
      name: schedule,
      ...spec,
      paused,
      ...(removed && { removed }),
      nextAt: nextMs === Infinity ? null : new Date(nextMs).toISOString(),
      runs: runsOf(schedule, record?.running ?? [], ended),
      totals,
      ...(lastSuccessAt !== undefined && { lastSuccessAt }),
      ...(stalled !== undefined && { stalled }),
    };
  };
  return Promise.all([...committed, ...(withHistory ? removedSchedules(definition, records) : [])].map(view));
}

function runsOf(schedule: string, running: ScheduleRecord['running'], ended: HistoryEntry[]): RunView[] {
  // The history is read after the record, so a run that has just ended is in both.
  const active = running.filter(({ id }) => !ended.some((entry) => entry.id === id)).toReversed();
  return [
    ...active.map(({ id, dueAt, nodeId, startedAt, by, stop }): RunView => {
      const users = { ...(by !== undefined && { by }), ...(stop && { stoppedBy: stop.by }) };
      return { id, schedule, dueAt, state: 'running', why: '', nodeId, startedAt, ...users };
    }),
    ...ended.map(({ number: _, ...entry }) => ({ schedule, ...entry })),
  ];
}
