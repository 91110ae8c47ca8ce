/** Reads the Node.js that a project's files name, and chooses that of a build. */
import { existsSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { ClusterError } from '../../errors.ts';
import { type BuildSettings, parseNodeVersion } from '../manifest/build-fields.ts';
import { visible } from '../manifest/field-types.ts';
import { readPackageJson, readProjectFile } from '../manifest/project.ts';
import { findPin } from './toolchain-pins.ts';

/** nvm allows comments, and lines of the form key=value. */
const versionIn = (text: string): string =>
  text
    .split(/[\r\n]+/)
    .map((line) => line.replace(/#.*/, '').trim())
    .filter((line) => line !== '' && !/^[\w-]+\s*=/.test(line))
    .join('\n');

/**
 * Returns the first place that names a version, with its text.
 * @param top the directory up to which nvm would find a file too
 */
export function findStatedNode(
  root: string,
  top: string,
  workspace = top,
): { place: string; written: string } | undefined {
  const isNodeProject = existsSync(join(root, 'package.json'));
  const upwards = (dir: string): string[] => (!isNodeProject || dir === top ? [dir] : [dir, ...upwards(dirname(dir))]);
  const files = upwards(root).flatMap((dir) => ['.nvmrc', '.node-version'].map((name) => join(dir, name)));
  return [
    ...files.map((file) => ({ place: relative(root, file), written: versionIn(readProjectFile(file, '')) })),
    ...[root, workspace].map((dir) => ({
      place: `engines.node of ${relative(root, join(dir, 'package.json'))}`,
      written: readPackageJson(dir)?.engines?.node?.trim() ?? '',
    })),
  ].find(({ written }) => written !== '' && written !== 'system');
}

/**
 * Returns no version for a project that needs no Node.js. Throws ClusterError 'release-invalid'.
 * @param repository the top of the project's work tree, up to which nvm would find a file too
 */
export function chooseNode(
  root: string,
  repository: string | null,
  { node: runtime }: Pick<BuildSettings, 'node'>,
  workspace = root,
): { node?: string; notes: string[] } {
  if (runtime !== undefined) return { ...(runtime !== null && { node: runtime }), notes: [] };
  const isNodeProject = existsSync(join(root, 'package.json'));
  const stated = findStatedNode(root, repository ?? workspace, workspace);
  if (stated === undefined) {
    const pin = findPin(root, 'node');
    const note = pin
      ? `${pin.file} names Node.js ${pin.version}, but the build takes the newest LTS release. To keep that version, add \`runtime: node ${pin.version}\`.`
      : 'The build takes the newest LTS release of Node.js. To pin it, add a line such as `runtime: node 22`.';
    return isNodeProject ? { node: 'lts/*', notes: [note] } : { notes: [] };
  }
  const node = stated.written.includes('\n') ? null : parseNodeVersion(stated.written);
  if (node !== null) return { node, notes: [] };
  throw new ClusterError('release-invalid', `${stated.place} names no version of Node.js`, {
    seen: `"${visible(stated.written)}"`,
    wanted: 'one version such as 22, 22.11.0 or lts/jod',
    next: 'correct it, or add a line such as `runtime: node 22` to the manifest',
  });
}
