/** The sets of data that restores have replaced: their list, the plan of `--undo`, and `snapshots discard`. */
import { deployCommand } from '../../base/service-names.ts';
import { printLines, printResult } from '../../client/context.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { minuteOf } from '../../client/render/report.ts';
import { type Line, line, releaseText, table } from '../../client/render/text.ts';
import { noteLine } from '../../client/services/plan-text.ts';
import { ageText } from '../../client/services/snapshot-text.ts';
import type { ReplacedData, RestoreView, UndoPlan } from '../../deploy/snapshots/api.ts';
import { ClusterError } from '../../errors.ts';
import { call, commandOf, confirm, type Scope, showing, tooOld } from './calls.ts';

function tableOf(all: ReplacedData[], now: string): Line[] {
  const rows = all.map(({ id, at, version, nodeId, path }) => [
    line(id.slice(0, 8), 'bold'),
    line(at === null ? '-' : `${minuteOf(at)} (${ageText(at, now)})`),
    line(version ?? '-'),
    line(path === null ? nodeId : `${nodeId}:${path}`),
  ]);
  return table(['ID', 'IN USE UNTIL', 'VERSION', 'WHERE'], rows, '  ');
}

/** For `snapshots status`. */
export function replacedLines(scope: Scope, all: ReplacedData[]): Line[] {
  if (all.length === 0) return [];
  return [
    [],
    line('Replaced data:', 'bold'),
    ...tableOf(all, scope.ctx.clock.wallIso()),
    line(`Return to one with: ${commandOf(scope, `snapshots restore ${scope.service} --undo ID`)}`),
  ];
}

export const undoPlanLines = ({ service, data, release, why, noStart }: UndoPlan, now: string): Line[] => [
  line(`Return ${service} to this data${release ? `, with ${releaseText(release)}` : ''}`, 'bold'),
  ...tableOf([data], now),
  ...(release ? [line(noStart ? 'It stays stopped.' : 'It starts on that data, unless you pass --no-start.')] : []),
  ...(release ? [] : [noteLine(`${why}, so nothing starts until you run ${deployCommand(service, '--rebuild')}`)]),
];

/** Throws ClusterError 'usage' or 'refused'. */
export function findReplaced(scope: Scope, last: RestoreView | null, prefix: string): ReplacedData {
  if (last !== null && last.replacedData === undefined) throw tooOld('an ID of replaced data');
  const [only, second] = last?.replacedData?.filter(({ id }) => id.startsWith(prefix.toLowerCase())) ?? [];
  if (only !== undefined && second === undefined && prefix.length >= 4) return only;
  throw new ClusterError('usage', `that is not the ID of replaced data of ${scope.service}`, {
    next: `see the list in: ${commandOf(scope, `snapshots status ${scope.service}`)}`,
  });
}

export async function discard(scope: Scope, id: string | undefined, isDryRun = false): Promise<ExitCode> {
  const { ctx, service, options } = scope;
  const last = await call(scope, 'restoreStatus', {});
  // A leader of 0.6.0 has no list.
  const chosen = id === undefined ? last?.replacedData : [findReplaced(scope, last, id)];
  if (isDryRun && last !== null && chosen === undefined) throw tooOld('--dry-run');
  const none = [line(`${service} has no replaced data.`)];
  const plan = { service, replacedData: chosen ?? [] };
  const rows = chosen?.length ? discardPlanLines(service, chosen, ctx.clock.wallIso()) : null;
  if (isDryRun) return printResult(ctx, options, plan, rows ?? none);
  if (rows && !options.json) await printLines(ctx, rows);
  const question = `Delete ${rows ? 'it' : `the data that restores of ${service} have replaced`}? You cannot swap back afterwards.`;
  if (!(await confirm(scope, question))) return exit.done;
  const request = chosen ? { only: chosen.map((one) => one.id) } : {};
  const { paths } = await showing(scope, 'deleting', call(scope, 'discard', request));
  const deleted = paths.map((path) => line(`Deleted ${path}`));
  return printResult(ctx, options, { ...plan, paths }, paths.length === 0 ? none : deleted);
}

function discardPlanLines(service: string, all: ReplacedData[], now: string): Line[] {
  const paths = [...new Set(all.flatMap(({ excluded }) => excluded ?? 'any excluded path'))];
  return [
    line(`Delete this replaced data of ${service}`, 'bold'),
    ...tableOf(all, now),
    line('It is the only copy of the writes since its last snapshot.'),
    ...(paths.length === 0
      ? []
      : [noteLine(`only the replaced data has its files in ${paths.join(', ')}, because snapshots exclude them`)]),
  ];
}
