/** Chooses between the package's two versions of Node.js, for a release that brings none (release/host-node.ts). */
import { posix, resolve } from 'node:path';
import intersects from 'semver/ranges/intersects.js';
import validRange from 'semver/ranges/valid.js';
import { hostNodeFile, type NodeMajor } from '../../release/host-node.ts';
import { startDirectory } from '../../services/spec.ts';
import { namesText, visible } from '../manifest/field-types.ts';
import { commandsOf, type Manifest } from '../manifest/manifest.ts';
import { addEntry, type Draft, fileInMemory } from './draft.ts';
import { findStatedNode } from './node-version.ts';
import { findBoundPackages } from './runtime-notes.ts';
import { jsonFile } from './stamp.ts';
import type { Host } from './target-nodes.ts';
import { mentionsNode } from './traits.ts';

/**
 * Whether the release probably starts `node`. The hash of any other release does not depend on Node.js.
 * @param buildScript the script that will build this source
 */
export function usesNode({ entries }: Draft, manifest: Manifest, buildScript = ''): boolean {
  // An adopted unit names its own Node.js.
  if (manifest.unit !== undefined) return false;
  const home = startDirectory(manifest);
  const commands = [buildScript, ...commandsOf(manifest).flatMap(({ argv }) => argv)].join(' ').trim();
  if (commands === '') return false;
  if (mentionsNode(commands) || entries.has(posix.join(home, 'package.json'))) return true;
  return commands.split(/[\s;&|]+/).some((word) => entries.get(posix.join(home, word))?.traits?.callsNode);
}

/** A project that names an earlier version is closer to 24. The names of LTS lines are alphabetical, and 24 is Krypton. */
function excludes26(written: string): boolean {
  if (/^lts\/[a-k]/i.test(written)) return true;
  return validRange(written) !== null && intersects(written, '<26') && !intersects(written, '26');
}

/**
 * Native modules decide. Without any, it returns 26 unless the project names an earlier version. The files must be hashed.
 * @param prefers24 a reason of the caller's for 24
 */
export function chooseNodeMajor(
  draft: Draft,
  manifest: Manifest,
  hosts: Host[],
  prefers24 = false,
): { major: NodeMajor; notes: string[] } {
  const bound = findBoundPackages([...draft.entries.values()], hosts);
  const onlyFor = (major: NodeMajor, other: NodeMajor): string[] =>
    [...bound].flatMap(([name, majors]) => (majors.has(major) && !majors.has(other) ? visible(name) : []));
  const held = onlyFor(24, 26);
  if (held.length > 0) {
    const note = `The release stays on Node.js 24, because it has native modules for that version: ${namesText(held)}. For 26, install the dependencies with Node.js 26.`;
    return { major: 24, notes: hosts.some(({ node, node26 = node }) => node !== node26) ? [note] : [] };
  }
  const top = resolve(draft.root);
  const wants24 = excludes26(findStatedNode(resolve(top, startDirectory(manifest)), top)?.written ?? '*');
  return { major: (prefers24 || wants24) && onlyFor(26, 24).length === 0 ? 24 : 26, notes: [] };
}

export function recordNodeMajor(draft: Draft, major: NodeMajor): void {
  if (major !== 24) addEntry(draft, fileInMemory(hostNodeFile, jsonFile({ major })));
}
