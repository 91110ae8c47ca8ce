/** Says which hosts make a local copy of the databases before a job, and refuses if one cannot. Pure. */

import { type Refusal, refusal } from '../../base/refusal.ts';
import { deployCommand } from '../../base/service-names.ts';
import { outdatedPart } from '../../cluster/control/targets.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { JobKind } from '../../ports/services.ts';
import { postgres } from '../../services/databases.ts';
import { bytesOfCopies, displacedCopies, lackOfRoomText } from '../../services/snapshots/local-copies.ts';
import { type DeployInput, isUsersDeploy, jobsOf } from '../1-gather/input.ts';
import { refuseOutdated } from '../2-preflight/format.ts';
import { recordedEngines } from '../model/definition.ts';
import { jobAt, migration } from '../model/jobs.ts';
import { nameSome } from '../model/task-rules.ts';
import type { DeployPlan, PlannedHost } from '../service-api.ts';
import { pinnedCopies } from './first-attempt.ts';

/** A restored member of a `quorum` would contradict the others, and an adopted unit may keep its data anywhere. */
export function wantsLocalCopies(input: DeployInput): boolean {
  const { definition, request, target } = input;
  const { jobs = [], quorum, unit } = target.settings;
  if (!isUsersDeploy(input) || jobs.length === 0 || request.options?.skipSnapshot) return false;
  return [definition?.snapshots, definition?.adopted, quorum, unit].every((one) => one === undefined);
}

/** What the hosts must tell about their local copies for this plan. */
export function questionAboutCopies(input: DeployInput): { localCopies?: 'list' | 'measure' } {
  if (input.request.action === 'remove' && input.stragglers === null) return { localCopies: 'list' };
  return wantsLocalCopies(input) ? { localCopies: 'measure' } : {};
}

/** A removal deletes them with the `data`, which a host keeps if it cannot save it. */
export function removedCopiesNotes({ facts, request }: DeployInput, { snapshotsAfter = [] }: DeployPlan): string[] {
  const keeps = (nodeId: string): boolean => snapshotsAfter.some((one) => one.nodeId === nodeId && one.why);
  const hosts = [...facts].flatMap(([nodeId, { localCopies }]) =>
    localCopies?.kept.length && !keeps(nodeId) ? nodeId : [],
  );
  if (hosts.length === 0 || request.options?.keepData) return [];
  return [`this also deletes the local copies of its databases on ${nameSome(hosts)}`];
}

/** A job runs on none of the others, and changes no data there. */
function hostsOfJobs({ members }: DeployInput, order: PlannedHost[]): NodeInfo[] {
  const able = new Set(
    order.flatMap(({ nodeId, state, does }) => (state === 'offline' || does === 'retire' ? [] : nodeId)),
  );
  return members.filter(({ nodeId }) => able.has(nodeId));
}

/** Hosts that have no database make no copy, so a service with an external one deploys without a further step. */
export function plannedLocalCopies(
  input: DeployInput,
  order: PlannedHost[],
  jobs: JobKind[],
): Pick<DeployPlan, 'snapshotHosts' | 'snapshotsAfter' | 'localCopies'> {
  if (!wantsLocalCopies(input)) return {};
  const { facts, target } = input;
  const hosts = hostsOfJobs(input, order).filter((node) => outdatedPart(node) === undefined);
  // A host that has not answered in time finds out itself.
  const mayHaveOne = ({ nodeId }: NodeInfo): boolean =>
    !facts.has(nodeId) || facts.get(nodeId)?.localCopies?.nextBytes !== undefined;
  // The release may create its first database before the afterCommand.
  const isNew = new Set(order.flatMap(({ nodeId, from }) => (from ? [] : nodeId)));
  const keepsData = target.settings.database !== undefined || target.settings.hasData === true;
  const getsOne = ({ nodeId }: NodeInfo): boolean =>
    facts.get(nodeId)?.localCopies !== undefined && (keepsData || isNew.has(nodeId));
  const before = jobs.includes(migration) ? hosts.filter(mayHaveOne) : [];
  const after = jobAt('after-hosts', jobs) ? hosts.filter((node) => mayHaveOne(node) || getsOne(node)) : [];
  return {
    ...(before.length > 0 && { snapshotHosts: before.map(({ nodeId }) => nodeId) }),
    ...(after.length > 0 && { snapshotsAfter: after.map(({ nodeId }) => ({ nodeId })) }),
    ...(before.length + after.length > 0 && { localCopies: true }),
  };
}

/** An outdated host cannot search for SQLite files, so only a PostgreSQL on it is a reason. */
export function refuseWithoutLocalCopy(input: DeployInput, order: PlannedHost[]): Refusal[] {
  if (!wantsLocalCopies(input) || jobsOf(input, order).length === 0) return [];
  const { definition, request, facts, firstAttempts = [] } = input;
  const skip = `deploy without a copy: ${deployCommand(request.service, '--skip-snapshot')}`;
  const postgresOn = recordedEngines(definition).includes(postgres) ? definition?.databaseOn : undefined;
  return hostsOfJobs(input, order).flatMap((node) => {
    const { nodeId } = node;
    const [outdated] = refuseOutdated([node], 'a local copy of the database before a migration');
    if (outdated) return nodeId === postgresOn ? { ...outdated, next: `${outdated.next}, or ${skip}` } : [];
    const { kept = [], spareBytes: freeBytes = 0, nextBytes = 0 } = facts.get(nodeId)?.localCopies ?? {};
    const spareBytes = freeBytes + bytesOfCopies(displacedCopies(kept, pinnedCopies(firstAttempts, nodeId)));
    if (nextBytes <= spareBytes) return [];
    const next = `free up disk space on ${nodeId}, or ${skip}`;
    return refusal('disk', nodeId, lackOfRoomText(nextBytes, spareBytes), 'room for a copy before the migration', next);
  });
}
