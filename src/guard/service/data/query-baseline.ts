/**
 * `data/query-baseline.json` names the release whose processes alone have used PostgreSQL since the last baseline of its
 * queries (design/snapshots.md). A job or another release removes it, and the daemon asks for the next baseline.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { quietly, removeDurable, writeJsonAtomic } from '../../../base/files.ts';
import { nodePaths } from '../../../base/paths.ts';
import { readFields } from '../../../base/strict-fields.ts';
import { ClusterError } from '../../../errors.ts';
import type { HostRequest } from '../../../services/service-host.ts';
import { isEnding } from '../../../services/slot-transitions.ts';
import { openTrial, readInstalled } from '../../trial/trial-view.ts';
import type { ServiceGuardDeps } from '../ports.ts';
import { unfinishedJob } from '../requests/jobs.ts';
import { readBeside } from '../slots/slots.ts';

const markOf = (base: string): string => join(nodePaths(base).data, 'query-baseline.json');

/** Never throws. */
export const hasBaseline = (base: string, release: string): boolean => readFields(markOf(base)).release === release;

/** Precedes each request. Never throws, because a rollback must not depend on it. */
export function outdateBaseline({ base, disk }: ServiceGuardDeps, request: HostRequest): void {
  if (request.verb !== 'start-job' && request.verb !== 'start-beside' && request.verb !== 'activate') return;
  if (!existsSync(markOf(base))) return;
  if (request.verb === 'start-job' || !hasBaseline(base, request.release))
    quietly(() => removeDurable(markOf(base), disk));
}

/** It does nothing if another deployment has begun since the daemon asked. Throws ClusterError or errno errors. */
export async function renewBaseline(deps: ServiceGuardDeps, release: string): Promise<void> {
  const { base, disk, unit } = deps;
  if (unit.takeBaseline === undefined) throw new ClusterError('refused', 'this host runs no databases');
  const beside = readBeside(deps);
  const runsAnother =
    beside !== null && beside.release !== release && (beside.state === 'running' || !isEnding(beside));
  const isDeploying = runsAnother || openTrial(base) !== null || unfinishedJob(deps) !== null;
  if (isDeploying || readInstalled(base) !== release || hasBaseline(base, release)) return;
  await unit.takeBaseline();
  writeJsonAtomic(markOf(base), { v: 1, release }, disk);
}
