/** Renders the requests that a release had while it was deployed. */

import type { UpdateRecord } from '../../cluster/update/record.ts';
import { addComparisons, servedBefore, wasDown } from '../../deploy/4-plan/plan-errors.ts';
import { isSharing } from '../../deploy/model/task-rules.ts';
import type { ReleaseRef } from '../../ports/release-info.ts';
import type { Comparison, Figures, Tally, TrafficView } from '../../ports/traffic.ts';
import {
  describeOutcome,
  errorLimitsOf,
  hasLostPages,
  noRequests,
  percentOf,
  tallyFor,
} from '../../services/errors.ts';
import { describeResponse } from '../../services/page-results.ts';
import { type Line, line, table } from '../render/text.ts';
import { listText, realRelease, versionText } from './words.ts';

/** The sum of the hosts whose requests were judged. Returns undefined without any. */
export function judgedRequests({ tasks }: UpdateRecord): Comparison | undefined {
  const all = tasks.flatMap(({ direction, requests }) => (direction === 'forward' && requests) || []);
  return all.length === 0 ? undefined : addComparisons(all);
}

/** Whether no host had enough requests to fail the release, even if all of them had failed. */
export function hadTooFew({ tasks, deployment }: UpdateRecord): boolean {
  const { count = 0 } = (deployment?.settings && errorLimitsOf(deployment.settings)) ?? {};
  const counts = [deployment?.canaryRequests, ...tasks.map(({ requests }) => requests)];
  return counts.every((one) => tallyFor('unanswered', one?.seen ?? noRequests).requests < count);
}

/** Returns the requests of all hosts, or else of one, if far more of them got a 4xx than before. */
export const findLostPages = (record: UpdateRecord): Comparison | undefined =>
  [judgedRequests(record), ...record.tasks.map(({ requests }) => requests)].find((one) => one && hasLostPages(one));

/** The percentage of clients that the new release gets now, during a canary share. */
export const liveShareOf = ({ deployment, canaryPassed, state }: UpdateRecord): number | undefined =>
  deployment && state === 'running' && isSharing({ deployment, canaryPassed }) ? deployment.canaryShare : undefined;

export function previousOf({ tasks, target }: UpdateRecord): ReleaseRef | undefined {
  return tasks.flatMap(({ from }) => realRelease(from) ?? []).find(({ buildHash }) => buildHash !== target.buildHash);
}

/** Whether no request was judged because the previous release served on no host. */
export function lackedPrevious(record: UpdateRecord): boolean {
  const { deployment, outcome, tasks } = record;
  if (!deployment?.judged || outcome !== 'committed' || judgedRequests(record) !== undefined) return false;
  return !tasks.some(servedBefore) && tasks.some(wasDown);
}

function smokeText({ deployment }: UpdateRecord): string {
  const pages = deployment?.smokeTested?.map(({ page, ...got }) => `${page} (${describeResponse(got)})`);
  if (pages === undefined) return 'To have pages checked, list them under `smoke`.';
  const advice = deployment?.settings?.smoke ? '' : '; list more pages under `smoke`';
  return `The smoke test checked ${listText(pages)}${advice}.`;
}

/** "Requests on trial: 636, of which 1 got 5xx (0.2 %; 1.8.0: 0.1 %)." */
export function trialLines(record: UpdateRecord): Line[] {
  const { seen, before = noRequests } = judgedRequests(record) ?? {};
  if (lackedPrevious(record))
    return [line('Requests were not judged, because the previous release was not healthy on any host.', 'warn')];
  if (seen === undefined) return [];
  const previous = previousOf(record);
  const name = previous ? versionText(previous, record.target) : 'before';
  const usual = before.requests === 0 ? '' : `; ${name}: ${percentOf(before)}`;
  const failed = seen.requests === 0 ? '' : `, of which ${seen.failures} got 5xx (${percentOf(seen)}${usual})`;
  const verdict = hadTooFew(record) ? ` That is too few to judge the release. ${smokeText(record)}` : '';
  const lines = [line(`Requests on trial: ${seen.requests}${failed}.${verdict}`, 'dim')];
  for (const fault of ['cut', 'unanswered'] as const)
    if (tallyFor(fault, seen).failures > 0)
      lines.push(line(`${describeOutcome(fault, { seen, before }, name)}.`, 'dim'));
  if (seen.unconfirmed)
    lines.push(line(`Clients cancelled ${seen.unconfirmed} of them with no sign of a hang.`, 'dim'));
  const lost = findLostPages(record);
  if (lost === undefined) return lines;
  return [
    ...lines,
    line(`Warning: ${describeOutcome('clientErrors', lost, name)}.`, 'warn'),
    line(`  See which: claudecluster logs ${record.service} --requests`),
    line(`  If pages are missing: claudecluster rollback ${record.service}`),
  ];
}

/** Both releases during the canary share, as the record has them at its end. */
export function shareLines(record: UpdateRecord): Line[] {
  const requests = record.deployment?.canaryRequests;
  return requests === undefined ? [] : sideBySide(record, 'CANARY', [requests.seen, requests.before]);
}

/** Both releases in the last minute. */
export function liveShareLines(record: UpdateRecord, { releases, silent }: TrafficView): Line[] {
  const figuresOf = (release?: ReleaseRef): Tally =>
    releases.find(({ buildHash }) => buildHash === release?.buildHash)?.lastMinute ?? noRequests;
  const rows = sideBySide(record, 'LAST MINUTE', [figuresOf(record.target), figuresOf(previousOf(record))]);
  return silent.length === 0 ? rows : [...rows, line(`  without ${listText(silent)}: no response`, 'warn')];
}

/** @param both the figures of the new release, and those of the previous one */
function sideBySide(record: UpdateRecord, title: string, both: (Tally & Partial<Figures>)[]): Line[] {
  const { target, deployment } = record;
  const { canaryShare = 0 } = deployment ?? {};
  const previous = previousOf(record);
  const hasTimes = both.some(({ responseMs }) => responseMs);
  const time = (ms?: number): string => (ms === undefined ? '-' : `${Math.round(ms)} ms`);
  const rows = both.map((one, at) => [
    at === 0 ? versionText(target, previous) : previous ? versionText(previous, target) : 'before',
    `${at === 0 ? canaryShare : 100 - canaryShare} %`,
    String(one.requests),
    one.requests === 0 ? '-' : `${one.failures} (${percentOf(one)})`,
    ...(hasTimes ? [time(one.responseMs?.median), time(one.responseMs?.p95)] : []),
  ]);
  const head = [title, 'CLIENTS', 'REQUESTS', '5XX', ...(hasTimes ? ['MEDIAN', 'P95'] : [])];
  return table(
    head,
    rows.map((cells) => cells.map((text) => line(text))),
    '  ',
  );
}
