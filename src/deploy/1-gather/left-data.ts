/** Concludes which hosts would keep files that the service no longer sees after a user's deployment. Pure. */

import { outdatedPart } from '../../cluster/control/targets.ts';
import { withoutImageRoot } from '../../ports/images.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { webProcess } from '../../ports/services.ts';
import { type DataLayout, findOverlaps, noData, respelled, unlistedPaths } from '../../services/data-layout.ts';
import type { LeftData } from '../../services/messages.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { summaryOf } from '../hosts.ts';
import { findRelease, type KnownRelease } from '../model/definition.ts';
import { selects } from '../model/processes.ts';
import { dataHostsOf } from './data-hosts.ts';
import { type DeployInput, isUsersDeploy } from './input.ts';

/** What the deployment takes off a host: the service, only its `web`, or only some of its directories. */
export type Departure = 'service' | 'web' | 'paths';

export interface LeftOnHost extends LeftData {
  nodeId: string;
  departure: Departure;
}

/** The leader knows neither the links of an image nor its HOME. */
export const layoutOfKnown = ({ settings: { data = [], image } }: KnownRelease): DataLayout => ({
  directories: data.map((path) => ({ path })),
  ...(image?.workdir !== undefined && { workdir: image.workdir }),
  homes: {},
});

/** The paths of `before` that `after` does not list in any spelling. */
export function droppedPaths(before: DataLayout, after: DataLayout): string[] {
  const kept = findOverlaps(before, after).filter(({ belowBefore }) => belowBefore === '');
  return before.directories.map(({ path }) => path).filter((path) => !kept.some((one) => one.before === path));
}

const holdsData = ({ definition, tombstone, members }: DeployInput, { nodeId }: NodeInfo): boolean =>
  dataHostsOf(tombstone ?? definition, members).includes(nodeId);

/** Returns undefined for a host that leaves without a loss. The other members of a quorum have its data too. */
function departureFrom(input: DeployInput, node: NodeInfo): Departure | undefined {
  const { definition, target, hosts } = input;
  const current = findRelease(definition, definition?.current)?.settings;
  const isMember = current?.quorum !== undefined && target.settings.quorum !== undefined;
  if (!matchesPlacement(hosts, node)) return holdsData(input, node) && !isMember ? 'service' : undefined;
  const losesWeb = current && selects(current, webProcess, node) && !selects(target.settings, webProcess, node);
  const runsElsewhere = (): boolean => input.members.some((other) => selects(target.settings, webProcess, other));
  return losesWeb && runsElsewhere() ? 'web' : 'paths';
}

/** Returns the layout with which a host must compare its data, or undefined if the deployment needs no answer. */
export function nextLayoutOn(input: DeployInput, node: NodeInfo): DataLayout | undefined {
  // The directories of an adopted service stay linked without `data`.
  if (!isUsersDeploy(input) || input.definition?.adopted !== undefined) return undefined;
  const departure = departureFrom(input, node);
  if (departure !== 'paths') return departure && noData;
  // A release that is not built yet is checked after its build, and one that is repeated has been checked.
  return input.comparison && (input.comparison.dataLayout ?? layoutOfKnown(input.target));
}

/** The directories whose files a host need not keep in overlays after the deployment. */
export function keptOn(
  { target, hosts, request, comparison }: DeployInput,
  node: NodeInfo,
): { paths: string[]; workdir?: string } {
  if (request.action === 'remove' || !matchesPlacement(hosts, node)) return { paths: [] };
  const { data = [], image } = target.settings;
  const writable = image?.writable ?? comparison?.spec.writable ?? [];
  return { paths: [...data, ...writable].map(withoutImageRoot), ...(image?.workdir && { workdir: image.workdir }) };
}

/** The release whose files a host has. After a removal, it has only the files. */
function releaseOn(input: DeployInput, node: NodeInfo): KnownRelease | undefined {
  const { definition, tombstone, reports, request } = input;
  const report = reports.get(node.nodeId);
  const committed = report?.trial?.knownGood ?? report?.installed ?? summaryOf(node, request.service)?.release;
  const known = findRelease(definition, committed);
  if (known !== undefined || !holdsData(input, node)) return known;
  if (tombstone?.keepData) return findRelease(tombstone, tombstone.previous);
  return report === undefined ? findRelease(definition, definition?.current) : undefined;
}

function leftOn(input: DeployInput, node: NodeInfo, next: DataLayout, departure: Departure): LeftData {
  const { definition, facts, request } = input;
  // A restore or a removal has left the files there without a release, so the target's paths stand for them.
  if (definition?.current === null && departure === 'service')
    return { paths: input.target.settings.data ?? [], unchecked: true };
  const answer = facts.get(node.nodeId)?.leftData;
  const release = releaseOn(input, node);
  const before = release === undefined ? noData : layoutOfKnown(release);
  // A host of 0.9.0 would start a respelled directory empty. One whose data is missing cannot tell what that contains.
  const isAble = outdatedPart(node) === undefined && summaryOf(node, request.service)?.missingData === undefined;
  if (!isAble) return { ...answer, paths: unlistedPaths(before, next), unchecked: true };
  if (definition !== null) return answer ?? { paths: droppedPaths(before, next), unchecked: true };
  // After a removal, the host has no release that tells it where the files were mounted.
  const found = { ...next, directories: [...next.directories, ...respelled(next).directories] };
  return { paths: unlistedPaths(before, found), unchecked: true };
}

export function findLeftData(input: DeployInput): LeftOnHost[] {
  return input.members.flatMap((node) => {
    const next = nextLayoutOn(input, node);
    const departure = next && departureFrom(input, node);
    if (next === undefined || departure === undefined) return [];
    const left = leftOn(input, node, next, departure);
    return left.paths.length > 0 || left.home !== undefined ? { ...left, nodeId: node.nodeId, departure } : [];
  });
}
