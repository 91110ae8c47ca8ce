/** Draws the timeline as an SVG with one lane per node, in light and dark mode. No state is shown by colour alone. */
import { shorten } from '../../base/shorten.ts';
import { formatDuration } from '../duration.ts';
import { html, styleElement } from '../render/html.ts';
import type { Tree } from '../render/tree.ts';
import { type Lane, type Mark, type Segment, type SegmentKind, segmentKinds, type Timeline } from './timeline.ts';

const chartWidth = 960;
const left = 120;
const right = 24;
const laneHeight = 26;
const top = 34;
/** The width of one character in the chart's font, in px. */
const charWidth = 6.6;
/** The width of the symbol below a mark, in px. */
const symbolWidth = 12;

const names: Record<SegmentKind, string> = {
  stage: 'stage',
  drain: 'drain',
  activate: 'activate',
  health: 'health',
  stability: 'stability',
  commit: 'commit',
  rollback: 'rollback',
  wait: 'wait',
};

/** The colours have a WCAG 2 contrast of at least 4.5 with white text, and differ in greyscale. */
export const chartStyle = `
  .story { color: #1b1f24; background: #fff; font: 12px ui-monospace, monospace; max-width: 100%; height: auto; }
  .story text { fill: currentColor; }
  .story .in { fill: #fff; }
  .story .grid { stroke: currentColor; stroke-opacity: .15; }
  .story .mark { stroke: currentColor; stroke-dasharray: 3 3; }
  .story .failure { stroke: #b42318; stroke-width: 2; stroke-dasharray: none; }
  .story .stage { fill: #57606a; } .story .drain { fill: #8250df; } .story .activate { fill: #7a3e00; } .story .health { fill: #9a5700; }
  .story .stability { fill: #0969da; } .story .wait { fill: #0b6e6e; } .story .commit { fill: #1a7f37; } .story .rollback { fill: #b42318; }
  @media (prefers-color-scheme: dark) { .story { color: #e6edf3; background: #0d1117; } }`;

/**
 * @param title the accessible name of the chart
 * @param standalone whether to embed the style sheet
 */
export function timelineChart(timeline: Timeline, title: string, standalone = true): Tree {
  const { lanes, marks, totalMs } = timeline;
  const bottom = top + lanes.length * laneHeight;
  const chartHeight = bottom + 52;
  const x = (ms: number): number => Math.round((left + ((chartWidth - left - right) * ms) / totalMs) * 10) / 10;
  return html`<svg class="story" xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${chartWidth} ${chartHeight}" width="${chartWidth}" height="${chartHeight}" role="img" aria-label="${title}"><title>${title}</title>${standalone ? styleElement(chartStyle) : null}${ticksOf(totalMs).map((ms) => tick(ms, x(ms), bottom))}${lanes.map((lane, at) => laneOf(lane, top + at * laneHeight, x))}${mergeOverlapping(marks, x).map((mark) => markOf(mark, x(mark.atMs), bottom))}${segmentKinds.map((part, at) => legendEntry(part, left + at * 102, bottom + 32))}</svg>`;
}

/** Four to ten ticks at round times. */
function ticksOf(totalMs: number): number[] {
  const steps = [
    100, 200, 500, 1_000, 2_000, 5_000, 10_000, 20_000, 30_000, 60_000, 120_000, 300_000, 600_000, 1_800_000, 3_600_000,
  ];
  const step = steps.find((one) => totalMs / one <= 10) ?? Math.ceil(totalMs / 36_000_000) * 3_600_000;
  return Array.from({ length: Math.floor(totalMs / step) + 1 }, (_, at) => at * step);
}

const tick = (ms: number, at: number, bottom: number): Tree =>
  html`<line class="grid" x1="${at}" x2="${at}" y1="${top - 8}" y2="${bottom + 4}"/><text x="${at}" y="${top - 14}" text-anchor="middle">${ms === 0 ? '0' : formatDuration(ms)}</text>`;

/** Waits of the whole update have their own lane, with an empty nodeId. */
export const laneName = (nodeId: string): string => nodeId || 'the update';

function laneOf({ nodeId, phase, stretches }: Lane, y: number, x: (ms: number) => number): Tree {
  const name = laneName(nodeId);
  return html`<g><text x="8" y="${y + 16}"><title>${[name, phase].filter(Boolean).join(': ')}</title>${cut(name, left - 16)}</text>${stretches.map((one) => segmentOf(name, one, y, x))}</g>`;
}

function segmentOf(
  nodeId: string,
  { part, fromMs, toMs, waitedFor }: Segment,
  y: number,
  x: (ms: number) => number,
): Tree {
  const [from, to] = [x(fromMs), x(toMs)];
  const long = Math.max(2, to - from);
  const label = names[part].length * charWidth + 6 <= long ? names[part] : '';
  const waits = waitedFor.map((words) => `\nwaited for ${words}`);
  return html`<g><title>${nodeId}: ${part}, ${formatDuration(toMs - fromMs)}${waits}</title><rect class="${part}" x="${from}" y="${y + 2}" width="${Math.round(long * 10) / 10}" height="${laneHeight - 6}" rx="2"/><text class="in" x="${from + 4}" y="${y + 16}">${label}</text></g>`;
}

/** Merges marks that would overlap. The leader and the Raft leader often change together. */
function mergeOverlapping(marks: readonly Mark[], x: (ms: number) => number): Mark[] {
  const merged: Mark[] = [];
  for (const mark of marks) {
    const last = merged.at(-1);
    if (last?.kind !== mark.kind || x(mark.atMs) - x(last.atMs) >= symbolWidth) merged.push(mark);
    else merged[merged.length - 1] = { ...last, text: `${last.text}\n${mark.text}` };
  }
  return merged;
}

function markOf({ kind, text }: Mark, at: number, bottom: number): Tree {
  const sign = { leader: '▲', failure: '✗', asked: '↺' }[kind];
  return html`<g><title>${text}</title><line class="mark ${kind}" x1="${at}" x2="${at}" y1="${top - 4}" y2="${bottom + 4}"/><text x="${at}" y="${bottom + 18}" text-anchor="middle">${sign}</text></g>`;
}

/** One entry of the legend. */
const legendEntry = (part: SegmentKind, x: number, y: number): Tree =>
  html`<rect class="${part}" x="${x}" y="${y}" width="10" height="10"/><text x="${x + 16}" y="${y + 9}">${names[part]}</text>`;

const cut = (text: string, px: number): string => shorten(text, Math.floor(px / charWidth));
