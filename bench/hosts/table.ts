/** Formats the comparison tables of docs/internals/comparisons.md. */
import { readFileSync, writeFileSync } from 'node:fs';
import { median } from '../harness.ts';
import type { FaultResult, FaultScenario, GoodUpdateResult } from './measure.ts';
import type { UpdateMethod } from './way.ts';

export interface Timed {
  way: UpdateMethod;
  /** The duration of each good update, s. */
  totals: number[];
  /** The restarts and soaks of all hosts, s. */
  floor: number;
}

/** The ratios compare with `base`, if it was measured. */
export function asTimesTable(timed: Timed[], base: UpdateMethod): string {
  const baseTotals = timed.find(({ way }) => way === base)?.totals;
  const rows = timed.map(({ way, totals, floor }) => {
    const seconds = median(totals);
    const ratio = baseTotals === undefined || way === base ? '' : ` (${(seconds / median(baseTotals)).toFixed(2)} x)`;
    const range = `${Math.min(...totals).toFixed(1)} to ${Math.max(...totals).toFixed(1)}`;
    return `| ${way.name} | ${seconds.toFixed(1)} s${ratio} | ${range} | ${(seconds - floor).toFixed(1)} s | ${totals.length} |`;
  });
  const head = '| a good update of three hosts | median | range | without restarts and soaks | runs |';
  return [head, '|---|---|---|---|---|', ...rows].join('\n');
}

export interface Measured {
  way: UpdateMethod;
  peace: GoodUpdateResult;
  /** Results by fault scenario name. */
  troubles: Record<string, FaultResult>;
}

/** Counts the lines that are neither blank nor comments. */
export const linesOf = ({ files }: { files: string[] }): number =>
  files.flatMap((path) => readFileSync(path, 'utf8').split('\n')).filter((line) => /^\s*[^\s#]/.test(line)).length;

export function asFaultsTable(measured: Measured[], troubles: FaultScenario[]): string {
  const row = (what: string, cell: (one: Measured) => string): string =>
    `| ${[what, ...measured.map(cell)].join(' | ')} |`;
  const after = (name: string) => (one: Measured) => {
    const aftermath = one.troubles[name];
    if (aftermath === undefined) return '';
    const { downFor, left } = aftermath;
    return `${downFor === null ? '**never**' : `${downFor.toFixed(1)} s`}; ${left}`;
  };
  return [
    row('', ({ way }) => way.name),
    `|---${'|---'.repeat(measured.length)}|`,
    row('setup commands, lines to maintain', ({ way }) => `${way.commands.length}, ${linesOf(way)}`),
    row('longest gap between two writes', ({ peace }) => `${peace.gap.toFixed(0)} ms`),
    row('sent to the hosts', ({ peace }) => `${peace.megabytes.toFixed(1)} MB`),
    ...troubles.map(({ name }) => row(name, after(name))),
  ].join('\n');
}

/** Writes the table between the markers that name these flags. Throws if they are missing. */
export function writeInto(page: string, flags: string, table: string): void {
  const marks = {
    begin: `<!-- side by side: npm run bench:hosts -- ${flags} -->`,
    end: '<!-- end of side by side -->',
  };
  const text = readFileSync(page, 'utf8');
  const from = text.indexOf(marks.begin);
  const to = text.indexOf(marks.end, from);
  if (from < 0 || to < from) throw new Error(`${page} lacks the table marker: ${marks.begin}`);
  writeFileSync(page, `${text.slice(0, from + marks.begin.length)}\n${table}\n${text.slice(to)}`);
}
