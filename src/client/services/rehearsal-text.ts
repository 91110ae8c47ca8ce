/** Renders the result of a rehearsal, for a plan and a summary. */

import type { Rehearsed } from '../../deploy/rehearsal/api.ts';
import type { DeployPlan } from '../../deploy/service-api.ts';
import {
  healthCheck,
  type Losses,
  type RehearsedCheck,
  type RehearsedQueries,
  type Unrecorded,
} from '../../ports/rehearsal.ts';
import { checkSignOfText } from '../../services/previous-texts.ts';
import { describeChange } from '../../services/schema-changes.ts';
import { formatBytes, formatDuration } from '../duration.ts';
import { type Line, line, span } from '../render/text.ts';
import { listText, secondsText, versionText } from './words.ts';

const marks = { passed: span('  ✓ ', 'good'), failed: span('  ✗ ', 'bad'), 'not-judged': span('  ? ', 'warn') };

export function rehearsalLines({ service, target, rehearsal }: DeployPlan): Line[] {
  if (rehearsal === undefined || !('checks' in rehearsal)) return [];
  const { from, bytes, migration } = rehearsal;
  const time = secondsText(migration.durationMs);
  const running = versionText(from, target);
  return [
    line(`Rehearsed on a copy of ${service}'s data (${formatBytes(bytes)}):`),
    migration.failure
      ? [marks.failed, span(`releaseCommand failed after ${time}: ${migration.failure}`)]
      : [marks.passed, span([`releaseCommand succeeded in ${time}`, ...lossTexts(rehearsal)].join('. '))],
    ...(migration.failure ? [] : queryLines(rehearsal, service, running)),
    ...requiredLines(rehearsal, running),
    ...checkLines(rehearsal, 'new', versionText(target, from)),
    ...checkLines(rehearsal, 'running', running),
  ];
}

function lossTexts({ droppedTables, droppedColumns, lostRows }: Losses): string[] {
  const drops = (noun: string, names: string[]): string[] =>
    names.length === 0 ? [] : [`It drops the ${noun}${names.length === 1 ? '' : 's'} ${names.join(', ')}`];
  const rows = lostRows.map(({ table, before, after }) => `${table} (${before - after} of ${before})`);
  const deletes = rows.length === 0 ? [] : [`It deletes rows of ${rows.join(', ')}`];
  return [...drops('table', droppedTables), ...drops('column', droppedColumns), ...deletes];
}

const acceptedText = ({ acceptedBy }: Rehearsed): string =>
  acceptedBy ? `. ${acceptedBy === 'oneWay' ? '`oneWay`' : '--accept-breaking'} accepts that` : '';

const unjudgedLine = (text: string): Line => [marks['not-judged'], span(text)];
const warningLine = (text: string): Line => [span('  ! ', 'warn'), span(text)];

function unrecordedText(reason: string, { nodeId }: Rehearsed, service: string): string {
  const restart = `On ${nodeId}: systemctl restart claudecluster-postgres@${service}`;
  const texts: Record<Unrecorded, string> = {
    sqlite: 'SQLite records none',
    'awaits-restart': `PostgreSQL records them after its next restart. ${restart}`,
    'own-modules': `your shared_preload_libraries lacks pg_stat_statements. Add it, and restart the database. ${restart}`,
    'no-module': `${nodeId} lacks pg_stat_statements of PostgreSQL 14 or newer`,
    'turned-off': 'your pg_stat_statements.track or compute_query_id turns their recording off',
    'no-baseline': 'they are mixed with those of other releases, until a deployment ends with all its old processes',
    unreadable: `pg_stat_statements cannot be read; see the database's log on ${nodeId}`,
  };
  return texts[reason as Unrecorded] ?? reason;
}

function countText(count: number, total: number): string {
  if (count < total) return `${count} of the ${total} queries`;
  if (total === 1) return 'The only query';
  return total === 2 ? 'Both queries' : `All ${total} queries`;
}

const shareText = (count: number, { total }: RehearsedQueries, version: string): string =>
  `${countText(count, total)} that ${version} has run`;

const logCommand = (service: string): string => `\`claudecluster logs ${service} --job rehearsal\``;

function queryLines(rehearsal: Rehearsed, service: string, version: string): Line[] {
  const { queries, unrecorded = [] } = rehearsal;
  const reasons = unrecorded.map((one) => unrecordedText(one, rehearsal, service));
  const subject = queries ? 'Its other queries' : `The queries of ${version}`;
  const unjudged = reasons.map((why) => unjudgedLine(`${subject} are not judged: ${why}`));
  if (queries === undefined) return unjudged;

  const { total, unprepared, failed, errors, warned } = queries;
  const share = (count: number): string => shareText(count, queries, version);
  const period = `in the last ${formatDuration(queries.periodMs)}`;
  const rows: Line[] = [];
  if (failed > 0) {
    const shown = [...errors.slice(0, 3), ...(errors.length > 3 ? ['and more'] : [])].join('; ');
    rows.push([marks.failed, span(`${share(failed)} would fail: ${shown}${acceptedText(rehearsal)}`)]);
  } else if (total > unprepared && !warned)
    rows.push([marks.passed, span(`${share(total - unprepared)} ${period} would fit the new schema`)]);
  rows.push(...warningLines(rehearsal, service, version));
  if (total === 0) rows.push(unjudgedLine(`No query of ${version} was recorded ${period}, so none is judged`));
  if (unprepared > 0)
    rows.push(unjudgedLine(`${share(unprepared)} could not be prepared before the migration: not judged`));
  return [...rows, ...unjudged];
}

function warningLines({ queries, requiredColumns = [] }: Rehearsed, service: string, version: string): Line[] {
  if (!queries?.warned) return [];
  const { warned, warnings = [] } = queries;
  // Required columns have a line of their own.
  const changes = warnings
    .filter(({ kind, object }) => !(/^(not-null|default)$/.test(kind) && requiredColumns.includes(object)))
    .map((one) => `${describeChange(one)}, which affects ${one.queries} ${one.queries === 1 ? 'query' : 'queries'}`);
  const summary = `${shareText(warned, queries, version)} may fail; see ${logCommand(service)}`;
  return [summary, ...changes].map(warningLine);
}

/** For the columns that no recorded INSERT omits. A refusal names them itself. */
function requiredLines({ requiredColumns = [], queries }: Rehearsed, version: string): Line[] {
  if (requiredColumns.length === 0 || queries?.failed) return [];
  const effect = `an INSERT of ${version} that gives no value would fail. Set a default in the database, or allow NULL`;
  const verb = requiredColumns.length === 1 ? 'becomes' : 'become';
  return [warningLine(`${requiredColumns.join(', ')} ${verb} NOT NULL without a default: ${effect}`)];
}

function pageText({ check, status }: RehearsedCheck): string {
  if (status === undefined) return check;
  return `${check} with ${status < 400 ? `a redirect (${status})` : status}`;
}

/** A redirect to the login or a 401 needs no query, so it proves nothing about what the migration drops. */
function passedLines({ droppedTables, droppedColumns }: Losses, passed: RehearsedCheck[], version: string): Line[] {
  const pages = passed.filter(({ check }) => check !== healthCheck);
  if (pages.length === 0) return [[marks.passed, span(`${version} is healthy`)]];
  const drops = droppedTables.length + droppedColumns.length > 0;
  const weak = pages.filter(({ status }) => drops && status !== undefined);
  const sound = pages.filter((one) => !weak.includes(one));
  const answers = (some: RehearsedCheck[]): string => `${version} answers ${listText(some.map(pageText))}`;
  const advice = 'which says nothing about the schema. List a page that reads the database in `smoke`';
  return [
    ...(sound.length > 0 ? [[marks.passed, span(answers(sound))]] : []),
    ...(weak.length > 0 ? [unjudgedLine(`${answers(weak)}, ${advice}`)] : []),
  ];
}

function checkText({ check, seen, sign = checkSignOfText(seen) }: RehearsedCheck): string {
  if (check === healthCheck) return seen;
  return typeof sign.cause === 'number'
    ? `answers ${check} with ${seen.replace('status ', '')}`
    : `does not answer ${check}`;
}

function checkLines(rehearsal: Rehearsed, release: RehearsedCheck['release'], version: string): Line[] {
  const inState = (state: RehearsedCheck['state']): RehearsedCheck[] =>
    rehearsal.checks.filter((one) => one.release === release && one.state === state);
  const [passed, failed, unjudged] = [inState('passed'), inState('failed'), inState('not-judged')];
  const effect = `: visitors would get errors until the switch, and a rollback would not help${acceptedText(rehearsal)}`;
  const why = 'not judged, because the running release failed that before the migration too. The copy has no network';
  const rows: Line[] = [];
  if (failed.length > 0)
    rows.push([marks.failed, span(`${version} ${listText(failed.map(checkText))}${release === 'new' ? '' : effect}`)]);
  else if (passed.length > 0) rows.push(...passedLines(rehearsal, passed, version));
  if (unjudged.length > 0) rows.push(unjudgedLine(`${version} ${listText(unjudged.map(checkText))}: ${why}`));
  return rows;
}
