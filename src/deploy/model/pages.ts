/** What the pages around a migration say about the site, and about a release that has failed. Pure. */

import type { Deployment } from '../../ports/deployment.ts';
import type { FailingPage, HostPages, PageResult } from '../../ports/smoke.ts';
import { isBelow } from '../../release/floor.ts';
import { describeResponse, isAnswered, isFailure } from '../../services/page-results.ts';
import type { DeploymentRecord, HostFailure } from './record.ts';
import { nameSome } from './task-rules.ts';

/** A client's record may be that of an update. */
type Checked = Pick<DeploymentRecord, 'service' | 'target' | 'tasks'> & { deployment?: Deployment | undefined };

const maxPathLength = 150;

export const resultsOn = (hosts: HostPages[] | undefined, nodeId: string): PageResult[] | undefined =>
  hosts?.find((one) => one.nodeId === nodeId)?.results;

/** Returns the pages that worked before the migration. A host that was not asked gets those that worked on all others. */
export function workedOn({ pages }: Deployment, nodeId: string): (PageResult & { page: string })[] {
  const { paths = [], before = [] } = pages ?? {};
  const own = resultsOn(before, nodeId);
  const all = own ? [own] : before.map(({ results }) => results);
  return paths.flatMap((page, at) => {
    const first = all[0]?.[at];
    return first && all.every((results) => isAnswered(results[at])) ? { page, ...first } : [];
  });
}

export function failingPages({ deployment, target }: Checked): FailingPage[] {
  const { paths = [], before, after = [] } = deployment?.pages ?? {};
  const listed = deployment?.settings?.smoke || [];
  return after.flatMap(({ nodeId, release, results }) =>
    paths.flatMap((page, at) => {
      const [got, old] = [results[at], resultsOn(before, nodeId)?.[at]];
      // A new service may speak only WebSocket on `/`.
      if (got === undefined || (deployment?.isFirst && got.status === null)) return [];
      // The previous release may not have a page that the new one lists.
      const isMissing = listed.includes(page) && !isAnswered(got) && (isAnswered(old) || release === target.buildHash);
      const hasStalled = got.end === 'stalled' && old?.end === 'whole';
      if (!isFailure(got) && !isMissing && !hasStalled) return [];
      return { nodeId, page, got: describeResponse(got), gotBefore: old ? describeResponse(old) : '' };
    }),
  );
}

export function hasHangingPage({ deployment }: Checked): boolean {
  const results = (deployment?.pages?.after ?? []).flatMap((host) => host.results);
  return results.some((got) => got.end === 'stalled' && isFailure(got));
}

/** Whether a one-way upgrade keeps the host of this failure from starting its previous release. */
function cannotRollBack({ deployment, tasks }: Checked, { nodeId, kept }: HostFailure): boolean {
  const { version } = tasks.find((task) => task.nodeId === nodeId)?.from ?? {};
  return kept === true || (!!version && deployment?.floor !== undefined && isBelow(version, deployment.floor));
}

/** Returns the failure of a page that worked before the migration, and has failed with both releases since. */
export function findBreakage(record: Checked): HostFailure | undefined {
  const { deployment, target, tasks } = record;
  const after = deployment?.pages?.after;
  if (deployment === undefined || after === undefined) return undefined;
  const lost = failingPages(record).filter(({ nodeId, page }) =>
    workedOn(deployment, nodeId).some((one) => one.page === page),
  );
  const runsOld = ({ nodeId }: FailingPage): boolean =>
    after.some((one) => one.nodeId === nodeId && one.release !== target.buildHash);
  const failsBoth = (failure: HostFailure): boolean => {
    const { nodeId, lostPage, excused, smoke } = failure;
    if (lostPage === undefined) return false;
    const still = lost.filter(({ page }) => page === lostPage);
    const at = deployment.pages?.paths.indexOf(lostPage) ?? -1;
    // The host's own fault may keep the process down, so only a response counts.
    if (excused && smoke === undefined)
      return still.some(
        (one) => (runsOld(one) || cannotRollBack(record, failure)) && resultsOn(after, one.nodeId)?.[at]?.status,
      );
    // After a one-way upgrade, no previous release may be left to ask.
    const hasNoOld = cannotRollBack(record, failure) && after.every(({ release }) => release === target.buildHash);
    if (hasNoOld && (still.length > 0 || after.length === 0)) return true;
    if (!excused) return still.some(runsOld);
    // The host has seen the previous release fail. Only a later good response clears the migration.
    return still.length > 0 || !(resultsOn(after, nodeId) ?? after[0]?.results)?.[at];
  };
  return tasks.flatMap(({ failure }) => failure ?? []).find(failsBoth);
}

/** A release that has lost a page is blocked only once the previous one has shown that it still answers it. */
export function mayBeMigrationsFault(record: DeploymentRecord): boolean {
  const { paths = [], after = [] } = record.deployment.pages ?? {};
  const isUnproven = (page: string): boolean => !after.some(({ results }) => isAnswered(results[paths.indexOf(page)]));
  const lost = record.tasks.flatMap(({ failure }) => failure?.lostPage ?? []);
  return lost.some(isUnproven) || findBreakage(record) !== undefined;
}

/** Returns null unless the migration has broken both releases. Like the next one, it quotes nothing of the application. */
export function describeBreakage(record: Checked): string | null {
  const failure = findBreakage(record);
  if (failure?.lostPage === undefined) return null;
  const { lostPage, nodeId, kept, excused, smoke } = failure;
  const { service, target, deployment } = record;
  const host = deployment?.jobs?.releaseCommand?.nodeId;
  const saved = (deployment?.snapshots ?? [])
    .toSorted((one, two) => Number(two.nodeId === host) - Number(one.nodeId === host))
    .flatMap((one) => (one.id ? `${one.id.slice(0, 8)} of ${one.nodeId}` : []));
  const snapshot = saved.length > 0 ? `. The snapshot from before it is ${nameSome(saved, 3)}` : '';
  const isAlone = kept || (cannotRollBack(record, failure) && deployment?.pages?.after?.length === 0);
  const where =
    isAlone && !(excused && smoke) ? `on ${nodeId}, which cannot roll back` : `with both releases on ${nodeId}`;
  return `${service} has been failing since the migration of ${target.version}: GET ${lostPage.slice(0, maxPathLength)} worked before it, and fails ${where}${snapshot}`;
}

/** Returns the warning about any other pages that fail at the end or that no host could request, or null. */
export function describeFailingPages(record: Checked): string | null {
  const { service, deployment } = record;
  const [first, ...others] = failingPages(record);
  if (findBreakage(record) !== undefined) return null;
  const job = deployment?.jobs?.afterCommand ? 'afterCommand' : 'migration';
  const { before = [], after } = deployment?.pages ?? {};
  if (before.length > 0 && after?.length === 0 && deployment?.jobs !== undefined)
    return `${service} may be failing after the ${job}: no host could request its pages`;
  if (first === undefined) return null;
  const { page, got, gotBefore } = first;
  const hosts = [first, ...others].filter((one) => one.page === page && one.got === got).map(({ nodeId }) => nodeId);
  const further = new Set(others.flatMap((one) => (one.page === page ? [] : one.page.slice(0, maxPathLength))));
  const more = further.size > 0 ? `. Also failing: ${nameSome([...further], 3)}` : '';
  const seen = `GET ${page.slice(0, maxPathLength)} got ${got} on ${nameSome(hosts, 3)}${gotBefore && ` (before the migration: ${gotBefore})`}`;
  if (deployment?.isFirst) return `${service} passes its health check, but ${seen}${more}`;
  const cause = deployment?.action === 'rollback' ? 'rollback, which does not undo a migration' : job;
  return `${service} is failing after the ${cause}: ${seen}${more}`;
}

/** Returns a page of an internal service that redirects a call in plain HTTP to HTTPS. */
export const redirectedCall = ({ deployment }: Checked): string | undefined =>
  deployment?.pages?.after?.find(({ redirected }) => redirected)?.redirected?.slice(0, maxPathLength);
