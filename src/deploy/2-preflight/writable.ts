/** Says what becomes of the files that the running release has written under `writable`. Pure. */

import { posix } from 'node:path';
import { isWithin } from '../../base/paths.ts';
import { sum } from '../../base/sum.ts';
import { withoutImageRoot } from '../../ports/images.ts';
import { namesText, visible } from '../../project/manifest/field-types.ts';
import { dataRoot } from '../../services/data.ts';
import { asideDir, findSharedPaths, isCache, nameOfShared, type WrittenPaths } from '../../services/writable-paths.ts';
import { filesText } from '../../services/written-names.ts';
import { changesRelease, type DeployInput } from '../1-gather/input.ts';
import { findRelease } from '../model/definition.ts';
import { nameSome } from '../model/task-rules.ts';
import type { DeployPlan } from '../service-api.ts';

const dataOf = ({ target: { settings } }: DeployInput): WrittenPaths => ({
  paths: (settings.data ?? []).map(withoutImageRoot),
  workdir: settings.image?.workdir,
});

/** The paths that change from `writable` to `data` on that host. */
export function movedOn(input: DeployInput, nodeId: string): string[] {
  const writable = input.facts.get(nodeId)?.writable;
  return writable === undefined ? [] : findSharedPaths(writable, dataOf(input)).map(nameOfShared);
}

/** The paths that change from `writable` to `data` on some host. */
const movedPaths = (input: DeployInput): string[] => [
  ...new Set([...input.facts.keys()].flatMap((nodeId) => movedOn(input, nodeId))),
];

/** The hosts that get a new path of `data`, and have not said whether their release has it under `writable`. */
function uncheckedHosts(input: DeployInput): string[] {
  const { reports, facts, definition, target } = input;
  if (!changesRelease(input)) return [];
  return [...reports].flatMap(([nodeId, { installed }]) => {
    const running = findRelease(definition, installed)?.settings;
    const getsPath = target.settings.data?.some((path) => !running?.data?.includes(path));
    return running?.format === 2 && getsPath && !facts.has(nodeId) ? nodeId : [];
  });
}

/** The copy needs the old process to have stopped. */
export const mayMoveFiles = (input: DeployInput): boolean =>
  movedPaths(input).length > 0 || uncheckedHosts(input).length > 0;

export function writableNotes(input: DeployInput, { service, order }: DeployPlan): string[] {
  const changed = order.filter(({ does, from }) => does === 'change' && from !== null).map(({ nodeId }) => nodeId);
  const unchecked = uncheckedHosts(input).filter((nodeId) => changed.includes(nodeId));
  const moved = [...new Set(changed.flatMap((nodeId) => movedOn(input, nodeId)))];
  const notes = leftNotes(input, service, changed);
  if (moved.length > 0)
    notes.push(
      `${namesText(moved)} ${moved.length === 1 ? 'changes' : 'change'} from \`writable\` to \`data\`: each host stops the running release, and copies its files within the time of \`ready\`. Existing data is not overwritten. Files that it keeps out, and the copy of a failed attempt, go to ${dataRoot('$STATE_DIRECTORY')}/${asideDir}`,
    );
  const previous = findRelease(input.definition, input.definition?.previous);
  const filled = moved.filter((path) => previous?.settings.data?.map(withoutImageRoot).includes(path));
  if (filled.length > 0)
    notes.push(
      `${namesText(filled)} still has the data of ${previous?.version.version}, and gets only the files that it lacks`,
    );
  if (unchecked.length > 0)
    notes.push(
      `${nameSome(unchecked)} did not list the \`writable\` directories of ${service}, so it restarts in place in case their files change to \`data\``,
    );
  return notes;
}

/** As `data`, an image's WORKDIR would keep the code of one release for ever. */
function holdsCode({ paths, workdir }: WrittenPaths = { paths: [] }): boolean {
  return workdir !== undefined && paths.some((path) => isWithin(workdir, posix.resolve(workdir, path)));
}

/** The files that a release has written in one directory of `writable`, and that its successor will not see. */
interface LeftFiles {
  nodeId: string;
  dir: string;
  count: number;
  /** False if the host has not counted all of them. */
  isExact: boolean;
  hasDatabase: boolean;
}

/** Names only the manifest's directories, because the application chooses all names below them. */
function leftOn(input: DeployInput, nodeId: string): LeftFiles[] {
  const writable = input.facts.get(nodeId)?.writable;
  if (writable === undefined) return [];
  const isLeft = (path: string): boolean =>
    !findSharedPaths({ ...writable, paths: [path] }, dataOf(input)).some(({ belowWritable }) => belowWritable === '');
  const { files = [], counts, unsearched = writable.paths.filter((path) => !isCache(path)) } = writable.written ?? {};
  return writable.paths.flatMap((dir) => {
    const count = sum(files.map((file, at) => (file.startsWith(`${dir}/`) && isLeft(file) ? (counts?.[at] ?? 1) : 0)));
    const isUnsearched = unsearched.includes(dir) && isLeft(dir);
    const isExact = counts !== undefined && !isUnsearched;
    const hasDatabase =
      writable.written?.databases?.some((file) => file.startsWith(`${dir}/`) && isLeft(file)) === true;
    return count > 0 || isUnsearched ? { nodeId, dir, count, isExact, hasDatabase } : [];
  });
}

const remedyOn = ({ facts }: DeployInput, nodeIds: string[]): string =>
  nodeIds.some((nodeId) => holdsCode(facts.get(nodeId)?.writable))
    ? 'let it write them to a directory without code, and list that under `data`'
    : 'move their directory from `writable` to `data`';

/** `writable` declares its files disposable, but a database there is a mistake. data-refusals.ts refuses its loss. */
export function leftDatabases(input: DeployInput): { seen: string; next: string }[] {
  const left = [...input.facts.keys()].flatMap((nodeId) => leftOn(input, nodeId)).filter((one) => one.hasDatabase);
  if (left.length === 0) return [];
  const nodeIds = [...new Set(left.map(({ nodeId }) => nodeId))];
  const dirs = namesText([...new Set(left.map(({ dir }) => visible(dir)))]);
  const seen = `${input.request.service} has written database files in ${dirs} of \`writable\` on ${nameSome(nodeIds)}, and the new release does not get them`;
  return [{ seen, next: remedyOn(input, nodeIds) }];
}

function leftNotes(input: DeployInput, service: string, changed: string[]): string[] {
  const left = changed.flatMap((nodeId) => leftOn(input, nodeId));
  const remedy = `To keep them, ${remedyOn(input, changed)}`;
  const found = left.filter(({ count }) => count > 0);
  const counted = Map.groupBy(found, ({ dir }) => dir);
  const amounts = [...counted].map(([dir, parts]) => {
    const files = filesText(sum(parts.map(({ count }) => count)));
    return `${parts.every(({ isExact }) => isExact) ? files : `at least ${files}`} in ${visible(dir)}`;
  });
  const hosts = nameSome([...new Set(found.map(({ nodeId }) => nodeId))]);
  const unknown = [...new Set(left.map(({ dir }) => dir))].filter((dir) => !counted.has(dir));
  const notes: string[] = [];
  if (amounts.length > 0)
    notes.push(
      `On ${hosts}, ${service} has written files under \`writable\` that the new release will not see: ${amounts.join(', ')}. ${remedy}`,
    );
  if (unknown.length > 0)
    notes.push(
      `The new release will not see any files that ${service} has written in ${namesText(unknown.map((dir) => visible(dir)))}. ${remedy}`,
    );
  return notes;
}
