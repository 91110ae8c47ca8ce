/** The rows of the comparison of deployments. */
import { median } from '../../harness.ts';
import { linesOf } from '../table.ts';
import type { Cost, Costs, Peaks, ScaleCosts } from './costs.ts';
import { type Aftermath, scenarios } from './faults.ts';
import { type DeployMethod, script } from './methods.ts';

/** What was measured of one method. */
export interface Column {
  method: DeployMethod;
  nodeRed?: Costs;
  binary?: Costs;
  floorSeconds?: number;
  rollbackSeconds?: number;
  fewFiles?: ScaleCosts;
  manyFiles?: ScaleCosts;
  faults?: Aftermath[];
}

export type Cell = string | undefined;

interface Row {
  label: string;
  cell(column: Column): Cell;
}

export const count = (value: number): string => value.toLocaleString('en');
const megabytes = (bytes: number | undefined): number | undefined => bytes && bytes / 1e6;

export function withRatio(value: number | undefined, unit: string, base?: number): Cell {
  if (value === undefined) return undefined;
  const text = `${value.toFixed(unit === 's' ? 1 : 0)} ${unit}`;
  return base === undefined ? text : `${text} (${(value / base).toFixed(2)} x)`;
}

export const markdownTable = (head: string[], rows: Cell[][]): string =>
  [head, head.map(() => '---'), ...rows].map((cells) => `| ${cells.join(' | ')} |`).join('\n');

const changeRows = (headline: string): [string, keyof Cost][] => [
  [headline, 'seconds'],
  ['its processor time on all machines', 'cpuSeconds'],
  ['the same without the workstation', 'hostCpuSeconds'],
];

/** The median time, and the median and range of its ratios to the base's time in the same round. */
function pairedCell({ change, changes }: Costs, base: Costs, key: keyof Cost): string {
  const ratios = changes.map((cost, round) => cost[key] / (base.changes[round]?.[key] ?? Number.NaN));
  const range = `${Math.min(...ratios).toFixed(2)} to ${Math.max(...ratios).toFixed(2)}`;
  return `${withRatio(change[key], 's')} (${median(ratios).toFixed(2)} x; ${range})`;
}

/** The rows of one application, for runs that took turns. The columns have the order of the arguments. */
export function costRows(headline: string, ours: Costs, base: Costs, ...peers: Costs[]): Cell[][] {
  const columns = [ours, base, ...peers];
  const changeCell = (one: Costs, key: keyof Cost): Cell =>
    one === base ? withRatio(one.change[key], 's') : pairedCell(one, base, key);
  const firstCell = (one: Costs): Cell =>
    withRatio(one.first.seconds, 's', one === base ? undefined : base.first.seconds);
  return [
    ...changeRows(headline).map(([label, key]) => [label, ...columns.map((one) => changeCell(one, key))]),
    ['first deployment', ...columns.map(firstCell)],
  ];
}

function peaksCell(peaks: Peaks | undefined): Cell {
  if (peaks === undefined) return undefined;
  const each = Object.entries(peaks).map(([role, bytes]) => `${role} ${(bytes / 1e6).toFixed(0)}`);
  return `${each.join(', ')} MB`;
}

function rowsOf(base: Column | undefined, files: number): Row[] {
  const costs = (app: 'nodeRed' | 'binary', first: string): Row[] => {
    const row = (label: string, unit: string, pick: (costs: Costs) => number | undefined): Row => ({
      label,
      cell: (one) =>
        withRatio(one[app] && pick(one[app]), unit, one === base ? undefined : base?.[app] && pick(base[app])),
    });
    return [
      ...changeRows(first).map(([label, key]) => row(label, 's', ({ change }) => change[key])),
      row('first deployment', 's', (one) => one.first.seconds),
      row('disk of a host after four releases', 'MB', ({ diskBytes }) => megabytes(diskBytes)),
    ];
  };
  const floor = base?.floorSeconds;
  return [
    ...costs('nodeRed', '**Node-RED, 9,400 files**: one changed file'),
    {
      label: `\`rollback\`, against three starts and soaks${floor === undefined ? '' : ` (${floor.toFixed(1)} s)`}`,
      cell: ({ rollbackSeconds }) => withRatio(rollbackSeconds, 's', floor),
    },
    ...costs('binary', '**One binary of 30 MB**: a new build'),
    {
      label: `**${count(files)} files**: processor time for one changed file, against ${count(files / 10)} files`,
      cell: ({ manyFiles, fewFiles }) => withRatio(manyFiles?.cpuSeconds, 's', fewFiles?.cpuSeconds),
    },
    {
      label: 'its peak memory in one process',
      cell: ({ manyFiles }) => peaksCell(manyFiles?.changePeaks),
    },
    { label: 'the same in the first deployment', cell: ({ manyFiles }) => peaksCell(manyFiles?.firstPeaks) },
    ...scenarios.map(
      ({ name }, at): Row => ({
        label: at === 0 ? `**Three files, behind HAProxy**: ${name}` : name,
        cell: ({ faults }) => faults?.[at]?.cell,
      }),
    ),
    {
      label: 'failed requests in these four',
      cell({ faults }) {
        const sum = (key: 'sent' | 'failed'): string => count(faults?.reduce((n, { tally }) => n + tally[key], 0) ?? 0);
        return faults && `${sum('failed')} of ${sum('sent')}`;
      },
    },
    { label: 'lines to maintain', cell: ({ method }) => String(linesOf(method)) },
  ];
}

/** Leaves out the rows that were not measured. */
export function deploymentTable(columns: Column[], files: number): string {
  const base = columns.find(({ method }) => method === script);
  const head = ['', ...columns.map(({ method }) => method.name)];
  const rows = rowsOf(base, files)
    .filter(({ cell }) => columns.some(cell))
    .map((row) => [row.label, ...columns.map((column) => row.cell(column) ?? '')]);
  return markdownTable(head, rows);
}
