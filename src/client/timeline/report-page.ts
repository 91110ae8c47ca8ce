/** Renders an update as a self-contained HTML report, for a ticket or a post-mortem. */

import type { UpdateEvent, UpdateRecord } from '../../cluster/update/record.ts';
import { recordedJobs } from '../../deploy/model/jobs.ts';
import { describeFailingPages } from '../../deploy/model/pages.ts';
import type { Failure } from '../../rollout/record.ts';
import { formatBytes, formatDuration } from '../duration.ts';
import { eventText } from '../live-view.ts';
import { documentOf, html, styleElement } from '../render/html.ts';
import { rebootPhaseLabel } from '../render/reboot.ts';
import { failureTitle, stepsText } from '../render/report.ts';
import { paint, paintAll, releaseText } from '../render/text.ts';
import type { Tree } from '../render/tree.ts';
import type { UpdateReport } from '../report.ts';
import { jobStateLine, outputLines, schemaNote } from '../services/job-text.ts';
import { proxyWarnings } from '../services/result-text.ts';
import { timelineChart } from './chart.ts';
import type { Timeline } from './timeline.ts';

const style = styleElement(`
  body { font: 15px/1.45 system-ui, sans-serif; margin: 2rem auto; max-width: 60rem; padding: 0 1rem; color: #1b1f24; background: #fff; }
  table { border-collapse: collapse; } th, td { text-align: left; padding: .2rem .9rem .2rem 0; vertical-align: top; }
  th { font-weight: 600; } td.when { white-space: nowrap; font-variant-numeric: tabular-nums; }
  pre { white-space: pre-wrap; overflow-wrap: anywhere; border-left: 3px solid #b42318; padding-left: .8rem; }
  .scroll { overflow-x: auto; }
  @media (prefers-color-scheme: dark) { body { color: #e6edf3; background: #0d1117; } }
  @media print { details { display: block; } }`);

export interface ReportInput {
  record: UpdateRecord;
  events: readonly UpdateEvent[];
  timeline: Timeline;
  report: UpdateReport;
}

export function reportTitle({ id, service, deployment, reboot }: UpdateRecord): string {
  return deployment ? `Deployment ${id} (${deployment.action} ${service})` : `${reboot ? 'Reboot' : 'Update'} ${id}`;
}

/** The page's Content-Security-Policy forbids all scripts and requests. */
export function reportPage({ record, events, timeline, report }: ReportInput): string {
  const outcome = report.aborted ? 'aborted' : (record.outcome ?? record.state);
  const title = `${reportTitle(record)}: ${outcome}`;
  const noRelease = record.deployment ? '-' : 'unknown';
  const rows = report.nodes.map(
    (node) =>
      html`<tr><th scope="row">${node.nodeId}</th><td>${releaseText(node.before)}</td><td>${node.after === null ? noRelease : releaseText(node.after)}</td><td>${record.reboot ? rebootPhaseLabel(node.phase) : node.phase}</td><td>${stepsText(node.durationsMs) || '-'}</td></tr>`,
  );
  return documentOf(html`<html lang="en"><head><meta charset="utf-8" /><meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'" /><meta name="viewport" content="width=device-width" /><title>${title}</title>${style}</head>
<body><main><h1>${title}</h1>
<p>${record.deployment?.action === 'remove' ? 'Removal' : record.reboot ? 'Rolling reboot' : `To ${releaseText(record.target)}`}, by ${record.startedBy || 'unknown'}, ${record.startedAt.slice(0, 19).replace('T', ' ')} UTC, ${formatDuration(timeline.totalMs)}. ${formatBytes(report.bytesTransferred)} transferred; leader changes: ${record.leaderMoves}.${record.writeGap === undefined ? '' : ` Longest gap between store writes: ${formatDuration(record.writeGap.ms)}.`}</p>
${record.operatorMust === null ? null : html`<p><strong>Action required:</strong> ${record.operatorMust}</p>`}
<div class="scroll" tabindex="0">${timelineChart(timeline, `Timeline of ${record.id} by node`)}</div>
${record.failure === null ? null : failureOf(record.failure)}${jobsSection(record)}
<h2>Nodes</h2><div class="scroll" tabindex="0"><table><thead><tr><th>Node</th><th>Before</th><th>After</th><th>Phase</th><th>Steps</th></tr></thead><tbody>${rows}</tbody></table></div>
<h2>Events</h2><div class="scroll" tabindex="0"><table><tbody>${events.map(eventRow)}</tbody></table></div>
</main></body></html>`);
}

/** The jobs of a deployment with their last output. An update has none. */
export function jobsSection(record: UpdateRecord): Tree {
  const jobs = recordedJobs(record).map((job) => {
    const text = paintAll(outputLines(job.lines, job.lineCount - job.lines.length), false);
    const output = job.lines.length === 0 ? null : html`<p>Its output (untrusted text):</p><pre>${text}</pre>`;
    return html`<p><strong>${job.nodeId}</strong> ${paint(jobStateLine(job), false)}</p>${output}`;
  });
  const schema = schemaNote(record);
  const failing = describeFailingPages(record);
  const warnings = [...(failing ? [`${failing}.`] : []), ...proxyWarnings(record)];
  return [
    ...jobs,
    schema && html`<p>${schema}</p>`,
    ...warnings.map((text) => html`<p><strong>Warning:</strong> ${text}</p>`),
  ];
}

function failureOf(failure: Failure): Tree {
  const { kind, phase, seen, wanted, next, evidence } = failure;
  const lines =
    evidence.length === 0
      ? null
      : html`<p>Last output of the release (untrusted text):</p><pre>${evidence.join('\n')}</pre>`;
  return html`<h2>${failureTitle(failure)}</h2><p>${kind}, in phase ${phase}: ${seen}. Wanted: ${wanted}.${next === '' ? '' : ` Next: ${next}.`}</p>${lines}`;
}

const eventRow = (event: UpdateEvent): Tree =>
  html`<tr><td class="when">${event.at.slice(11, 23)}</td><td>${eventText(event)}</td></tr>`;
