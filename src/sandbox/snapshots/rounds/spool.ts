/**
 * The directory into which pg_receivewal writes PostgreSQL's log. It begins the unfinished segment anew at each start, so
 * the last one is set aside until the new one is complete. All functions throw errno errors.
 */
import { lstatSync, readdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { sum } from '../../../base/sum.ts';

const partial = '.gz.partial';
const aside = '.aside';
const segmentOf = (name: string): string => name.slice(0, 24);
/** A name has the timeline, and a number in two halves. The lower one counts to 256 for segments of 16 MB. */
const numberOf = (segment: string): number =>
  Number.parseInt(segment.slice(8, 16), 16) * 256 + Number.parseInt(segment.slice(16), 16);

const namesWith = (spool: string, ending: string): string[] =>
  readdirSync(spool).filter((name) => name.endsWith(ending));
const remove = (spool: string, name: string): void => rmSync(join(spool, name), { force: true });

/** pg_receivewal renames files meanwhile. */
export const bytesOfSpool = (spool: string): number =>
  sum(readdirSync(spool).map((name) => lstatSync(join(spool, name), { throwIfNoEntry: false })?.size ?? 0));

/** '' for an empty spool. */
export const lastSegment = (spool: string): string => segmentOf(readdirSync(spool).sort().at(-1) ?? '');

export function removeSegments(spool: string, isUnwanted: (segment: string) => boolean): void {
  for (const name of readdirSync(spool)) if (isUnwanted(segmentOf(name))) remove(spool, name);
}

export function setAside(spool: string): void {
  for (const name of namesWith(spool, partial)) renameSync(join(spool, name), join(spool, segmentOf(name) + aside));
}

export function dropAside(spool: string): void {
  for (const name of namesWith(spool, aside)) remove(spool, name);
}

/** After an interrupted receiver, the spool reaches the last mark again. */
export function takeBack(spool: string): void {
  const complete = new Set(namesWith(spool, '.gz').map(segmentOf));
  for (const name of namesWith(spool, aside)) {
    if (complete.has(segmentOf(name))) remove(spool, name);
    else renameSync(join(spool, name), join(spool, segmentOf(name) + partial));
  }
}

/** Whether no segment is missing from `from` on. */
export function isUnbroken(spool: string, from: string | undefined): boolean {
  const numbers = readdirSync(spool).map(segmentOf).sort().map(numberOf);
  const first = from === undefined ? numbers[0] : numberOf(from);
  return numbers.length > 0 && numbers.every((number, index) => number - index === first);
}
