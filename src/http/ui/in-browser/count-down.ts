/** A time that runs out: the server says how much was left, and this goes on from there. */
import { type ComponentChildren, h } from 'preact';
import { useEffect, useMemo, useState } from 'preact/hooks';
import { formatDuration } from '../../../front/duration.ts';

const secondMs = 1_000;

/** Counts down from the remaining time that the server sent. */
export function CountDown(given: Record<string, unknown>): ComponentChildren {
  const left = Number(given['data-left']);
  const endsMs = useMemo(() => performance.now() + left, [left]);
  const [nowMs, look] = useState(performance.now());
  useEffect(() => {
    const timer = setInterval(() => look(performance.now()), secondMs);
    return () => clearInterval(timer);
  }, []);
  const seconds = Math.max(0, Math.ceil((endsMs - nowMs) / secondMs));
  return h(
    'span',
    { 'data-left': given['data-left'] },
    seconds < 60 ? `${seconds}s` : formatDuration(seconds * secondMs),
  );
}
