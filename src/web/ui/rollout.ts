/** The parts that deployments and updates share: progress, the current wait, the buttons, a failure and the timeline. */

import { formatDuration } from '../../client/duration.ts';
import { html } from '../../client/render/html.ts';
import { failureTitle, userOf } from '../../client/render/report.ts';
import type { Tree } from '../../client/render/tree.ts';
import { failureCause } from '../../client/services/result-text.ts';
import { laneName, timelineChart } from '../../client/timeline/chart.ts';
import type { Timeline } from '../../client/timeline/timeline.ts';
import { describeWait, waitCode } from '../../client/waits.ts';
import type { ControlAction } from '../../cluster/control/control-api.ts';
import { refuseLatePause } from '../../cluster/control/late-pause.ts';
import type { NodeTask, UpdateRecord } from '../../cluster/update/record.ts';
import { awaitsApproval } from '../../deploy/4-plan/plan-one-way.ts';
import type { HostFailure } from '../../deploy/model/record.ts';
import { releaseNamesOf } from '../../deploy/model/task-rules.ts';
import { refuseControl } from '../../deploy/views/controls.ts';
import type { TaskPhase } from '../../rollout/record.ts';
import { countDown, folded, form, nextStep, notice, type Tone, whenOf } from './elements.ts';

/** A pause, or a canary. */
const isHeld = ({ waiting }: UpdateRecord): boolean => waiting !== null && waitCode(waiting) === 'operator';

/** A canary with a duration continues by itself. */
export const awaitsOperator = (record: UpdateRecord): boolean =>
  awaitsApproval(record) || (isHeld(record) && record.waiting?.atMostMs === 0);

const activities = {
  deploy: 'Deploying',
  rollback: 'Rolling back',
  restart: 'Restarting',
  stop: 'Stopping',
  start: 'Starting',
  remove: 'Removing',
  secrets: 'Changing secrets',
};

/** What a running deployment does now. */
export function activityOf(record: UpdateRecord): string {
  if (record.requested === 'abort') return 'Aborting';
  if (record.state !== 'running') return 'Rolling back';
  if (record.requested === 'pause') return isHeld(record) ? 'Paused' : 'Pausing';
  if (awaitsApproval(record)) return 'Awaiting approval';
  return isHeld(record) ? 'Canary' : (activities[record.deployment?.action ?? 'deploy'] ?? 'Changing');
}

const phases: Record<TaskPhase, [Tone, string]> = {
  pending: ['idle', 'waiting'],
  staged: ['idle', 'ready'],
  draining: ['busy', 'draining'],
  activating: ['busy', 'switching'],
  trial: ['busy', 'on trial'],
  committed: ['good', 'done'],
  'rolling-back': ['bad', 'rolling back'],
  'rolled-back': ['bad', 'rolled back'],
  failed: ['bad', 'failed'],
  skipped: ['good', 'unchanged'],
};

export function phaseOf({ phase, direction, failure }: NodeTask): [Tone, string] {
  if (failure?.kind === 'operator' && (phase === 'failed' || phase === 'rolled-back'))
    return ['warn', phase === 'failed' ? 'interrupted' : 'interrupted, rolled back'];
  const [tone, text] = phases[phase] ?? ['idle', phase];
  if (direction !== 'back') return [tone, text];
  return phase === 'committed' ? ['warn', 'reverted'] : [tone, `${text} (revert)`];
}

/** A reverted host has a second task, and the later one counts. */
export const latestTasks = ({ tasks }: UpdateRecord): NodeTask[] => [
  ...new Map(tasks.map((task) => [task.nodeId, task])).values(),
];

/** A bar with a stretch for each phase, and the same as text: "1 done, 2 on trial". */
export function progressOf(record: UpdateRecord): Tree {
  const tasks = latestTasks(record).map(phaseOf);
  const groups = new Map<string, { tone: Tone; count: number }>();
  for (const [tone, text] of tasks) groups.set(text, { tone, count: (groups.get(text)?.count ?? 0) + 1 });
  let end = 0;
  const stretches = [...groups.values()].map(({ tone, count }) => {
    end += count;
    return html`<rect class="${tone}" x="${end - count}" width="${count}" height="1" />`;
  });
  const text = [...groups].map(([phase, { count }]) => `${count} ${phase}`).join(', ') || 'none';
  return html`<svg class="progress" viewBox="0 0 ${Math.max(1, end)} 1" preserveAspectRatio="none" aria-hidden="true">${stretches}</svg><small>Hosts: ${text}</small>`;
}

export function waitOf(record: UpdateRecord): Tree {
  const { waiting, endedAt } = record;
  if (waiting === null || endedAt !== '') return null;
  const limit = waiting.atMostMs === 0 ? '' : html`, at most ${countDown(waiting.atMostMs - waiting.waitedMs)} more`;
  return html`<p>Waiting for ${describeWait(waiting, releaseNamesOf(record))}: ${waiting.seen}${limit}.</p>`;
}

/** `applies` leaves out what is requested already. `isRefused` leaves out what would have no effect. */
const controls: Record<ControlAction, { label: string; question: string; applies(record: UpdateRecord): boolean }> = {
  pause: {
    label: 'Pause',
    question: 'Pause before the next host',
    applies: (record) => record.state === 'running' && record.requested === null && !awaitsOperator(record),
  },
  resume: {
    label: 'Resume',
    question: 'Continue with the remaining hosts',
    applies: (record) => record.requested === 'pause' || isHeld(record),
  },
  abort: {
    label: 'Abort',
    question: 'Stop now and roll back any host on trial',
    applies: ({ requested }) => requested !== 'abort',
  },
  revert: {
    label: 'Revert',
    question: 'Return the changed hosts to their previous releases',
    applies: ({ requested, revertBegun, kind }) => requested !== 'revert' && kind !== 'reboot' && !revertBegun,
  },
};

/** Asks the rules of the leader. */
function isRefused(record: UpdateRecord, action: ControlAction): boolean {
  const { deployment } = record;
  if (deployment !== undefined) return refuseControl({ ...record, deployment }, action) !== null;
  return action === 'pause' && refuseLatePause(record) !== null;
}

export const isControlAction = (name: string): name is ControlAction => Object.hasOwn(controls, name);

/** @param token the CSRF token, or null if the user may not control the rollout */
export function controlButtons(record: UpdateRecord, token: string | null): Tree {
  if (token === null || record.endedAt !== '') return null;
  const subject = record.deployment === undefined ? '' : `${record.service}: `;
  const buttons = Object.entries(controls)
    .filter(([action, { applies }]) => isControlAction(action) && applies(record) && !isRefused(record, action))
    .map(([action, { label, question: usual }]) => {
      const question = record.reboot && action === 'abort' ? 'Reboot no further host' : usual;
      return html`<button key="${action}" name="action" value="${action}" title="${question}" data-ask="${subject}${question}?">${label}</button>`;
    });
  return form('/steer', { token, update: record.id }, buttons);
}

/** @param withAdvice false if its cause may have ended since */
export function failureOf(failure: HostFailure | null, withAdvice = true): Tree {
  if (failure === null) return null;
  const { kind, seen, next, evidence } = failure;
  const cause = failureCause(failure);
  const lines =
    evidence.length === 0
      ? null
      : html`<small>Last output of the release (untrusted text):</small><pre tabindex="0"><span>${evidence.join('\n')}</span></pre>`;
  return html`<div class="failure">
    <p><strong>${failureTitle(failure)}${kind === 'operator' ? '' : ` (${kind})`}:</strong> ${seen}${cause ? html`: <samp>${cause}</samp>` : '.'}</p>
    ${withAdvice && next && html`<p>Next: ${nextStep(next)}</p>`}${lines}</div>`;
}

export const requiredAction = ({ operatorMust }: UpdateRecord): Tree =>
  operatorMust && notice('bad', html`<strong>Action required:</strong> ${operatorMust}`);

/** The timeline is separate from the countdowns, so that it is sent only when an event changes it. */
export function timelineSection(record: UpdateRecord, timeline: Timeline): Tree {
  const { id, startedBy, startedAt, endedAt, writeGap } = record;
  const ended = endedAt === '' ? null : html`, ended ${whenOf(endedAt)}`;
  const gap =
    writeGap &&
    html`<p>Longest gap between store writes: ${formatDuration(writeGap.ms)}, seen by ${writeGap.nodeId} (probes: ${writeGap.probes}).</p>`;
  return html`<p>Started by ${userOf(startedBy) || 'unknown'} ${whenOf(startedAt)}${ended}.</p><div class="scroll" tabindex="0">${timelineChart(timeline, `Timeline of ${id} by node`, false)}</div>${timelineText(timeline)}${gap}`;
}

/** The timeline as text for keyboards and screen readers: each node's steps, durations and waits. */
function timelineText({ lanes, marks }: Timeline): Tree {
  const lane = ({ nodeId, phase, stretches }: Timeline['lanes'][number]): Tree => {
    const segments = stretches.map(({ part, fromMs, toMs, waitedFor }) => {
      const waits = waitedFor.length === 0 ? '' : `, waited for ${waitedFor.join('; ')}`;
      return html`<li>${part}, ${formatDuration(toMs - fromMs)}${waits}</li>`;
    });
    return html`<li>${[laneName(nodeId), phase].filter(Boolean).join(': ')}<ul>${segments}</ul></li>`;
  };
  const mark = ({ atMs, text }: Timeline['marks'][number]): Tree =>
    html`<li>after ${formatDuration(atMs)}: ${text}</li>`;
  return folded('Timeline as text', html`<ul>${lanes.map(lane)}${marks.map(mark)}</ul>`);
}
