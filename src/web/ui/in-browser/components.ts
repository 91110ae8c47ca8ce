/** Preact components that replace server-rendered elements in the browser. */

import { type ComponentChildren, h } from 'preact';
import { useEffect, useMemo, useState } from 'preact/hooks';
import { formatDuration } from '../../../client/duration.ts';

const secondMs = 1_000;

/** Renders the component again every `ms`. */
function useTick(ms: number): void {
  const [, setTicks] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => setTicks((ticks) => ticks + 1), ms);
    return () => clearInterval(timer);
  }, [ms]);
}

/** Counts down from the remaining time that the server sent. */
export function CountDown(given: Record<string, unknown>): ComponentChildren {
  const left = Number(given['data-left']);
  const endsMs = useMemo(() => performance.now() + left, [left]);
  useTick(secondMs);
  const seconds = Math.max(0, Math.ceil((endsMs - performance.now()) / secondMs));
  return h(
    'span',
    { 'data-left': given['data-left'] },
    seconds < 60 ? `${seconds}s` : formatDuration(seconds * secondMs),
  );
}

const minuteMs = 60_000;

/** Local time followed by UTC, or only UTC if they are the same. */
function exactText(at: Date): string {
  const minutes = at.getTimezoneOffset();
  const here = new Date(at.getTime() - minutes * minuteMs).toISOString().slice(0, 16).replace('T', ' ');
  return minutes === 0 ? `${here} UTC` : `${here} (${at.toISOString().slice(11, 16)} UTC)`;
}

function RelativeTime({ datetime }: { datetime: string }): ComponentChildren {
  useTick(10 * secondMs);
  const at = new Date(datetime);
  const signed = (at.getTime() - Date.now()) / minuteMs;
  const [minutes, hours] = [Math.round(Math.abs(signed)), Math.round(Math.abs(signed) / 60)];
  const amount = minutes < 60 ? `${minutes} min` : hours < 48 ? `${hours} h` : `${Math.round(hours / 24)} days`;
  const soon = signed > 0.05 ? 'in a moment' : 'just now';
  return h(
    'time',
    { datetime, title: exactText(at) },
    minutes === 0 ? soon : signed < 0 ? `${amount} ago` : `in ${amount}`,
  );
}

/** Shows a time in the reader's zone: as "5 min ago", as the time of day, or in full. */
export function LocalTime(given: Record<string, unknown>): ComponentChildren {
  const datetime = String(given.datetime);
  const at = new Date(datetime);
  if (Number.isNaN(at.getTime())) return h('time', given);
  if ('data-relative' in given) return h(RelativeTime, { datetime });
  return h('time', { datetime }, 'data-clock' in given ? at.toTimeString().slice(0, 8) : exactText(at));
}

/** Cookies ignore ports, so an application on the page's own host would receive the login cookie. It gets no link. */
export function Url({ children, ...given }: Record<string, unknown>): ComponentChildren {
  const href = String(given['data-url']);
  const url = URL.canParse(href) ? new URL(href) : null;
  const isSafe = url !== null && /^https?:$/.test(url.protocol) && url.hostname !== location.hostname;
  const link = { class: 'url', href, target: '_blank', rel: 'noreferrer' };
  return isSafe ? h('a', link, children as ComponentChildren) : h('span', given, children as ComponentChildren);
}
