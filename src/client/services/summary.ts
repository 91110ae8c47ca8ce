/**
 * Renders the result of `deploy` or `rollback` as Markdown for a pull request. Text from releases and nodes appears only
 * as code, where it cannot form a link, an image, HTML or a mention.
 */

import type { UpdateRecord } from '../../cluster/update/record.ts';
import { recordedJobs } from '../../deploy/model/jobs.ts';
import { failingPages } from '../../deploy/model/pages.ts';
import type { ClusterError } from '../../errors.ts';
import type { Deployment } from '../../ports/deployment.ts';
import { errorLines } from '../render/error.ts';
import { fit, type Line, line, paint } from '../render/text.ts';
import { outputLines } from './job-text.ts';
import type { ShownPlan } from './plan-text.ts';
import { deployPlanLines, noteLine, procedureLines } from './plan-text.ts';
import { rehearsalLines } from './rehearsal-text.ts';
import type { BuildReport } from './result.ts';
import { deployResultLines, failureLine } from './result-text.ts';
import { allNotes, type NoteFilter, unseenLines } from './shown-notes.ts';
import { realRelease, versionText } from './words.ts';

/** How far a command got. */
export interface SummaryInput {
  action: Deployment['action'];
  service: string | null;
  plan: ShownPlan | null;
  record: UpdateRecord | null;
  error: ClusterError | null;
  /** The time of the whole command. Default: that of the record. */
  commandMs?: number | undefined;
  build?: BuildReport | undefined;
  /** Default: all notes of the result appear. */
  noteFilter?: NoteFilter | undefined;
}

/** GitHub takes comments of 65,536 characters, and a summary has at most six blocks. */
const maxBlockLength = 10_000;
const maxLineLength = 600;
const maxListedHosts = 20;

export function summaryMarkdown(input: SummaryInput): string {
  const { service, plan, record, error } = input;
  const target = realRelease(record?.target ?? plan?.target ?? null);
  const subject = service === null ? '' : `: ${code(`${service} ${target ? versionText(target) : ''}`)}`;
  const parts = [`### ${headline(input)}${subject}`];
  if (error !== null) parts.push(block(errorLines(error)));
  if (plan !== null && (record ?? error) !== null) parts.push(...details('Rehearsal', rehearsalLines(plan), true));
  if (record !== null) parts.push(...recordParts(record, input));
  else if (plan !== null && error === null)
    parts.push(block(deployPlanLines(plan, { detailed: plan.refusals.length === 0 })));
  return `${parts.join('\n\n')}\n`;
}

function headline({ action, plan, record, error, build }: SummaryInput): string {
  const [noun, done] = action === 'rollback' ? ['Rollback', 'Rolled back'] : ['Deployment', 'Deployed'];
  if (build?.state === 'failed') return '❌ Build failed';
  if (record === null) {
    // The response to the start may have been lost, so this does not say that nothing has changed.
    if (error !== null) return `❌ ${noun} stopped with an error`;
    if (plan?.repair) return plan.repair === 'failed' ? '❌ Repaired, but not healthy' : '✅ Repaired';
    if (plan?.unchanged) return '✅ Already deployed';
    return plan?.refusals.length ? `❌ ${noun} refused` : `${noun} not started`;
  }
  if (record.operatorMust !== null || error?.code === 'operator-needed') return '⚠️ Action required';
  if (record.outcome === null) return `⏳ ${noun} continues in the cluster`;
  if (record.outcome !== 'committed')
    return `❌ ${noun} ${record.failure === null || record.failure.kind === 'operator' ? 'stopped' : 'failed'}`;
  if (record.failure?.kind === 'job') return `⚠️ ${done}, but afterCommand has not succeeded`;
  if (failingPages(record).length > 0) return `⚠️ ${done}, but pages are failing`;
  return record.tasks.some(({ failure }) => failure !== null) ? `⚠️ ${done}, but not on all hosts` : `✅ ${done}`;
}

function recordParts(record: UpdateRecord, { plan, commandMs, build, noteFilter = allNotes }: SummaryInput): string[] {
  const { id, failure, tasks, operatorMust } = record;
  if (record.outcome === null) return [`Watch it: ${code(`claudecluster deployments watch ${id}`)}`];
  const listed = tasks.length > maxListedHosts ? tasks.filter((task) => task.failure !== null) : tasks;
  const jobs = recordedJobs(record);
  const withoutOutput = jobs.map((job) => ({ ...job, lines: [], lineCount: 0 }));
  const result = deployResultLines(record, {
    tasks: listed,
    jobs: withoutOutput,
    commandMs,
    buildMs: build?.durationMs,
  });
  return [
    // A code span wraps, so the cause and the remedy are readable without scrolling.
    ...(failure === null ? [] : [`**Cause:** ${code(`${failure.nodeId} ${paint(failureLine(failure), false)}`)}`]),
    ...(operatorMust === null ? [] : [`**Next:** ${code(operatorMust)}`]),
    block([...(plan ? procedureLines(plan) : []), ...unseenLines(noteFilter, record.outcome, result)]),
    ...(failure === null || failure.kind === 'job' ? [] : details('Last output', outputLines(failure.evidence), true)),
    ...jobs.flatMap(({ kind, lines, lineCount, state }) =>
      details(`Output of ${kind}`, outputLines(lines, lineCount - lines.length), state !== 'succeeded'),
    ),
    ...details('Notes', plan?.notes.map(noteLine) ?? [], true),
    `Details: ${code(`claudecluster deployments show ${id}`)}`,
  ];
}

function details(title: string, rows: Line[], isOpen: boolean): string[] {
  return rows.length === 0
    ? []
    : [`<details${isOpen ? ' open' : ''}><summary>${title}</summary>`, block(rows), '</details>'];
}

/** Backticks that would end the code become apostrophes, here and in blocks. */
function code(text: string): string {
  return `\`${paint(fit(line(text.replaceAll('`', "'")), maxLineLength), false).trim() || '-'}\``;
}

/** A long block keeps its end, which has the error or the verdict. */
function block(rows: Line[]): string {
  const texts = rows.map((row) => paint(fit(row, maxLineLength), false));
  let room = maxBlockLength;
  const omitted =
    texts.findLastIndex((text) => {
      room -= text.length + 1;
      return room < 0;
    }) + 1;
  const text = [...(omitted > 0 ? [`… ${omitted} earlier lines not shown`] : []), ...texts.slice(omitted)].join('\n');
  return `\`\`\`text\n${text.replace(/`{3,}/g, (run) => "'".repeat(run.length))}\n\`\`\``;
}
