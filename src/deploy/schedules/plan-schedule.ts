/** Decides what happens to the runs and the due times of one schedule. Pure. Its points in time are wall-clock ms. */

import { shorten } from '../../base/shorten.ts';
import { ClusterError } from '../../errors.ts';
import type { ScheduleSpec } from '../../ports/services.ts';
import { dueTimes } from '../../services/cron.ts';
import type { RunStatus } from '../../services/messages.ts';
import type { ScheduleRequest } from './api.ts';
import { type ActiveRun, type HistoryEntry, noTotals, type ProblemKind, type ScheduleRecord } from './record.ts';

/** The runs of one schedule at a time, with `overlap`. */
const maxOverlap = 10;
/** The hosts that are tried for one run. */
const maxHosts = 3;
/** How long a due time waits for a healthy host, and for the silent host of the previous run. */
const waitMs = { forHost: 600_000, forAnswer: 30_000 };
/** How long a start is repeated on one host. */
const repeatMs = 30_000;
/** After this long, a host that does not know a run may have forgotten it, for example in a new installation. */
const startWithinMs = 120_000;
/** A cursor that is further ahead of the clock is reported. */
const aheadMs = 120_000;
/** A rollback within this time finds the cursor, the pause and the history of a removed schedule. */
const keptMs = 86_400_000;
/** More due times in one gap are extrapolated, because counting a year of them would block the leader. */
const maxCounted = 500;

export interface RunObservation {
  /** null if its host is silent. */
  status: RunStatus | null;
  /** How long this leader has known it on this host. */
  knownForMs: number;
  /** Its host must have ended it by now, however late it started. */
  isOverdue: boolean;
}

export interface ScheduleInput {
  /** Absent if the committed release does not have the schedule. */
  spec: Omit<ScheduleSpec, 'run'> | undefined;
  service: 'running' | 'stopped' | 'removed';
  /** Why no run starts because of a restore. */
  waits?: string | undefined;
  generation: number;
  nowMs: number;
  /** When `spec` and `service` took effect. The due times of a new expression count from here. */
  sinceMs: number;
  /** By id. */
  runs: ReadonlyMap<string, RunObservation>;
  /** A host that has just confirmed its health. */
  host: string | null;
  /** How long this leader has known that `nextMs` is due. */
  waitedMs: number;
  /** Returns the id for a new run or entry. */
  newId(): string;
  request?: ScheduleRequest | undefined;
}

export interface SchedulePlan {
  /** null: the schedule's keys are deleted. */
  record: ScheduleRecord | null;
  entries: HistoryEntry[];
  /** The commands for hosts. They may be sent only when the record is stored. */
  start: ActiveRun[];
  stop: ActiveRun[];
}

type Draft = SchedulePlan & { record: ScheduleRecord };

const iso = (ms: number): string => new Date(ms).toISOString();

/** Like `dueTimes`, but an expression or a zone that this build does not know is never due. */
export function nextDueMs(spec: Pick<ScheduleRecord, 'at' | 'timeZone'>, afterMs: number): number {
  try {
    return dueTimes(spec)(afterMs);
  } catch {
    return Infinity;
  }
}

export const isDue = (record: ScheduleRecord | null, nowMs: number): boolean => (record?.nextMs ?? Infinity) <= nowMs;

/** Throws ClusterError 'refused' if the request is for a run that cannot start. */
export function planSchedule(stored: ScheduleRecord | null, input: ScheduleInput): SchedulePlan {
  const { spec, service, generation, nowMs, sinceMs, request } = input;
  const before = stored ?? newRecord(generation, sinceMs);
  const record = { ...before, running: [], totals: { ...before.totals }, problems: { ...before.problems } };
  const plan: Draft = { record, entries: [], start: [], stop: [] };
  if (request?.action === 'pause') record.paused = true;
  if (request?.action === 'resume' || request?.action === 'rewind') record.paused = false;
  for (const run of before.running) planRun(plan, withRequestedStop(run, input), input);
  planDueTimes(plan, input);
  if (request?.action === 'run' && request.id !== undefined) planRequestedRun(plan, request.id, request, input);
  followDefinition(plan.record, before.paused, input);

  const isExpired = nowMs - record.cursorMs > keptMs && !Object.values(record.problems).some(({ count }) => count > 0);
  // After a clock has gone back, a new deployment of a removed service would repeat the due times up to the cursor.
  const isAhead = record.cursorMs > nowMs && record.cursorMs - nowMs < keptMs;
  const isOver = (service === 'removed' && !isAhead) || isExpired || !stored;
  const isGone = spec === undefined && record.running.length === 0 && isOver;
  return isGone ? { ...plan, record: null } : plan;
}

export function newRecord(generation: number, cursorMs: number): ScheduleRecord {
  return {
    v: 1,
    at: '',
    generation,
    paused: false,
    cursorMs,
    nextMs: null,
    running: [],
    totals: noTotals,
    problems: {},
  };
}

/** Returns why due times do not count now, or null if they do. */
function whyInactive(isPaused: boolean, { spec, service, waits }: ScheduleInput): string | null {
  if (waits !== undefined) return waits;
  if (service !== 'running') return `the service is ${service}`;
  if (spec === undefined) return 'the schedule was removed';
  return isPaused ? 'the schedule is paused' : null;
}

function withRequestedStop(run: ActiveRun, { request, nowMs }: ScheduleInput): ActiveRun {
  if (request?.action !== 'stop' || request.id !== run.id || run.stop !== undefined) return run;
  return { ...run, stop: { by: request.by, at: iso(nowMs) } };
}

function planRun(plan: Draft, run: ActiveRun, input: ScheduleInput): void {
  const { record } = plan;
  const { id, dueAt, by, nodeId, startedAt, stop } = run;
  const { nowMs, host } = input;
  const { status = null, knownForMs = 0, isOverdue = false } = input.runs.get(id) ?? {};
  const users = { ...(by !== undefined && { by }), ...(stop && { stoppedBy: stop.by }) };
  const end = (state: HistoryEntry['state'], why: string, times: { startedAt?: string; endedAt?: string }): void =>
    addEntry(plan, { id, dueAt, state, why: shorten(why, 200), nodeId, ...times, ...users });
  // A run that a later due time has overtaken would be a second catch-up.
  const isLatest = by !== undefined || (Date.parse(dueAt) === record.cursorMs && !isDue(record, nowMs));
  const mayStart =
    isLatest &&
    stop === undefined &&
    run.generation === input.generation &&
    Math.max(knownForMs, Math.abs(nowMs - Date.parse(startedAt))) < startWithinMs &&
    whyInactive(record.paused && by === undefined, input) === null;

  if (status === null) {
    if (isOverdue) end('lost', `${nodeId} did not respond until the timeout had passed`, { startedAt });
    else record.running.push(run);
  } else if (status.state === 'running') {
    record.running.push(run);
    if (isOverdue || stop !== undefined || input.service !== 'running') plan.stop.push(run);
  } else if (status.state === 'none') {
    // An earlier request may still arrive, so only a stop ensures that the host never starts it.
    (mayStart && knownForMs < repeatMs ? plan.start : plan.stop).push(run);
    if (isOverdue) end('lost', `${nodeId} has confirmed neither its start nor its stop`, {});
    else record.running.push(run);
  } else if (status.notStarted === true) {
    const declinedBy = [...run.declinedBy, nodeId];
    if (!mayStart || host === null || declinedBy.includes(host) || declinedBy.length >= maxHosts)
      end('missed', status.why, {});
    else begin(plan, { ...run, nodeId: host, startedAt: iso(nowMs), declinedBy });
  } else if (status.state === 'unknown') {
    end('lost', status.why, { startedAt });
  } else {
    const endedMs = Math.min(nowMs, Date.parse(startedAt) + (status.durationMs ?? Infinity));
    end(status.state, status.why, { startedAt, endedAt: iso(endedMs) });
  }
}

/** Starts at most the latest due time, and reports all others. */
function planDueTimes(plan: Draft, input: ScheduleInput): void {
  const { record } = plan;
  const { spec, nowMs, host } = input;
  const firstMs = record.nextMs;
  if (firstMs === null || firstMs > nowMs) return;
  const { latestMs, earlier } = findDueTimes(record, firstMs, nowMs);
  const pass = (state: 'missed' | 'skipped', why: string, fromMs: number, times: number): void =>
    addEntry(plan, { id: input.newId(), dueAt: iso(fromMs), state, why, ...(times > 1 && { times }) });

  // A recovered store does not know which due times the former cluster has started.
  const isRecovered = record.generation !== input.generation;
  const never = isRecovered ? 'the cluster was recovered; it may have run before' : whyInactive(record.paused, input);
  if (never !== null || spec === undefined) {
    pass('missed', never ?? '', firstMs, earlier + 1);
    moveCursor(record, latestMs);
    return;
  }
  const noHost = 'no healthy host has the committed release';
  const outage = 'the cluster had no leader, or its clock jumped';
  if (earlier > 0) pass('missed', input.waitedMs > 0 && host === null ? noHost : outage, firstMs, earlier);

  // A new expression does not wait for a due time of the old one.
  const waitedMs = isChanged(record, spec) ? Infinity : earlier > 0 ? 0 : input.waitedMs;
  const busy = whyBusy(record, spec);
  const isCertain = record.running.every(({ id }) => input.runs.get(id)?.status?.state === 'running');
  const waits = busy === null ? host === null && waitedMs < waitMs.forHost : !isCertain && waitedMs < waitMs.forAnswer;
  if (waits) {
    if (earlier > 0) moveCursor(record, latestMs - 1);
    return;
  }
  if (busy !== null) pass('skipped', busy, latestMs, 1);
  else if (host === null) pass('missed', noHost, latestMs, 1);
  else begin(plan, newRun(input.newId(), latestMs, host, spec, input));
  moveCursor(record, latestMs);
}

/** Returns the latest due time up to `nowMs`, and the number of those before it, from `firstMs` on. */
function findDueTimes(record: ScheduleRecord, firstMs: number, nowMs: number): { latestMs: number; earlier: number } {
  let latestMs = firstMs;
  for (let earlier = 0; earlier < maxCounted; earlier += 1) {
    const nextMs = nextDueMs(record, latestMs);
    if (nextMs > nowMs) return { latestMs, earlier };
    latestMs = nextMs;
  }
  const intervalMs = (latestMs - firstMs) / maxCounted;
  for (let upperMs = nowMs; nextDueMs(record, latestMs) <= nowMs;) {
    const middleMs = Math.floor((latestMs + upperMs) / 2);
    const foundMs = nextDueMs(record, middleMs);
    if (foundMs <= nowMs) latestMs = foundMs;
    else upperMs = middleMs;
  }
  return { latestMs, earlier: Math.round((latestMs - firstMs) / intervalMs) };
}

function moveCursor(record: ScheduleRecord, toMs: number): void {
  const nextMs = nextDueMs(record, toMs);
  record.cursorMs = toMs;
  record.nextMs = nextMs === Infinity ? null : nextMs;
}

export const isChanged = (record: ScheduleRecord, spec: Omit<ScheduleSpec, 'run'>): boolean =>
  record.at !== spec.at || record.timeZone !== spec.timeZone;

function whyBusy({ running }: ScheduleRecord, { overlap }: Omit<ScheduleSpec, 'run'>): string | null {
  if (running.length < (overlap === true ? maxOverlap : 1)) return null;
  return overlap === true ? `${maxOverlap} runs have not ended` : `the run on ${running[0]?.nodeId} has not ended`;
}

function newRun(
  id: string,
  dueMs: number,
  nodeId: string,
  { timeoutMs }: { timeoutMs: number },
  input: ScheduleInput,
): ActiveRun {
  const { nowMs, generation } = input;
  return { id, dueAt: iso(dueMs), nodeId, startedAt: iso(nowMs), timeoutMs, generation, declinedBy: [] };
}

function begin(plan: Draft, run: ActiveRun): void {
  plan.record.running.push(run);
  plan.start.push(run);
}

/** A pause stops only due times, so that a user can try a repaired job before resuming it. */
function planRequestedRun(plan: Draft, id: string, { service, schedule, by }: ScheduleRequest, input: ScheduleInput) {
  const { spec, host } = input;
  const refused = (why: string, next: string): ClusterError =>
    new ClusterError('refused', `${schedule} of ${service} cannot run now: ${why}`, { next });
  if (input.waits !== undefined) throw refused(input.waits, `claudecluster services show ${service}`);
  if (spec === undefined || input.service !== 'running')
    throw refused('the service is stopped', `claudecluster start ${service}`);
  const busy = whyBusy(plan.record, spec);
  if (busy !== null)
    throw refused(busy, `wait for its result, or end it with \`claudecluster jobs stop ${service} ${schedule}\``);
  if (host === null)
    throw refused('no healthy host has the committed release', `claudecluster services show ${service}`);
  begin(plan, { ...newRun(id, input.nowMs, host, spec, input), by });
}

/** Makes the next due time match the schedule, the pause and the state of the service. */
function followDefinition(record: ScheduleRecord, wasPaused: boolean, input: ScheduleInput): void {
  const { spec, nowMs, request } = input;
  const isRecovered = record.generation !== input.generation;
  record.generation = input.generation;
  if (input.service === 'removed') record.paused = false;
  if (spec === undefined || whyInactive(record.paused, input) !== null) {
    // The record of a removed schedule expires by its cursor, which a pause has held back.
    const isJustRemoved = spec === undefined && record.at !== '';
    if (record.nextMs !== null || isRecovered || isJustRemoved) record.cursorMs = Math.max(record.cursorMs, nowMs);
    Object.assign(record, { at: spec?.at ?? '', nextMs: null, stalled: undefined });
    return;
  }
  const rewinds = request?.action === 'rewind' && record.cursorMs > nowMs;
  if (rewinds || record.nextMs === null || isChanged(record, spec)) {
    Object.assign(record, { at: spec.at, timeZone: spec.timeZone });
    const fromMs = Math.max(record.cursorMs, wasPaused || isRecovered ? nowMs : input.sinceMs);
    moveCursor(record, rewinds ? nowMs : fromMs);
  }
  const stalled = whyStalled(record, nowMs);
  if (stalled !== undefined && record.stalled === undefined) addProblem(record, 'stalled', stalled, null, 1);
  record.stalled = stalled;
}

function whyStalled({ at, timeZone = 'UTC', cursorMs, nextMs }: ScheduleRecord, nowMs: number): string | undefined {
  if (nextMs === null) return `the leader finds no due time for "${at}" in ${timeZone}`;
  if (cursorMs - nowMs <= aheadMs) return undefined;
  return `the clock has gone back from ${iso(cursorMs)}, so nothing starts before then; \`jobs resume --from-now\` overrides that`;
}

/** Consecutive due times that did not start for one reason share an entry, so that they do not displace the runs. */
function addEntry({ record, entries }: Draft, added: Omit<HistoryEntry, 'number'>): void {
  const { last } = record;
  const { state, why, nodeId = null, times = 1, endedAt } = added;
  const isSame = last?.state === state && last.why === why && nodeId === null && last.nodeId === undefined;
  record.last = isSame ? { ...last, times: (last.times ?? 1) + times } : { number: (last?.number ?? 0) + 1, ...added };
  entries.push(record.last);
  record.totals[state] += times;
  if (state === 'succeeded') record.lastSuccessAt = endedAt;
  else addProblem(record, state, why, nodeId, times);
}

function addProblem(
  { problems }: ScheduleRecord,
  kind: ProblemKind,
  why: string,
  nodeId: string | null,
  times: number,
) {
  const { count = 0, notifiedMs = null } = problems[kind] ?? {};
  problems[kind] = { count: count + times, why, nodeId, notifiedMs };
}
