/** Formats the results as the tables of docs/internals/figures.md. */
import { median } from '../../harness.ts';
import { markdownTable } from '../deploy/rows.ts';
import type { Sample } from './loads.ts';
import type { Service } from './services.ts';
import type { Memory } from './units.ts';

/** Both services, measured one right after the other. */
export type Round<T> = Record<Service, T>;

export interface LoadResult {
  what: string;
  rounds: Round<Sample>[];
  /** After the last round. */
  memory: Round<Memory>;
}

export interface Results {
  /** In seconds. */
  deployments: Round<number>[];
  idle: Round<Memory>;
  loads: LoadResult[];
}

export const asDuration = (microseconds: number): string => {
  if (microseconds >= 1e6) return `${(microseconds / 1e6).toFixed(2)} s`;
  return microseconds >= 1e3 ? `${(microseconds / 1e3).toFixed(1)} ms` : `${microseconds.toFixed(0)} µs`;
};

/** Each round has its own ratio, because the machine's speed changes between rounds. */
export const asRatio = (ratios: number[]): string =>
  `${median(ratios).toFixed(2)} x (${Math.min(...ratios).toFixed(2)} to ${Math.max(...ratios).toFixed(2)})`;

function timeCells<T>(rounds: Round<T>[], microsecondsOf: (one: T) => number): string[] {
  const middle = (service: Service): string => asDuration(median(rounds.map((one) => microsecondsOf(one[service]))));
  const ratios = rounds.map(({ own, shared }) => microsecondsOf(own) / microsecondsOf(shared));
  return [middle('shared'), middle('own'), asRatio(ratios)];
}

const memoryCell = ({ own, shared }: Round<Memory>): string =>
  `${(own.held - shared.held).toFixed(0)} MB; ${(own.pss - shared.pss).toFixed(0)} MB`;

function loadRow({ what, rounds, memory }: LoadResult): string[] {
  const throughput = median(rounds.map(({ own, shared }) => own.perSecond / shared.perSecond));
  return [what, ...timeCells(rounds, (one) => one.microseconds), `${throughput.toFixed(2)} x`, memoryCell(memory)];
}

export function asTable({ deployments, idle, loads }: Results): string {
  const deployed = deployments.length === 0 ? [] : [timeCells(deployments, (seconds) => seconds * 1e6)];
  return markdownTable(
    ['', "the host's network", '`image.port`', 'ratio (range)', 'throughput', 'additional memory afterwards; as PSS'],
    [
      ...deployed.map((cells) => ['deploying a changed file, elapsed time', ...cells, '', '']),
      ['an idle process', '', '', '', '', memoryCell(idle)],
      ...loads.map(loadRow),
    ],
  );
}
