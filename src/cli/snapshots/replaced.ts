/** The sets of data that restores have replaced, or moves have left: their list, the plan of `--undo`, and `snapshots discard`. */
import { deployCommand } from '../../base/service-names.ts';
import { printLines, printResult } from '../../client/context.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { minuteOf } from '../../client/render/report.ts';
import { type Line, line, releaseText, span, table } from '../../client/render/text.ts';
import { noteLine } from '../../client/services/plan-text.ts';
import { ageText } from '../../client/services/snapshot-text.ts';
import type { ReplacedData, UndoPlan } from '../../deploy/snapshots/api.ts';
import { ClusterError } from '../../errors.ts';
import { call, commandOf, confirm, type Scope, showing } from './calls.ts';

const originTexts = { old: 'old copy of a move', partial: 'partial copy of a move' };

/** Throws ClusterError. */
export const readReplaced = async (scope: Scope): Promise<ReplacedData[]> =>
  (await call(scope, 'replacedData', {})).all;

function tableOf(all: ReplacedData[], now: string): Line[] {
  const rows = all.map(({ id, at, version, nodeId, path, ofMove }) => [
    line(id.slice(0, 8), 'bold'),
    line(at === null || ofMove === 'partial' ? '-' : `${minuteOf(at)} (${ageText(at, now)})`),
    line(version ?? '-'),
    line(path === null ? nodeId : `${nodeId}:${path}`).concat(ofMove ? span(` (${originTexts[ofMove]})`) : []),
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
    ...(all.some(({ ofMove }) => !ofMove)
      ? [line(`Return to one with: ${commandOf(scope, `snapshots restore ${scope.service} --undo ID`)}`)]
      : []),
    ...(all.some(({ ofMove }) => ofMove)
      ? [line(`Delete one with: ${commandOf(scope, `snapshots discard ${scope.service} ID`)}`)]
      : []),
  ];
}

export const undoPlanLines = ({ service, data, release, why, noStart }: UndoPlan, now: string): Line[] => [
  line(`Return ${service} to this data${release ? `, with ${releaseText(release)}` : ''}`, 'bold'),
  ...tableOf([data], now),
  ...(release ? [line(noStart ? 'It stays stopped.' : 'It starts on that data, unless you pass --no-start.')] : []),
  ...(release ? [] : [noteLine(`${why}, so nothing starts until you run ${deployCommand(service, '--rebuild')}`)]),
];

/** Returns the whole ID. Several hosts may have a partial copy under one ID. Throws ClusterError 'usage'. */
export function findReplaced(scope: Scope, all: ReplacedData[], prefix: string): string {
  const [only, second] = new Set(all.map(({ id }) => id).filter((id) => id.startsWith(prefix.toLowerCase())));
  if (only !== undefined && second === undefined && prefix.length >= 4) return only;
  throw new ClusterError('usage', `that is not the ID of replaced data of ${scope.service}`, {
    next: `see the list in: ${commandOf(scope, `snapshots status ${scope.service}`)}`,
  });
}

export async function discard(scope: Scope, id: string | undefined, isDryRun = false): Promise<ExitCode> {
  const { ctx, service, options } = scope;
  const all = await readReplaced(scope);
  const named = id === undefined ? undefined : findReplaced(scope, all, id);
  const chosen = all.filter((one) => named === undefined || one.id === named);
  const none = [line(`${service} has no replaced data.`)];
  const plan = { service, replacedData: chosen };
  const rows = chosen.length > 0 ? discardPlanLines(service, chosen, ctx.clock.wallIso()) : null;
  if (isDryRun) return printResult(ctx, options, plan, rows ?? none);
  if (rows && !options.json) await printLines(ctx, rows);
  const what = rows ? 'it' : `the data that restores of ${service} have replaced`;
  const isOfMoves = rows !== null && chosen.every(({ ofMove }) => ofMove);
  const question = `Delete ${what}?${isOfMoves ? '' : ' You cannot swap back afterwards.'}`;
  if (!(await confirm(scope, question))) return exit.done;
  const { paths } = await showing(scope, 'deleting', call(scope, 'discard', { only: chosen.map((one) => one.id) }));
  // The leader does not know the path of a partial copy.
  const pathless = chosen.filter(({ ofMove, path }) => ofMove && path === null);
  const deleted = [...paths, ...pathless.map(({ nodeId }) => `the copy on ${nodeId}`)].map((one) =>
    line(`Deleted ${one}`),
  );
  return printResult(ctx, options, { ...plan, paths }, deleted.length === 0 ? none : deleted);
}

function discardPlanLines(service: string, all: ReplacedData[], now: string): Line[] {
  const paths = [...new Set(all.flatMap(({ excluded }) => excluded ?? 'any excluded path'))];
  return [
    line(`Delete this replaced data of ${service}`, 'bold'),
    ...tableOf(all, now),
    ...(all.some(({ ofMove }) => !ofMove) ? [line('It is the only copy of the writes since its last snapshot.')] : []),
    ...(all.some(({ ofMove }) => ofMove === 'old')
      ? [line(`Without the old copy of a move, only a snapshot helps if the present host of ${service} is lost.`)]
      : []),
    ...(paths.length === 0
      ? []
      : [noteLine(`only the replaced data has its files in ${paths.join(', ')}, because snapshots exclude them`)]),
  ];
}
