/** Draws a `PlotSpec` with uPlot. */
import { type ComponentChildren, h } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import UPlot from 'uplot';
import type { PlotSpec } from '../plot-spec.ts';

const colour = (name: string): string => getComputedStyle(document.body).getPropertyValue(name).trim();
const dataOf = ({ times, series }: PlotSpec): UPlot.AlignedData => [times, ...series.map(({ values }) => values)];
const compact = new Intl.NumberFormat('en-US', { notation: 'compact', maximumSignificantDigits: 3 });
const labelHeight = 18;

/** A dashed line for each mark. The newest labels win where they would overlap. */
function drawMarks(plot: UPlot, { marks }: PlotSpec): void {
  const { ctx, bbox } = plot;
  const px = devicePixelRatio;
  const right = bbox.left + bbox.width;
  ctx.save();
  ctx.font = `600 ${12 * px}px system-ui, sans-serif`;
  ctx.textAlign = 'left';
  ctx.textBaseline = 'bottom';
  ctx.lineWidth = px;
  ctx.setLineDash([3 * px, 3 * px]);
  let freeUntil = Number.POSITIVE_INFINITY;
  for (const { time, label, hasFailed } of marks.toSorted((one, other) => other.time - one.time)) {
    const x = Math.min(plot.valToPos(time, 'x', true), right);
    ctx.strokeStyle = colour(hasFailed ? '--bad' : '--ink');
    ctx.fillStyle = ctx.strokeStyle;
    ctx.beginPath();
    ctx.moveTo(x, bbox.top);
    ctx.lineTo(x, bbox.top + bbox.height);
    ctx.stroke();
    const { width } = ctx.measureText(label);
    const left = Math.min(x - width / 2, right - width, freeUntil - width);
    if (left + width < x - 4 * px) continue;
    ctx.fillText(label, left, bbox.top - 3 * px);
    freeUntil = left - 8 * px;
  }
  ctx.restore();
}

/** Colours are functions, so that a redraw follows the colour scheme. */
function optionsOf(spec: () => PlotSpec, width: number): UPlot.Options {
  const { height, series } = spec();
  const axis = { stroke: () => colour('--muted'), font: '12px system-ui, sans-serif', ticks: { show: false } };
  const amounts: UPlot.Axis = { ...axis, size: 44, values: (_, ticks) => ticks.map((tick) => compact.format(tick)) };
  const fromZero: UPlot.Scale = { range: (_, __, most) => [0, (most || 1) * 1.1] };
  const isDaily = series.some(({ shape }) => shape !== undefined);
  const clock = (seconds: number): string => new Date(seconds * 1_000).toTimeString().slice(0, 5);
  const hours: UPlot.Axis = {
    size: 28,
    space: 70,
    incrs: [60, 120, 300, 600, 900, 1_800],
    values: (_, ticks) => ticks.map(clock),
  };
  return {
    width,
    height,
    padding: [labelHeight + 2, 12, 0, 0],
    legend: { markers: { stroke: (_, at) => `var(${series[at - 1]?.colour})` } },
    cursor: { y: false, drag: { x: false } },
    scales: { y: fromZero, right: fromZero },
    series: [
      isDaily ? {} : { value: (_, seconds) => (seconds === null ? '' : clock(seconds)) },
      ...series.map(
        ({ label, colour: name, shape }): UPlot.Series => ({
          label,
          width: 1.5,
          scale: shape === 'dots-right' ? 'right' : 'y',
          stroke: () => colour(name),
          ...(shape === undefined && { fill: () => `${colour(name)}22` }),
          points: { show: shape !== undefined },
          value: (_, value) => (value === null ? '' : compact.format(value)),
        }),
      ),
    ],
    axes: [
      { ...axis, grid: { show: false }, ...(!isDaily && hours) },
      { ...amounts, grid: { stroke: () => colour('--line'), width: 1 } },
      ...(series.some(({ shape }) => shape === 'dots-right')
        ? [{ ...amounts, scale: 'right', side: 1, grid: { show: false } }]
        : []),
    ],
    hooks: { draw: [(plot) => drawMarks(plot, spec())] },
  };
}

/** New data is drawn into the existing chart, so that the reader's cursor stays. */
export function Plot(given: Record<string, unknown>): ComponentChildren {
  const container = useRef<HTMLDivElement>(null);
  const plot = useRef<UPlot | null>(null);
  const text = String(given['data-plot']);
  const spec = useRef(JSON.parse(text) as PlotSpec);
  useEffect(() => {
    spec.current = JSON.parse(text) as PlotSpec;
    plot.current?.setData(dataOf(spec.current));
  }, [text]);
  useEffect(() => {
    const target = container.current;
    if (target === null) return;
    const own = new UPlot(
      optionsOf(() => spec.current, target.clientWidth),
      dataOf(spec.current),
      target,
    );
    plot.current = own;
    const fit = new ResizeObserver(() => own.setSize({ width: target.clientWidth, height: spec.current.height }));
    fit.observe(target);
    const scheme = matchMedia('(prefers-color-scheme: dark)');
    const redraw = (): void => own.redraw();
    scheme.addEventListener('change', redraw);
    return () => {
      scheme.removeEventListener('change', redraw);
      fit.disconnect();
      own.destroy();
    };
  }, []);
  return h('div', { ...given, ref: container });
}
