/** Shows a deployment host by host. A terminal and a pipe get the same lines; a terminal also shows the busy hosts. */

import type { NodeTask, UpdateEvent, UpdateRecord } from '../../cluster/update/record.ts';
import { isUnfinished, recordedJobs, runsAt } from '../../deploy/model/jobs.ts';
import { releaseNamesOf } from '../../deploy/model/task-rules.ts';
import type { RecordedJob } from '../../ports/deployment.ts';
import { inFlightPhases, type TaskPhase, type Waiting } from '../../rollout/record.ts';
import { type Context, printLines, printRemark, wantsColor } from '../context.ts';
import { type Followed, followUpdate } from '../follow.ts';
import { disconnectWarningMs, eventText, redrawMs, wholeSeconds } from '../live-view.ts';
import { barTiming, besideDisplay, createMeter, type Display, displayOnStderr } from '../meter.ts';
import { createHeldLine } from '../progress-log.ts';
import { type Reading, readingLine } from '../render/meter.ts';
import { type Line, line, paint, span } from '../render/text.ts';
import type { Session } from '../session.ts';
import { describeWait, waitCode } from '../waits.ts';
import { lockWaitLines } from './database-text.ts';
import { jobStateLine, outputLines } from './job-text.ts';
import { liveShareLines, liveShareOf } from './requests-text.ts';
import {
  deployResultLines,
  hasResult,
  isUntouched,
  labelled,
  labelWidth,
  type ResultOptions,
  snapshotLines,
  startLines,
  taskLines,
} from './result-text.ts';
import { allNotes, type NoteFilter, unseenLines } from './shown-notes.ts';
import { withStaging } from './staging.ts';
import { hostsText, secondsText } from './words.ts';

interface ViewRequest {
  noteFilter?: NoteFilter | undefined;
  record: UpdateRecord;
  /** The number of the last event that the user has seen. */
  after: number;
  verbose?: boolean | undefined;
}

export interface HostsView {
  show(signal: AbortSignal): Promise<Followed>;
  /** The result, without the hosts and the jobs that were printed on the way. */
  remainingLines(ended: UpdateRecord, options: Pick<ResultOptions, 'now' | 'commandMs' | 'buildMs'>): Line[];
}

export function createHostsView(ctx: Context, session: Session, request: ViewRequest): HostsView {
  const view: ViewState = { printed: new Set(), staging: null };
  const metered = (display: Display): Session => withStaging(session, request.record, createMeter(ctx.clock, display));
  return {
    show(signal) {
      const display = displayOnStderr(ctx);
      if (!ctx.stdout.isTty || display.hide === undefined)
        return showHosts(besideDisplay(ctx, display), metered(display), request, signal, view);
      // Two live views on one terminal would erase each other, so the bar becomes a line below the hosts.
      const keep = async (staging: Reading | null = null): Promise<void> => void Object.assign(view, { staging });
      return showHosts(ctx, metered({ ...barTiming, show: keep, hide: keep }), request, signal, view);
    },
    remainingLines(ended, options) {
      const tasks = ended.tasks.filter((task) => !view.printed.has(keyOf(task)));
      const jobs = request.verbose ? [] : recordedJobs(ended).filter(({ kind }) => !view.printed.has(kind));
      return deployResultLines(ended, { ...options, tasks, jobs, withStart: !view.printed.has('start') });
    },
  };
}

interface ViewState {
  /** The keys of the tasks and the jobs whose result is printed. */
  printed: Set<string>;
  staging: Reading | null;
}

const keyOf = ({ nodeId, direction, phase }: NodeTask): string => `${nodeId} ${direction} ${phase}`;

/** Hosts that switch together share a line, so theirs waits for the last one. */
function printableTasks({ tasks, deployment, options }: UpdateRecord): NodeTask[] {
  const changed = new Set(tasks.flatMap(({ nodeId, phase }) => (phase === 'skipped' ? [] : nodeId)));
  const areTogether = deployment?.overlap === true && options.maxUnavailableWorkers >= changed.size - 1;
  const busy = new Set(tasks.flatMap(({ phase, direction }) => (inFlightPhases.includes(phase) ? direction : [])));
  const isHeld = ({ nodeId, phase, direction }: NodeTask): boolean =>
    areTogether &&
    phase === 'committed' &&
    busy.has(direction) &&
    (direction === 'back' || nodeId !== deployment.provenBy);
  return tasks.filter((task) => hasResult(task) && !isHeld(task));
}

/** The record grows with the hosts, so it is read less often in a large cluster. */
const readPauseMsPerHost = 5;
/** How often the figures of a canary share are renewed on a terminal, and printed without one, ms. */
const figuresMs = { live: 2_000, printed: 30_000 };

/** Prints the result of each task and job when it has one. */
async function showHosts(
  ctx: Context,
  session: Session,
  request: ViewRequest,
  signal: AbortSignal,
  view: ViewState,
): Promise<Followed> {
  const { clock, stdout } = ctx;
  const { printed } = view;
  const screen = stdout.isTty ? (await import('../live-screen.ts')).createLiveScreen(stdout, wantsColor(ctx)) : null;
  const ended = new AbortController();
  const remarks = createRemarks(ctx, request.record);
  const firstSeenMs = new Map<string, number>();
  let { record } = request;
  let lastEvent = 0;
  let figures: Line[] = [];
  let lost: { why: string; sinceMs: number } | null = null;

  const ageMs = (key: string): number => {
    const sinceMs = firstSeenMs.getOrInsertComputed(key, () => clock.nowMs());
    return clock.nowMs() - sinceMs;
  };
  const print = async (rows: Line[]): Promise<void> => {
    if (rows.length === 0) return;
    remarks.drop();
    // Both writes are queued at once, so that no frame is drawn between them.
    await Promise.all([screen?.clear(), printLines(ctx, rows)]);
  };
  const readRecord = async (): Promise<void> => {
    // A failed read is repeated in the next round.
    const read = lastEvent > record.lastEvent ? await session.control.getUpdate(record.id).catch(() => null) : null;
    if (read !== null && read.lastEvent > record.lastEvent) record = read;
  };
  const printResults = async (): Promise<void> => {
    const shown = record;
    // While earlier events are replayed, the migration belongs above the hosts.
    const isReplaying = Math.max(lastEvent, request.after) < request.record.lastEvent;
    const comesFirst = ({ kind }: RecordedJob): boolean => runsAt('before-hosts', kind) && !printed.has(kind);
    if (isReplaying && recordedJobs(shown).some(comesFirst)) return;
    const width = labelWidth(shown);
    const start = printed.has('start') ? [] : startLines(shown, width);
    if (start.length > 0) printed.add('start');
    const tasks = printableTasks(shown).filter((task) => !printed.has(keyOf(task)));
    for (const task of tasks) printed.add(keyOf(task));
    await print([...start, ...taskLines(shown, tasks, width)]);
  };
  const printJob = async (nodeId: string, job: NonNullable<UpdateEvent['job']>): Promise<void> => {
    const width = labelWidth(request.record);
    const rows = outputLines(job.lines, job.omitted).map((text) => labelled('', width, text));
    if (!printed.has(`${job.kind} started`)) {
      printed.add(`${job.kind} started`);
      rows.unshift(labelled(nodeId, width, jobStateLine({ ...job, state: 'running' })));
      // The result of the last host belongs above it.
      if (runsAt('after-hosts', job.kind)) await readRecord().then(printResults);
      else if (record.deployment?.snapshots) await readRecord();
      rows.unshift(...unseenLines(request.noteFilter ?? allNotes, null, snapshotLines(record, job.kind, width)));
    }
    if (job.lockWait !== undefined)
      rows.push(...lockWaitLines(record, job.lockWait).map((text) => labelled('', width, text)));
    if (!isUnfinished(job)) {
      printed.add(job.kind);
      rows.push(labelled(nodeId, width, jobStateLine(job)));
    }
    await print(rows);
  };
  const repaint = async (): Promise<void> => {
    while (!ended.signal.aborted) {
      await printResults();
      if (screen === null) await remarks.slowStop(record, ageMs);
      const isLost = lost !== null && clock.nowMs() - lost.sinceMs >= disconnectWarningMs;
      const warning = isLost ? [line(`no response from the cluster: ${lost?.why}`, 'warn')] : [];
      const bar = view.staging === null ? [] : [readingLine(view.staging, stdout.columns())];
      const below = [...bar, ...(liveShareOf(record) ? figures : [])];
      await screen?.draw([...busyLines(record, ageMs, stdout.rows() - 4 - below.length), ...below, ...warning]);
      await clock.sleep(redrawMs, ended.signal);
    }
  };
  const refresh = async (): Promise<void> => {
    while (!ended.signal.aborted) {
      await readRecord();
      await clock.sleep(redrawMs + readPauseMsPerHost * record.tasks.length, ended.signal);
    }
  };
  const readFigures = async (): Promise<void> => {
    while (!ended.signal.aborted) {
      await clock.sleep(screen === null ? figuresMs.printed : figuresMs.live, ended.signal);
      if (!liveShareOf(record) || ended.signal.aborted) continue;
      const [traffic] = await session.services.traffic(record.service).catch(() => []);
      figures = traffic === undefined || ended.signal.aborted ? [] : liveShareLines(record, traffic);
      if (screen === null) for (const row of figures) await printRemark(ctx, paint(row, false));
    }
  };

  const painting = repaint();
  // The last read may hang on a lost connection. Its deadline ends it, so it is not awaited.
  void refresh();
  if (record.deployment?.canaryShare !== undefined) void readFigures();
  const followed = await followUpdate(ctx, session, record, request.after, signal, {
    event: async (event) => {
      lost = null;
      lastEvent = event.number;
      if (event.job) await printJob(event.nodeId ?? '', event.job);
      else if (screen === null) await remarks.event(event);
    },
    reconnecting: (why) => {
      lost = { why, sinceMs: lost?.sinceMs ?? clock.nowMs() };
      if (screen === null) remarks.hold(`reconnecting: ${why}`);
    },
  });
  ended.abort();
  remarks.drop();
  await painting;
  await screen?.clear();
  await screen?.end();
  return followed;
}

/** A stop that takes this long is reported without a terminal too, ms. */
const slowStopMs = 2_000;

/** Without a terminal, stderr reports a pause, a new leader or a slow stop at once, and any other step after a silence. */
function createRemarks(ctx: Context, record: UpdateRecord) {
  const held = createHeldLine(ctx.clock);
  const print = (text: string): Promise<void> => printRemark(ctx, text);
  const hold = (text: string): void => held.hold(() => print(text));
  let lastPauseMs: number | undefined;
  const event = async (next: UpdateEvent): Promise<void> => {
    // Its pauses are over.
    if (record.outcome !== null && next.waiting) return;
    const pause = next.waiting && ['operator', 'approval'].includes(waitCode(next.waiting)) ? next.waiting : null;
    if (pause !== null) held.drop();
    if (pause !== null && pause.atMostMs !== lastPauseMs) await print(waitText(record, pause));
    else if (next.kind === 'leader') await print(eventText(next));
    else if (pause === null) hold(eventText(next));
    lastPauseMs = pause?.atMostMs;
  };
  const reportedStops = new Set<string>();
  const slowStop = async ({ waiting }: UpdateRecord, ageMs: (key: string) => number): Promise<void> => {
    if (waiting === null || !['beside-stop', 'old-stop'].includes(waitCode(waiting))) return;
    if (reportedStops.has(waiting.what) || ageMs(waiting.what) < slowStopMs) return;
    reportedStops.add(waiting.what);
    held.drop();
    await print(waitText(record, waiting));
  };
  return { event, slowStop, hold, drop: held.drop };
}

/** @param ageMs the time since the leader recorded the wait */
export function waitText(record: UpdateRecord, waiting: Waiting, ageMs = 0): string {
  const { service } = record;
  if (waitCode(waiting) === 'approval') return `One-way upgrade: ${waiting.seen}`;
  if (waitCode(waiting) !== 'operator')
    return `waiting for ${describeWait(waiting, releaseNamesOf(record))}: ${waiting.seen}`;
  if (waiting.atMostMs > 0) {
    const left = secondsText(waiting.atMostMs - waiting.waitedMs - ageMs);
    const canary = waiting.nodeId === null ? waiting.seen : `Canary on ${waiting.nodeId}`;
    return `${canary}. Continuing in ${left}, or now with: claudecluster deployments resume ${service}`;
  }
  return `Paused. Continue with: claudecluster deployments resume ${service}  (${waiting.seen})`;
}

const activities: Partial<Record<TaskPhase, string>> = {
  pending: 'receiving the release',
  staged: 'waiting',
  draining: 'preparing',
  activating: 'starting',
  trial: 'healthy, on trial',
  'rolling-back': 'rolling back',
};

function besideActivity(record: UpdateRecord, { phase }: NodeTask): string | undefined {
  const { deployment, state } = record;
  if (phase === 'activating') return 'moving the traffic';
  if (phase !== 'staged' || deployment?.beside === undefined || state !== 'running') return undefined;
  if (deployment.beside.healthyAfterMs === undefined) return 'starting, gets no request';
  return deployment.canaryShare ? `gets ${deployment.canaryShare} % of the clients` : 'started, gets no request yet';
}

/** A line for at most `maxHosts` hosts without a result, the busy ones first, and what the deployment waits for. */
function busyLines(record: UpdateRecord, ageMs: (key: string) => number, maxHosts: number): Line[] {
  const { tasks, waiting, deployment } = record;
  const width = labelWidth(record);
  const open = [...tasks.filter(({ phase }) => inFlightPhases.includes(phase)), ...tasks.filter(isUntouched)];
  const isCheck =
    waiting !== null && ['health', 'stability', 'response', 'staging', 'rotation-drain'].includes(waitCode(waiting));
  const stops = deployment?.action === 'stop' || deployment?.action === 'remove';
  const rows = open.slice(0, Math.max(1, maxHosts)).map((task) => {
    const activity = (task.beside && besideActivity(record, task)) || (activities[task.phase] ?? task.phase);
    if (isUntouched(task)) return labelled(task.nodeId, width, line(`· ${stops ? 'waiting' : activity}`, 'dim'));
    const seen = task.failure?.seen ?? (isCheck && waiting.nodeId === task.nodeId ? waiting.seen : '');
    const drains =
      waiting?.nodeId === task.nodeId
        ? waitCode(waiting) === 'rotation-drain'
        : task.phase === 'draining' && Boolean(deployment?.rotation?.drainMs);
    const label = drains ? 'draining' : stops && task.failure === null ? 'stopping' : activity;
    return labelled(task.nodeId, width, [
      span(`▸ ${label}`, 'warn'),
      span(`  ${wholeSeconds(ageMs(keyOf(task)))}  `),
      span(seen, 'dim'),
    ]);
  });
  if (open.length > rows.length) rows.push(line(`… ${hostsText(open.length - rows.length)} more`, 'dim'));
  if (waiting === null || isCheck) return rows;
  if (waitCode(waiting) === 'settle') {
    const settling = [
      span('▸ back in rotation, settling', 'warn'),
      span(`  ${wholeSeconds(ageMs(`${waiting.what} ${record.state}`))}`),
    ];
    return [labelled(waiting.nodeId ?? '', width, settling), ...rows];
  }
  return [...rows, line(waitText(record, waiting, ageMs(`${waiting.what} ${record.epoch} ${waiting.waitedMs}`)))];
}
