/** The reader's own time first, and UTC beside it; who lives by UTC needs no second one. */
import { type ComponentChildren, h } from 'preact';

const minuteMs = 60_000;

/** Shows local time followed by UTC, or only UTC if they are the same. */
export function LocalTime(given: Record<string, unknown>): ComponentChildren {
  const at = new Date(String(given.datetime));
  const minutes = at.getTimezoneOffset();
  if (minutes === 0) return h('time', given);
  const here = new Date(at.getTime() - minutes * minuteMs).toISOString().slice(0, 16).replace('T', ' ');
  return h('time', { datetime: given.datetime }, `${here} (${at.toISOString().slice(11, 16)} UTC)`);
}
