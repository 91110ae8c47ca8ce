/** Turns the last hour of a service into charts: a small one for its row, and large ones for its page. */
import { html } from '../../client/render/html.ts';
import type { Tree } from '../../client/render/tree.ts';
import type { Tally, TrafficView } from '../../ports/traffic.ts';
import { addTallies, noRequests } from '../../services/errors.ts';
import type { PlotSpec } from './plot-spec.ts';

const minuteMs = 60_000;
/** Hosts that started recently know less than an hour. A chart then leaves out the rest, down to this period. */
const minSpanMs = 5 * minuteMs;

export const plot = (label: string, spec: PlotSpec): Tree =>
  html`<div class="plot" role="img" aria-label="${label}" data-plot="${JSON.stringify(spec)}"></div>`;

/** The period that charts of these services share. */
export function spanMsOf(views: readonly TrafficView[]): number {
  const observedMs = ({ series: { points, stepMs } }: TrafficView): number => {
    const first = points.findIndex((point) => point !== null);
    return first < 0 ? 0 : (points.length - first) * stepMs;
  };
  return Math.max(minSpanMs, ...views.map(observedMs));
}

const pointsOf = ({ series }: TrafficView, spanMs: number) => series.points.slice(-Math.ceil(spanMs / series.stepMs));

const spark = { bars: 30, width: 120, height: 28 };

/** Bars of requests, with the failed ones at their foot. */
export function sparkline(view: TrafficView, spanMs: number): Tree {
  const points = pointsOf(view, spanMs);
  const size = Math.ceil(points.length / spark.bars);
  const bars: Tally[] = [];
  for (let end = points.length; end > 0; end -= size) {
    const own = points.slice(Math.max(0, end - size), end);
    bars.unshift(own.reduce<Tally>((sum, point) => addTallies(sum, point ?? noRequests), noRequests));
  }
  const most = Math.max(1, ...bars.map(({ requests }) => requests));
  const pitch = spark.width / bars.length;
  const path = (heightOf: (bar: Tally) => number): string =>
    bars
      .map((bar, at) => {
        const height = heightOf(bar);
        const [x, width] = [(at * pitch).toFixed(1), (pitch - 1).toFixed(1)];
        return height === 0 ? '' : `M${x} ${spark.height}v-${height}h${width}v${height}z`;
      })
      .join('');
  const scaled = (count: number): number => Math.round((spark.height * count) / most);
  // A share of 1 % would be less than a pixel high.
  const failed = ({ requests, failures }: Tally): number =>
    failures > 0 && failures * 100 >= requests ? Math.max(3, scaled(failures)) : 0;
  const label = `Last hour: ${view.lastHour.requests} requests, ${view.lastHour.failures} failed`;
  return html`<svg class="spark" viewBox="0 0 ${spark.width} ${spark.height}" role="img" aria-label="${label}"><title>${label}</title><path class="all" d="${path(({ requests }) => Math.max(1, scaled(requests)))}" /><path class="failed" d="${path(failed)}" /></svg>`;
}

/** @param marks those outside the period are left out */
export function hourCharts(view: TrafficView, marks: PlotSpec['marks']): Tree {
  const { stepMs } = view.series;
  const points = pointsOf(view, spanMsOf([view]));
  const times = points.map((_, at) => (Date.parse(view.at) - (points.length - 1 - at) * stepMs) / 1_000);
  const perMinute = (key: keyof Tally) => points.map((point) => point && Math.round((point[key] * minuteMs) / stepMs));
  const shown = marks.filter(({ time }) => time >= (times[0] ?? 0));
  const deployments = shown.map(({ label }) => label).join(', ') || 'none';
  const { requests, failures, responseMs } = view.lastHour;
  return [
    plot(`Requests of the last hour: ${requests}, of which ${failures} failed. Deployments: ${deployments}`, {
      height: 210,
      times,
      series: [
        { label: 'Requests/min', values: perMinute('requests'), colour: '--accent' },
        { label: 'Errors/min', values: perMinute('failures'), colour: '--bad' },
      ],
      marks: shown,
    }),
    responseMs &&
      plot(`Response time of the last hour: 95 % within ${responseMs.p95} ms`, {
        height: 110,
        times,
        series: [
          {
            label: 'Response time, p95 (ms)',
            values: points.map((one) => one?.p95Ms ?? null),
            colour: '--busy',
          },
        ],
        marks: shown.map((mark) => ({ ...mark, label: '' })),
      }),
  ];
}
