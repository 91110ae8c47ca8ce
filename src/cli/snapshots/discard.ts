/** `snapshots discard`: deletes what restores, moves and a removal have left. */
import { printLines, printResult } from '../../client/context.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { minuteOf } from '../../client/render/report.ts';
import { type Line, line, table } from '../../client/render/text.ts';
import { noteLine } from '../../client/services/plan-text.ts';
import { call, commandOf, type Scope } from '../../client/services/snapshot-calls.ts';
import type { LeftDatabase, ReplacedData } from '../../deploy/snapshots/api.ts';
import { engines } from '../../services/databases.ts';
import { confirm, showing } from './calls.ts';
import { findReplaced, replacedTable } from './replaced.ts';

export async function discard(scope: Scope, id: string | undefined, isDryRun = false): Promise<ExitCode> {
  const { ctx, service, options } = scope;
  const { all, databases = [] } = await call(scope, 'replacedData', {});
  const named = id === undefined ? undefined : findReplaced(scope, [...all, ...databases], id);
  const database = databases.find((one) => one.id === named);
  if (database !== undefined) return discardDatabase(scope, database, isDryRun);

  const chosen = all.filter((one) => named === undefined || one.id === named);
  const none = [line(`${service} has no replaced data.`)];
  const staying = stayingLines(scope, databases);
  const plan = { service, replacedData: chosen, ...(databases.length > 0 && { keptDatabases: databases }) };
  const rows = chosen.length > 0 ? planLines(service, chosen, ctx.clock.wallIso()) : null;
  if (isDryRun) return printResult(ctx, options, plan, [...(rows ?? none), ...staying]);
  if (rows === null && databases.length > 0)
    return printResult(ctx, options, { ...plan, paths: [] }, [...none, ...staying]);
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
  return printResult(ctx, options, { ...plan, paths }, [...(deleted.length === 0 ? none : deleted), ...staying]);
}

async function discardDatabase(scope: Scope, database: LeftDatabase, isDryRun: boolean): Promise<ExitCode> {
  const { ctx, service, options } = scope;
  const plan = { service, replacedData: [], database };
  const rows = [
    line(`Delete this database of the removed service ${service}`, 'bold'),
    ...databaseTable([database]),
    line('Only a snapshot can bring it back.'),
  ];
  if (isDryRun) return printResult(ctx, options, plan, rows);
  if (!options.json) await printLines(ctx, rows);
  if (!(await confirm(scope, 'Delete it?'))) return exit.done;
  const { paths } = await showing(scope, 'deleting', call(scope, 'discardDatabase', { id: database.id }));
  const [path] = paths;
  const result = path === undefined ? `${database.nodeId} has no files of it.` : `Deleted ${path}`;
  return printResult(ctx, options, { ...plan, paths }, [line(result)]);
}

function databaseTable(databases: LeftDatabase[]): Line[] {
  const rows = databases.map(({ id, kind, nodeId, removedAt }) => [
    line(id.slice(0, 8), 'bold'),
    line(engines.find((engine) => engine.kind === kind)?.product ?? kind),
    line(nodeId),
    line(minuteOf(removedAt)),
  ]);
  return table(['ID', 'DATABASE', 'HOST', 'SERVICE REMOVED'], rows, '  ');
}

function stayingLines(scope: Scope, databases: LeftDatabase[]): Line[] {
  if (databases.length === 0) return [];
  return [
    [],
    line('These databases stay:', 'bold'),
    ...databaseTable(databases),
    line(`Delete one with: ${commandOf(scope, `snapshots discard ${scope.service} ID`)}`),
  ];
}

function planLines(service: string, all: ReplacedData[], now: string): Line[] {
  const paths = [...new Set(all.flatMap(({ excluded }) => excluded ?? 'any excluded path'))];
  return [
    line(`Delete this replaced data of ${service}`, 'bold'),
    ...replacedTable(all, now),
    ...(all.some(({ ofMove }) => !ofMove) ? [line('It is the only copy of the writes since its last snapshot.')] : []),
    ...(all.some(({ ofMove }) => ofMove === 'old')
      ? [line(`Without the old copy of a move, only a snapshot helps if the present host of ${service} is lost.`)]
      : []),
    ...(paths.length === 0
      ? []
      : [noteLine(`only the replaced data has its files in ${paths.join(', ')}, because snapshots exclude them`)]),
  ];
}
