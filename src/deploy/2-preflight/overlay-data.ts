/** Says what becomes of the data that an image has written outside `data` (design/overlays.md). Pure. */

import { posix } from 'node:path';
import { isWithin } from '../../base/paths.ts';
import { sumBy } from '../../base/sum.ts';
import { withoutImageRoot } from '../../ports/images.ts';
import { namesText, visible } from '../../project/manifest/field-types.ts';
import type { OverlayFacts } from '../../services/messages.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { filesText } from '../../services/written-names.ts';
import { type DeployInput, isUsersDeploy } from '../1-gather/input.ts';
import { findRelease, type KnownRelease } from '../model/definition.ts';
import { nameSome } from '../model/task-rules.ts';
import type { DeployPlan } from '../service-api.ts';

type Left = OverlayFacts['left'];
type Paths = Pick<KnownRelease['settings'], 'data' | 'image'>;

/** The paths of the target's `data` that the release of a host lacks. */
function addedPaths({ definition, reports, target }: DeployInput, nodeId: string): string[] {
  const running = findRelease(definition, reports.get(nodeId)?.installed)?.settings;
  return (target.settings.data ?? []).filter((path) => !running?.data?.includes(path));
}

/** The paths of `data` whose files may still be in the overlays of a host. */
export const pathsInOverlays = (input: DeployInput, nodeId: string): string[] =>
  input.facts.get(nodeId)?.overlays?.hasData ? addedPaths(input, nodeId).map(withoutImageRoot) : [];

/** The copy into `data`, and the move to another overlay, need the old process to have stopped. */
export function mayMoveOverlayData(input: DeployInput): boolean {
  // A restart keeps its overlay.
  if (input.request.action === 'restart') return false;
  return [...input.facts].some(
    ([nodeId, { overlays }]) => overlays !== undefined && (overlays.hasData || addedPaths(input, nodeId).length > 0),
  );
}

/** Both processes of a restart would use one overlay, and so meet each other's locks or overwrite each other's data. */
export const cannotShareOverlay = ({ request, facts }: DeployInput): boolean =>
  request.action === 'restart' && [...facts.values()].some(({ overlays }) => overlays?.hasLocks || overlays?.hasData);

/** The host has not counted the files of an inherited directory. */
export function allLeft(overlays: OverlayFacts | undefined): Left {
  const { left = [], leftInherited = [] } = overlays ?? {};
  return [
    ...left,
    ...leftInherited.map((path) => ({ path, isListable: true, count: 0, hasDatabase: false, replacesCode: false })),
  ];
}

function getsOverlay({ target: { settings }, facts }: DeployInput, nodeId: string): boolean {
  return settings.image !== undefined && !settings.imageReadOnly && !facts.get(nodeId)?.overlays?.nextHasNone;
}

/** The hosts whose overlays have data that a user's deployment leaves behind. A rollback takes it along instead. */
function leftOnHosts(input: DeployInput): { nodeId: string; left: Left }[] {
  if (!isUsersDeploy(input)) return [];
  return input.members.flatMap((node) => {
    const { nodeId } = node;
    const left = allLeft(input.facts.get(nodeId)?.overlays);
    const stays = matchesPlacement(input.hosts, node);
    if (stays && input.reports.get(nodeId)?.installed === input.target.version.buildHash) return [];
    // No line can cover a file beside the code, so it goes from overlay to overlay.
    const lost = left.filter(
      (place) => !(stays && getsOverlay(input, nodeId)) || place.isListable || place.replacesCode,
    );
    if (lost.length === 0) return [];
    return { nodeId, left: input.request.options?.acceptEmptyData ? left : lost };
  });
}

export const leavesOverlayData = (input: DeployInput): boolean => leftOnHosts(input).length > 0;

/** Such as "3 files, including a database, in data". */
export function describeLeft(left: Left): string {
  const count = sumBy(left, (place) => place.count);
  const database = left.some(({ hasDatabase }) => hasDatabase) ? `${count > 1 ? ', including' : ','} a database,` : '';
  const dirs = namesText([...new Set(left.map(({ path }) => visible(path, 200)))]);
  return `${count > 0 ? filesText(count) : 'files'}${database} in ${dirs}`;
}

/** Returns the lines to write, for a manifest that has these settings. */
export function adviseOnLeft(left: Left, { data = [], image }: Paths): string {
  const pathsOf = (isListable: boolean): string[] => [
    ...new Set(left.filter((place) => place.isListable === isListable).map(({ path }) => visible(path, 200))),
  ];
  const [listable, others] = [pathsOf(true), pathsOf(false)];
  const absolute = (path: string): string => posix.resolve(image?.workdir ?? '/', path);
  const isInside = (path: string, tops: string[]): boolean =>
    tops.some((top) => isWithin(absolute(path), absolute(top)));
  const lineOf = (field: string, present: string[], added: string[]): string =>
    `\`${field}: [${[...present.filter((path) => !isInside(path, added)), ...added].join(', ')}]\``;
  const { writable = [] } = image ?? {};
  const overlapping = writable.filter((path) => isInside(path, listable));
  const without = overlapping.length === 0 ? '' : `, and remove ${namesText(overlapping)} from \`writable\``;
  const disposable = [...listable, ...others].filter((path) => path !== '/');
  return [
    listable.length > 0 &&
      `write ${lineOf('data', data.map(withoutImageRoot), listable)} in claudecluster.yaml${without}. That deployment takes the files along`,
    others.length > 0 &&
      `${listable.length > 0 ? 'Also let' : 'let'} the application keep the files of ${namesText(others)} in a directory without code, and list that under \`data\``,
    disposable.length > 0 && `If they may be deleted, write ${lineOf('writable', writable, disposable)}`,
  ]
    .filter(Boolean)
    .join('. ');
}

/** data-refusals.ts refuses these losses. */
export function leftOverlayData(input: DeployInput): { seen: string; next: string }[] {
  const hosts = leftOnHosts(input);
  if (hosts.length === 0) return [];
  const left = hosts.flatMap((host) => host.left);
  const where = nameSome(hosts.map(({ nodeId }) => nodeId));
  const seen = `${input.request.service} has written ${describeLeft(left)} on ${where}, and the new release does not get them`;
  const staying = input.members.filter((node) => matchesPlacement(input.hosts, node)).map(({ nodeId }) => nodeId);
  const first = hosts.every(({ nodeId }) => staying.includes(nodeId))
    ? ''
    : 'keep `hosts` as it was for one deployment, and ';
  return [{ seen, next: first + adviseOnLeft(left, input.target.settings) }];
}

export function overlayNotes(input: DeployInput, { service, action, order }: DeployPlan): string[] {
  const changed = order.filter(({ does }) => does === 'change').map(({ nodeId }) => nodeId);
  const holders = changed.filter((nodeId) => input.facts.get(nodeId)?.overlays?.hasData);
  if (holders.length === 0 || !mayMoveOverlayData(input) || leavesOverlayData(input) || action === 'start') return [];
  const left = holders.flatMap((nodeId) => input.facts.get(nodeId)?.overlays?.left ?? []);
  if (left.length === 0) {
    const note = `On ${nameSome(holders)}, the files that ${service} has written in new directories of \`data\` move there`;
    return holders.some((nodeId) => addedPaths(input, nodeId).length > 0) ? [note] : [];
  }
  if (!holders.every((nodeId) => getsOverlay(input, nodeId)))
    return [
      `On ${nameSome(holders)}, ${service} has written ${describeLeft(left)}, which this read-only release does not see. The next release with overlays gets them`,
    ];
  return [
    `On ${nameSome(holders)}, ${service} takes ${describeLeft(left)} along. Files with the same name are set aside, and its log names their place`,
  ];
}
