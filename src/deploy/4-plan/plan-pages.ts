/**
 * Plans the requests for pages before a `releaseCommand`, and before the end of a deployment that follows a migration or is
 * the first one. Pure. One step records which hosts are asked, observe-pages.ts polls them, and a second step records
 * their results.
 */

import type { PageChecks } from '../../ports/smoke.ts';
import { findNode, waited } from '../../rollout/observation.ts';
import { waitFor } from '../../rollout/waits.ts';
import { isFailure } from '../../services/page-results.ts';
import { recordedJobs } from '../model/jobs.ts';
import { describeBreakage } from '../model/pages.ts';
import {
  type DeploymentRecord,
  type DeploymentStep,
  observedWeb,
  type PagesRound,
  type ServiceObservation,
} from '../model/record.ts';
import { defaultTiming } from '../model/task-rules.ts';
import { waitReason } from './waits.ts';

/** Bounds the record, and the load on a large cluster (P12). */
const maxHosts = 8;
/** The time for all pages; at the end it is added to `ready`, ms. */
const pagesMs = 60_000;
/** The time for a host that does not respond, and for a round that an abort cuts short, ms. */
const briefMs = 12_000;

/** Another leader asks again. */
export function currentRound({ pagesRound: round, epoch, state }: DeploymentRecord): PagesRound | undefined {
  return round?.epoch === epoch && round.state === state ? round : undefined;
}

export const momentOfRound = ({ ending }: PagesRound): 'before' | 'after' => (ending ? 'after' : 'before');

export const keyOfRound = (round: PagesRound): string => `pages:${momentOfRound(round)}-${round.state}`;

export function roundLimitMs({ deployment }: DeploymentRecord, { ending }: PagesRound): number {
  const { settings = defaultTiming, timingBefore = defaultTiming } = deployment;
  return pagesMs + (ending ? Math.max(settings.readyMs, timingBefore.readyMs) : 0);
}

/** Returns null when the `releaseCommand` may start on this host. */
export function planPagesBefore(
  observation: ServiceObservation,
  record: DeploymentRecord,
  jobHost: string,
): DeploymentStep | null {
  const { pages } = record.deployment;
  if (pages === undefined || pages.paths.length === 0 || pages.before !== undefined) return null;
  const round = currentRound(record);
  return round ? followRound(observation, record, round, pages) : beginRound(observation, record, pages, [jobHost]);
}

/**
 * Puts the requests before the end. The record keeps that end, because a request may crash the process, and a warning
 * must change no outcome.
 */
export function planPagesAtEnd(
  observation: ServiceObservation,
  record: DeploymentRecord,
  plan: () => DeploymentStep,
): DeploymentStep {
  const { pages } = record.deployment;
  if (pages === undefined) return plan();
  const round = currentRound(record);
  if (round?.ending) {
    const requested = record.requested === 'revert' ? plan() : null;
    if (requested?.kind === 'revert') return requested;
    return pages.after ? round.ending : followRound(observation, record, round, pages);
  }
  const step = plan();
  if (step.kind !== 'finish' || !needsPages(record, step.outcome === 'committed')) return step;
  const failed = record.tasks.filter(({ failure }) => failure?.lostPage).slice(0, 2);
  const first = [...failed, ...recordedJobs(record), ...(pages.before ?? [])].map(({ nodeId }) => nodeId);
  return beginRound(observation, record, pages, first, step) ?? step;
}

function needsPages({ deployment, tasks }: DeploymentRecord, isCommitted: boolean): boolean {
  const { action, jobs, migratedBy, pages } = deployment;
  if (isCommitted && pages?.calls) return true;
  if (pages?.paths.length === 0) return false;
  if (deployment.isFirst) return isCommitted;
  if (jobs === undefined) return action === 'rollback' || migratedBy !== undefined;
  if (!isCommitted || jobs.afterCommand || tasks.some(({ failure }) => failure !== null)) return true;
  // The smoke test has covered every page, except those that were failing already or that no host could request.
  const { before = [], paths = [] } = pages ?? {};
  return before.length === 0 || before.some(({ results }) => results.length < paths.length || results.some(isFailure));
}

/** Returns null if there is nothing to ask or to judge. */
function beginRound(
  observation: ServiceObservation,
  { tasks, deployment, epoch, state }: DeploymentRecord,
  { after: _, ...pages }: PageChecks,
  first: string[],
  ending?: PagesRound['ending'],
): DeploymentStep | null {
  const hosts = [...new Set([...first, ...tasks.map(({ nodeId }) => nodeId), ...(deployment.untouched ?? [])])]
    .filter((nodeId) => !['absent', 'stopped'].includes(observedWeb(findNode(observation, nodeId)) ?? 'absent'))
    .slice(0, maxHosts);
  if (hosts.length === 0 && pages.before === undefined) return null;
  return { kind: 'pages', pages, round: { epoch, state, hosts, ...(ending && { ending }) } };
}

function followRound(
  observation: ServiceObservation,
  record: DeploymentRecord,
  round: PagesRound,
  pages: PageChecks,
): DeploymentStep {
  const { pages: answers = [] } = observation;
  const [key, moment] = [keyOfRound(round), momentOfRound(round)];
  const isRequesting = answers.some(({ done }) => !done);
  // A page needs its whole timeout to show that it hangs, so an abort cuts the last round short only after a failure.
  const hasFailure = answers.some(({ results }) => results.some(isFailure));
  const isCutShort = record.requested === 'abort' && (moment === 'before' || hasFailure);
  const limitMs = isRequesting && !isCutShort ? roundLimitMs(record, round) : briefMs;
  let when = record.deployment.isFirst ? 'after the first start' : `${moment} the migration`;
  if (pages.paths.length === 0) when = 'as a caller would';
  if ((isRequesting || answers.length < round.hosts.length) && waited(observation, key) < limitMs)
    return waitFor(observation, key, null, waitReason('pages', record.service), when, limitMs);
  const found = answers.flatMap(({ done: _, ...host }) => (host.results.length > 0 || host.redirected ? host : []));
  return { kind: 'pages', pages: { ...pages, [moment]: found }, round };
}

/** No rollback repairs a site that the migration has broken, so the deployment calls for an operator. */
export function withBreakageAdvice(record: DeploymentRecord, step: DeploymentStep): DeploymentStep {
  const breakage = step.kind === 'finish' ? describeBreakage(record) : null;
  if (step.kind !== 'finish' || breakage === null) return step;
  const undo = record.deployment.snapshots?.some(({ id }) => id) ? 'restore the snapshot' : 'undo the migration';
  const next = step.operatorMust ? `Also, ${step.operatorMust}` : `Deploy a corrected release, or ${undo}`;
  return { ...step, operatorMust: `${breakage}. ${next}` };
}
