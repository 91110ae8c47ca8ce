/** Warns of packages that were installed for other hosts. The application may never load them, so nothing is refused. */
import satisfies from 'semver/functions/satisfies.js';
import validRange from 'semver/ranges/valid.js';
import { namesText, visible } from '../manifest/field-types.ts';
import { type BinaryTarget, targetText } from './binary-target.ts';
import type { DraftEntry } from './draft.ts';
import { describeHosts, type Host } from './target-nodes.ts';

/** `range` is engines.node of package.json. */
export function notesOnEngines(range: string, hosts: Host[]): string[] {
  if (validRange(range) === null) return [];
  const other = hosts.filter(({ node }) => node !== undefined && !satisfies(node, range, { includePrerelease: true }));
  const found = describeHosts(other, ({ node }) => `Node.js ${node}`);
  return found === ''
    ? []
    : [`package.json wants Node.js ${visible(range)} (engines.node), but services get ${found}.`];
}

/** Each matches a native module of Node.js, Python or Ruby, and captures its package. */
const nativeModules = [
  /^(?:.*\/)?node_modules\/((?:@[^/]+\/)?[^/]+)\/.*\.node$/,
  /^(.*)\.node$/,
  /\/site-packages\/([^/.]+).*\.(?:so|pyd)$/,
  /^.*\/gems\/([^/]+?)-\d[^/]*\/lib\/.*\.(?:so|bundle)$/,
];
/** A package such as sharp has one sibling for each platform, and any of them may fit. */
const platformSuffix = /[-_./](darwin|linux|linuxmusl|win32|windows|freebsd|android)\b.*$/;
/** It is for macOS only, and its users work without it. */
const optionalPackages = ['fsevents'];

const packageOf = (path: string): string | undefined =>
  nativeModules.flatMap((pattern) => pattern.exec(path)?.[1] ?? [])[0]?.replace(platformSuffix, '');

/**
 * Returns the major versions of Node.js that can load each package on the hosts, by its name. It leaves out the packages
 * that have a module for Node-API.
 */
export function findBoundPackages(entries: DraftEntry[], hosts: Host[]): Map<string, Set<number | undefined>> {
  const usable = entries.filter(
    ({ path, traits: { target } = {} }) =>
      target?.system === 'Linux' &&
      path.endsWith('.node') &&
      !path.includes('musl') &&
      (hosts.length === 0 || hosts.some(({ arch }) => arch === target.arch)),
  );
  const packages = [...Map.groupBy(usable, ({ path }) => packageOf(path) ?? path)].map(
    ([name, modules]) => [name, new Set(modules.map(({ traits }) => traits?.nodeMajor))] as const,
  );
  return new Map(packages.filter(([, majors]) => !majors.has(undefined)));
}

/** @param hosts each with the `node` that this release finds */
export function notesOnBoundModules(entries: DraftEntry[], hosts: Host[]): string[] {
  const unfit = [...findBoundPackages(entries, hosts)].flatMap(([name, majors]) => {
    const unable = hosts.filter(({ node }) => node !== undefined && !majors.has(Number.parseInt(node, 10)));
    return unable.length === 0
      ? []
      : [{ text: `${visible(name)} (only ${namesText([...majors].map(String))})`, unable }];
  });
  if (unfit.length === 0) return [];
  const found = describeHosts([...new Set(unfit.flatMap(({ unable }) => unable))], ({ node }) => `Node.js ${node}`);
  const subject = `${namesText(unfit.map(({ text }) => text))} ${unfit.length === 1 ? 'has' : 'have'}`;
  return [`${subject} no native module for ${found}. Install the dependencies with that version of Node.js.`];
}

/** A package needs one module for each host, among any number for other platforms. */
export function notesOnNativeModules(entries: DraftEntry[], hosts: Host[]): string[] {
  const packages = new Map<string, BinaryTarget[]>();
  for (const { path, traits } of entries) {
    const target = traits?.target;
    if (target === undefined || !/\.(node|so|pyd|bundle)$/.test(path)) continue;
    const name = packageOf(path);
    if (name === undefined || optionalPackages.includes(name)) continue;
    const targets = packages.get(name) ?? [];
    targets.push(/musl/.test(path) ? { ...target, system: 'Linux with musl' } : target);
    packages.set(name, targets);
  }
  const unfit = [...packages].flatMap(([name, targets]) => {
    const linux = targets.filter(({ system }) => system === 'Linux');
    const unable = hosts.filter((host) => !linux.some(({ arch }) => arch === host.arch));
    const only = namesText([...new Set(targets.map(targetText))], 3);
    return linux.length === 0 || unable.length > 0 ? [{ text: `${visible(name)} (only ${only})`, unable }] : [];
  });
  if (unfit.length === 0) return [];
  const wanted = describeHosts([...new Set(unfit.flatMap(({ unable }) => unable))], ({ arch }) => `Linux ${arch}`);
  const subject = `${namesText(unfit.map(({ text }) => text))} ${unfit.length === 1 ? 'has' : 'have'}`;
  return [`${subject} no native module for ${wanted || 'Linux'}. Install the dependencies on a system like the hosts.`];
}
