/** The sets of data that restores have replaced, or moves have left: their list, and the plan of `--undo`. */
import { deployCommand } from '../../base/service-names.ts';
import { minuteOf } from '../../client/render/report.ts';
import { type Line, line, releaseText, span, table } from '../../client/render/text.ts';
import { noteLine } from '../../client/services/plan-text.ts';
import { call, commandOf, type Scope } from '../../client/services/snapshot-calls.ts';
import { ageText } from '../../client/services/snapshot-text.ts';
import type { ReplacedData, UndoPlan } from '../../deploy/snapshots/api.ts';
import { ClusterError } from '../../errors.ts';

const originTexts = { old: 'old copy of a move', partial: 'partial copy of a move' };

/** Throws ClusterError. */
export const readReplaced = async (scope: Scope): Promise<ReplacedData[]> =>
  (await call(scope, 'replacedData', {})).all;

export function replacedTable(all: ReplacedData[], now: string): Line[] {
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
    ...replacedTable(all, scope.ctx.clock.wallIso()),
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
  ...replacedTable([data], now),
  ...(release ? [line(noStart ? 'It stays stopped.' : 'It starts on that data, unless you pass --no-start.')] : []),
  ...(release ? [] : [noteLine(`${why}, so nothing starts until you run ${deployCommand(service, '--rebuild')}`)]),
];

/** Returns the whole ID. Several hosts may have a partial copy under one ID. Throws ClusterError 'usage'. */
export function findReplaced(scope: Scope, all: { id: string }[], prefix: string): string {
  const [only, second] = new Set(all.map(({ id }) => id).filter((id) => id.startsWith(prefix.toLowerCase())));
  if (only !== undefined && second === undefined && prefix.length >= 4) return only;
  throw new ClusterError('usage', `that is not the ID of replaced data of ${scope.service}`, {
    next: `see the list in: ${commandOf(scope, `snapshots discard ${scope.service} --dry-run`)}`,
  });
}
