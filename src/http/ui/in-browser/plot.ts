/** Updates over time: how long each took, and the longest time without a write. The table above has the same numbers. */
import { type ComponentChildren, h } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import UPlot from 'uplot';

const high = 180;
const inSeconds = (_: unknown, value: number | null): string => (value === null ? '-' : `${value} s`);

/** Plots the duration and the longest write gap of past updates. The history table has the same numbers. */
export function Plot(given: Record<string, unknown>): ComponentChildren {
  const place = useRef<HTMLDivElement>(null);
  const points = String(given['data-points']);
  useEffect(() => {
    const target = place.current;
    if (target === null) return;
    const colour = (name: string): string => getComputedStyle(target).getPropertyValue(name).trim();
    const [ink, line, took, gap] = ['--ink', '--line', '--link', '--bad'].map(colour) as [
      string,
      string,
      string,
      string,
    ];
    const axis = { stroke: ink, grid: { stroke: line }, ticks: { stroke: line } };
    const plot = new UPlot(
      {
        width: target.clientWidth,
        height: high,
        scales: { gap: { range: (_, __, most) => [0, Math.max(most, 1)] }, y: { range: (_, __, most) => [0, most] } },
        series: [
          {},
          { label: 'duration', stroke: took, points: { show: true }, value: inSeconds },
          { label: 'write gap', stroke: gap, dash: [4, 4], points: { show: true }, value: inSeconds, scale: 'gap' },
        ],
        axes: [
          axis,
          { ...axis, label: 'duration (s)' },
          { ...axis, label: 'write gap (s)', scale: 'gap', side: 1, grid: { show: false } },
        ],
      },
      JSON.parse(points) as UPlot.AlignedData,
      target,
    );
    const fit = new ResizeObserver(() => plot.setSize({ width: target.clientWidth, height: high }));
    fit.observe(target);
    return () => {
      fit.disconnect();
      plot.destroy();
    };
  }, [points]);
  return h('div', { ...given, ref: place });
}
