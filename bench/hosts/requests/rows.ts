/** Formats the results as the table of docs/internals/figures.md. */
import { sumBy } from '../../../src/base/sum.ts';
import { median } from '../../harness.ts';
import { markdownTable } from '../deploy/rows.ts';
import { asDuration, asRatio } from '../network/rows.ts';
import { loads, type Sample } from './loads.ts';
import type { Servers } from './servers.ts';

/** By the name of each load. Both servers are measured one right after the other. */
export type Round = Record<string, Record<keyof Servers, Sample>>;

const totalOf = (sample: Sample = {}): number => sumBy(Object.values(sample), (microseconds) => microseconds);

function rowOf(rounds: Round[], name: string): string[] {
  const middle = (read: (pair: Round[string] | undefined) => number): string =>
    asDuration(median(rounds.map((round) => read(round[name]))));
  return [
    loads[name]?.what ?? name,
    middle((pair) => totalOf(pair?.caddy)),
    middle((pair) => totalOf(pair?.ours)),
    asRatio(rounds.map((round) => totalOf(round[name]?.ours) / totalOf(round[name]?.caddy))),
    ['proxy', 'daemon', 'file server'].map((unit) => middle((pair) => pair?.ours[unit] ?? 0)).join('; '),
  ];
}

export function asTable(rounds: Round[]): string {
  const names = Object.keys(rounds[0] ?? {});
  const table = markdownTable(
    ['', 'Caddy', 'claudecluster', 'ratio (range)', 'proxy; daemon; file server'],
    names.map((name) => rowOf(rounds, name)),
  );
  if (!names.includes('get') || !names.includes('compress')) return table;
  const ratio = asRatio(rounds.map(({ compress, get }) => totalOf(compress?.ours) / totalOf(get?.ours)));
  return `${table}\n\nWith \`compress\`, the GET of 500 bytes takes ${ratio} the time that it takes without.`;
}
