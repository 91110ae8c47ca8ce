/**
 * The floor of a service before and between deployments: what a plan says about it, and what it refuses. Pure.
 * plan-one-way.ts has the rules of a running deployment, and floors.ts brings the floor to the hosts.
 */

import { type Refusal, refusal } from '../../base/refusal.ts';
import { deployCommand } from '../../base/service-names.ts';
import type { Deployment } from '../../ports/deployment.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { OneWay } from '../../ports/quorum.ts';
import type { ReleaseRef } from '../../ports/release-info.ts';
import type { JobKind } from '../../ports/services.ts';
import { higherFloor, isBelow } from '../../release/floor.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import type { DeployInput } from '../1-gather/input.ts';
import { summaryOf } from '../hosts.ts';
import { type Definition, findRelease } from '../model/definition.ts';
import { jobAt } from '../model/jobs.ts';
import { nameSome } from '../model/task-rules.ts';
import type { DeployPlan, PlannedHost } from '../service-api.ts';

type Release = Pick<ReleaseRef, 'buildHash' | 'version'>;

export const isBelowFloor = (release: Release | null | undefined, floor: string | undefined): boolean =>
  floor !== undefined && release != null && release.buildHash !== emptyRelease && isBelow(release.version, floor);

export const raisesFloor = (current: string | undefined, next: string): boolean =>
  higherFloor(current, next) !== current;

/** The committed release cannot start, because a one-way upgrade has stopped after its moment. */
export const isStranded = (definition: Definition): boolean =>
  isBelowFloor(findRelease(definition, definition.current)?.version, definition.floor);

/** Whether the release in the node's heartbeat is below the floor. */
export function hasOldRelease({ name, floor }: Definition, node: NodeInfo): boolean {
  const summary = summaryOf(node, name);
  return isBelowFloor(summary && { buildHash: summary.release, version: summary.version }, floor);
}

/** After a recovery, a host may have a higher floor than the definition. */
export function floorOn({ definition, reports }: DeployInput, nodeId: string): string | undefined {
  const own = reports.get(nodeId)?.floor;
  return own === undefined ? definition?.floor : higherFloor(definition?.floor, own);
}

const installsTarget = ({ request }: DeployInput): boolean => ['deploy', 'rollback', 'start'].includes(request.action);

/** Returns the target's `oneWay` if it raises the floor. */
function raiseOf(input: DeployInput): OneWay | undefined {
  const { oneWay } = input.target.settings;
  return oneWay && installsTarget(input) && raisesFloor(input.definition?.floor, oneWay.below) ? oneWay : undefined;
}

/** Returns what an operator must approve. An offline host is taken to have the committed release. */
export function plannedOneWay(input: DeployInput, order: PlannedHost[]): OneWay | undefined {
  const oneWay = raiseOf(input);
  const running = [findRelease(input.definition, input.definition?.current)?.version, ...order.map(({ from }) => from)];
  return running.some((release) => isBelowFloor(release, oneWay?.below)) ? oneWay : undefined;
}

/** If no version below runs, the floor rises as the deployment begins. */
export function oneWayPartsOf(input: DeployInput, { oneWay }: DeployPlan): Pick<Deployment, 'oneWay' | 'floor'> {
  const floor = (oneWay ? undefined : raiseOf(input)?.below) ?? input.definition?.floor;
  return { ...(oneWay && { oneWay }), ...(floor && { floor }) };
}

/** Returns the hosts that the deployment changes, and that cannot return to their release. */
export function hostsWithoutRollback(input: DeployInput, order: PlannedHost[]): string[] {
  return order
    .filter(({ nodeId, from, does }) => does === 'change' && isBelowFloor(from, floorOn(input, nodeId)))
    .map(({ nodeId }) => nodeId);
}

export const fixAdvice = (service: string, floor: string, isBlocked = false): string =>
  `deploy a fixed release of ${floor} or higher, or the same one once more with ${deployCommand(service, isBlocked ? '--again' : undefined)}`;

export function refuseBelowFloor(input: DeployInput, order: PlannedHost[]): Refusal[] {
  const { request, definition, target } = input;
  const refuse = (nodeId: string | null, release: Release | null, floor = ''): Refusal[] => [
    refusal(
      'minimum-version',
      nodeId,
      `${request.service} ${release?.version} is below the minimum version ${floor}, which a one-way upgrade has set`,
      `version ${floor} or higher`,
      `deploy a release of ${floor} or higher. If you have restored the old data, give the old code such a version with --version`,
    ),
  ];
  if (installsTarget(input) && isBelowFloor(target.version, definition?.floor))
    return refuse(null, target.version, definition?.floor);
  if (!installsTarget(input) && request.action !== 'restart') return [];
  const ofHosts = order.flatMap(({ nodeId, from, does }) => {
    const [release, floor] = [installsTarget(input) ? target.version : from, floorOn(input, nodeId)];
    return does === 'change' && isBelowFloor(release, floor) ? refuse(nodeId, release, floor) : [];
  });
  return [...ofHosts, ...refuseUnrecordedFloor(input, order)];
}

/** The deployment that completes an unfinished upgrade has no step 'floor', but its data may not have changed yet. */
function refuseUnrecordedFloor(input: DeployInput, order: PlannedHost[]): Refusal[] {
  const { definition, reports } = input;
  if (definition?.floor === undefined || !isStranded(definition) || !installsTarget(input)) return [];
  const { floor } = definition;
  return order
    .filter(({ nodeId, from }) => isBelowFloor(from, floor) && raisesFloor(reports.get(nodeId)?.floor, floor))
    .map(({ nodeId }) =>
      refusal(
        'minimum-version',
        nodeId,
        `${nodeId} has not recorded the minimum version ${floor}, so it could start its old release`,
        'the minimum version on every responding host',
        `check the disk of ${nodeId}, and try again in a few seconds. To continue without that host, shut it down`,
      ),
    );
}

export const approveCommand = (service: string): string => `claudecluster services approve ${service}`;

/** Names the step before which the deployment pauses. */
export function momentOf({ at }: OneWay, jobs: JobKind[] | undefined, overlap = false): string {
  const job = jobAt('before-hosts', jobs);
  if (at === 'release-command' && job !== undefined) return `the ${job}`;
  return at === 'last-member' && !overlap ? 'the last host' : 'the first start';
}

export function oneWayNotes(input: DeployInput, plan: DeployPlan): string[] {
  const { service, action, oneWay, order, jobs, overlap } = plan;
  if (plan.refusals.length > 0) return [];
  if (action === 'secrets' || action === 'stop') {
    const old = order.flatMap(({ nodeId, from }) => (isBelowFloor(from, floorOn(input, nodeId)) ? nodeId : []));
    const then = action === 'stop' ? 'it does not start again' : 'the secrets arrive there with the next deployment';
    return old.length === 0 ? [] : [`the release on ${nameSome(old)} is below the minimum version, so ${then}`];
  }
  if (!installsTarget(input)) return [];
  const notes: string[] = [];
  const below = raiseOf(input)?.below;
  if (oneWay !== undefined) {
    const moment = momentOf(oneWay, jobs, overlap);
    notes.push(
      `this is a one-way upgrade. It pauses before ${moment} until an operator runs \`${approveCommand(service)}\`. From then on, no version below ${below} starts, and nothing rolls back to one`,
    );
  } else if (below !== undefined) notes.push(`from now on, no version of ${service} below ${below} starts`);
  const stuck = hostsWithoutRollback(input, order);
  if (stuck.length > 0)
    notes.push(`the release on ${nameSome(stuck)} is below the minimum version, so a failure is not reverted`);
  return notes;
}

/** Tells the operator about hosts that cannot restart. */
export function floorNotes(definition: Definition, members: NodeInfo[]): string[] {
  const { name, floor } = definition;
  if (floor === undefined) return [];
  const old = members.filter((node) => hasOldRelease(definition, node)).map(({ nodeId }) => nodeId);
  // The definition does not say which releases are blocked.
  const unfinished = `a one-way upgrade has set the minimum version ${floor}, and has not finished: ${fixAdvice(name, floor)}. A blocked release needs \`--again\``;
  return [
    ...(isStranded(definition) ? [unfinished] : []),
    ...(old.length > 0 ? [`the release on ${nameSome(old)} is below ${floor}, and does not start again`] : []),
  ];
}
