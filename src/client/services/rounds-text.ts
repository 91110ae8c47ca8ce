/** The moments to which a service can be restored, in the words that commands, the page and MCP share. */
import { type HostRounds, partNouns, type SnapshotsView } from '../../deploy/snapshots/api.ts';
import { dataParts, type Span } from '../../ports/rounds.ts';
import type { Style } from '../render/text.ts';

/** The page lets an age grow while it is open. */
export type Word = string | { agoOf: string };

export interface Statement {
  words: Word[];
  style?: Style;
}

/** "40s", "5 min", "26 h", "3 days". */
function lengthText(ms: number): string {
  const seconds = Math.max(0, Math.floor(ms / 1_000));
  if (seconds < 120) return `${seconds}s`;
  if (seconds < 7_200) return `${Math.floor(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.floor(seconds / 3_600)} h` : `${Math.floor(seconds / 86_400)} days`;
}

/** "minute", "30s", "5 min", "hour". It follows "every". */
export const intervalText = (ms: number): string => ({ 60000: 'minute', 3600000: 'hour' })[ms] ?? lengthText(ms);

const agoText = (at: string, now: string): string => `${lengthText(Date.parse(now) - Date.parse(at))} ago`;

/** @param now ISO 8601 */
export const statementText = ({ words }: Statement, now: string): string =>
  words.map((word) => (typeof word === 'string' ? word : agoText(word.agoOf, now))).join('');

/** Rounds into the span, so that `--at` accepts what it shows. */
function endText(span: Span, end: keyof Span, unit: 'second' | 'minute' = 'second'): string {
  const unitMs = unit === 'second' ? 1_000 : 60_000;
  const ms = (end === 'from' ? Math.ceil : Math.floor)(Date.parse(span[end]) / unitMs) * unitMs;
  const text = new Date(ms).toISOString().replace('T', ' ');
  return text.slice(0, unit === 'second' ? 19 : 16);
}

/** A short span needs seconds. */
const startText = (span: Span): string =>
  endText(span, 'from', Date.parse(span.to) - Date.parse(span.from) < 120_000 ? 'second' : 'minute');

const say = (style: Style | undefined, ...words: Word[]): Statement => ({ words, ...(style && { style }) });

function agesOf({ parts }: HostRounds): Statement[] {
  const words = dataParts.flatMap((part): Word[] => {
    const { savedUntil, everyMs } = parts[part] ?? {};
    if (everyMs === undefined) return [];
    const age = savedUntil === undefined ? 'not yet' : { agoOf: savedUntil };
    return [', ', `${partNouns[part]} `, age, ` (every ${intervalText(everyMs)})`];
  });
  return words.length === 0 ? [] : [say(undefined, 'Saved: ', ...words.slice(1), '.')];
}

function momentsOf(subject: string, { spans, behind }: HostRounds): Statement[] {
  const [first, last] = [spans[0], spans.at(-1)];
  if (first === undefined || last === undefined)
    return [
      say(behind ? 'bad' : 'warn', `${subject} has no restorable moment yet, because its first round has not ended.`),
    ];
  const gaps = spans.slice(1).map((after, index) => {
    const between = `${endText(spans[index] as Span, 'to')} and ${endText(after, 'from')}`;
    return say('warn', `Gap: no moment between ${between}.`);
  });
  const except = gaps.length === 0 ? '' : `, except for ${gaps.length === 1 ? 'a gap' : `${gaps.length} gaps`}`;
  const start = `${subject} can be restored to any moment from ${startText(first)} to `;
  return [say(behind ? 'bad' : 'good', start, { agoOf: last.to }, ` (UTC)${except}.`), ...gaps];
}

function hostStatements(subject: string, nodeId: string, rounds: HostRounds): Statement[] {
  const { state, problem } = rounds;
  if (state === 'offline')
    return [say('warn', `${nodeId} is offline. The plan of a restore shows its last restorable moment.`)];
  if (state === 'outdated')
    return [say('warn', `${nodeId} makes no rounds, so it can only return to a snapshot: ${problem}`)];
  const failure = problem === '' ? [] : [say('bad', `The latest round on ${nodeId} failed: ${problem}`)];
  return [...momentsOf(subject, rounds), ...agesOf(rounds), ...failure];
}

export function roundsStatements(service: string, { rounds, hosts }: SnapshotsView): Statement[] {
  const setup = `claudecluster snapshots setup ${service}`;
  const only = `${service} can only return to a snapshot.`;
  if (rounds === undefined)
    return [say('warn', `${only} It gets rounds, which save it every minute, with the next: ${setup}`)];
  if (rounds.everyMs === 0)
    return [say(undefined, `${only} Its rounds are off; turn them on with: ${setup} --every 1m`)];
  return hosts.flatMap(({ nodeId, rounds: own }) =>
    own ? hostStatements(hosts.length === 1 ? service : `${service} on ${nodeId}`, nodeId, own) : [],
  );
}

/** The age of the last moment of the host that is furthest behind, or null unless all hosts have one. */
export function lastMomentText({ hosts }: SnapshotsView, now: string): string | null {
  const [oldest] = hosts.map(({ rounds }) => rounds?.spans.at(-1)?.to ?? '').sort();
  return oldest ? `restorable up to ${agoText(oldest, now)}` : null;
}
