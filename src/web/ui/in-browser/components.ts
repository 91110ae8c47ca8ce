/** Preact components that replace server-rendered elements in the browser. */

import { type ComponentChildren, h } from 'preact';
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import UPlot from 'uplot';
import { formatDuration } from '../../../client/duration.ts';

const secondMs = 1_000;

/** Counts down from the remaining time that the server sent. */
export function CountDown(given: Record<string, unknown>): ComponentChildren {
  const left = Number(given['data-left']);
  const endsMs = useMemo(() => performance.now() + left, [left]);
  const [nowMs, setNowMs] = useState(performance.now());
  useEffect(() => {
    const timer = setInterval(() => setNowMs(performance.now()), secondMs);
    return () => clearInterval(timer);
  }, []);
  const seconds = Math.max(0, Math.ceil((endsMs - nowMs) / secondMs));
  return h(
    'span',
    { 'data-left': given['data-left'] },
    seconds < 60 ? `${seconds}s` : formatDuration(seconds * secondMs),
  );
}

const minuteMs = 60_000;

/** Shows local time followed by UTC, or only UTC if they are the same. */
export function LocalTime(given: Record<string, unknown>): ComponentChildren {
  const at = new Date(String(given.datetime));
  const minutes = at.getTimezoneOffset();
  if (minutes === 0) return h('time', given);
  const here = new Date(at.getTime() - minutes * minuteMs).toISOString().slice(0, 16).replace('T', ' ');
  return h('time', { datetime: given.datetime }, `${here} (${at.toISOString().slice(11, 16)} UTC)`);
}

const plotHeight = 180;
const inSeconds = (_: unknown, value: number | null): string => (value === null ? '-' : `${value} s`);

/** Plots the duration and the longest write gap of past updates. The history table has the same numbers. */
export function Plot(given: Record<string, unknown>): ComponentChildren {
  const container = useRef<HTMLDivElement>(null);
  const points = String(given['data-points']);
  useEffect(() => {
    const target = container.current;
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
        height: plotHeight,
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
    const fit = new ResizeObserver(() => plot.setSize({ width: target.clientWidth, height: plotHeight }));
    fit.observe(target);
    return () => {
      fit.disconnect();
      plot.destroy();
    };
  }, [points]);
  return h('div', { ...given, ref: container });
}
