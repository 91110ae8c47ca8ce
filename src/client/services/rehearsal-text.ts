/** Renders the result of a rehearsal, for a plan and a summary. */
import type { Rehearsed } from '../../deploy/rehearsal/api.ts';
import type { DeployPlan } from '../../deploy/service-api.ts';
import { healthCheck, type Losses, type RehearsedCheck } from '../../ports/rehearsal.ts';
import { formatBytes } from '../duration.ts';
import { type Line, line, span } from '../render/text.ts';
import { listText, secondsText, versionText } from './words.ts';

const marks = { passed: span('  ✓ ', 'good'), failed: span('  ✗ ', 'bad'), 'not-judged': span('  ? ', 'warn') };

export function rehearsalLines({ service, target, rehearsal }: DeployPlan): Line[] {
  if (rehearsal === undefined || !('checks' in rehearsal)) return [];
  const { from, bytes, migration } = rehearsal;
  const time = secondsText(migration.durationMs);
  return [
    line(`Rehearsed on a copy of ${service}'s data (${formatBytes(bytes)}):`),
    migration.failure
      ? [marks.failed, span(`releaseCommand failed after ${time}: ${migration.failure}`)]
      : [marks.passed, span([`releaseCommand succeeded in ${time}`, ...lossTexts(rehearsal)].join('. '))],
    ...checkLines(rehearsal, 'new', versionText(target, from)),
    ...checkLines(rehearsal, 'running', versionText(from, target)),
  ];
}

function lossTexts({ droppedTables, droppedColumns, lostRows }: Losses): string[] {
  const drops = (noun: string, names: string[]): string[] =>
    names.length === 0 ? [] : [`It drops the ${noun}${names.length === 1 ? '' : 's'} ${names.join(', ')}`];
  const rows = lostRows.map(({ table, before, after }) => `${table} (${before - after} of ${before})`);
  const deletes = rows.length === 0 ? [] : [`It deletes rows of ${rows.join(', ')}`];
  return [...drops('table', droppedTables), ...drops('column', droppedColumns), ...deletes];
}

function checkText({ check, seen }: RehearsedCheck): string {
  if (check === healthCheck) return seen;
  return seen.startsWith('status ') ? `answers ${check} with ${seen.slice(7)}` : `does not answer ${check}`;
}

function checkLines({ checks, acceptedBy }: Rehearsed, release: RehearsedCheck['release'], version: string): Line[] {
  const inState = (state: RehearsedCheck['state']): RehearsedCheck[] =>
    checks.filter((one) => one.release === release && one.state === state);
  const [passed, failed, unjudged] = [inState('passed'), inState('failed'), inState('not-judged')];
  const pages = passed.flatMap(({ check }) => (check === healthCheck ? [] : check));
  const accepted = acceptedBy ? `. ${acceptedBy === 'oneWay' ? '`oneWay`' : '--accept-breaking'} accepts that` : '';
  const effect = `: visitors would get errors until the switch, and a rollback would not help${accepted}`;
  const why = 'not judged, because the running release failed that before the migration too. The copy has no network';
  const rows: Line[] = [];
  if (failed.length > 0)
    rows.push([marks.failed, span(`${version} ${listText(failed.map(checkText))}${release === 'new' ? '' : effect}`)]);
  else if (passed.length > 0)
    rows.push([marks.passed, span(`${version} ${pages.length > 0 ? `answers ${listText(pages)}` : 'is healthy'}`)]);
  if (unjudged.length > 0)
    rows.push([marks['not-judged'], span(`${version} ${listText(unjudged.map(checkText))}: ${why}`)]);
  return rows;
}
