/** Compares the list of files that the builder keeps out of an image with what the project needs. */
import { existsSync } from 'node:fs';
import { join, posix } from 'node:path';
import { ClusterError } from '../../../errors.ts';
import { copiedPathsOf, ownIgnoreFileOf } from '../../image/dockerfile.ts';
import { visible } from '../../manifest/field-types.ts';
import { manifestName } from '../../manifest/manifest.ts';
import { readProjectFile } from '../../manifest/project.ts';
import { type ImageBuild, listText, type Statement } from './image-statement.ts';

function ignoreFileOf(project: string, { dockerfile, context }: ImageBuild): string {
  const own = ownIgnoreFileOf(dockerfile);
  return existsSync(join(project, own)) ? own : posix.join(context, '.dockerignore');
}

const patternsIn = (project: string, file: string): string[] =>
  readProjectFile(project, file)
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => line !== '' && !line.startsWith('#'));

/** Throws ClusterError 'refused' if the image would get files that another platform keeps out of it. */
export function refuseUnignored(project: string, build: ImageBuild, statements: Statement[]): void {
  const used = ignoreFileOf(project, build);
  const present = new Set(patternsIn(project, used));
  for (const { file, ignoreFile } of statements) {
    if (ignoreFile === undefined) continue;
    const missing = patternsIn(project, ignoreFile).filter((pattern) => !present.has(pattern));
    if (missing.length > 0)
      throw new ClusterError('refused', `the image would get files that ${file} keeps out of it`, {
        seen: `${visible(used)} lacks ${listText(missing)}`,
        next: `append the lines of ${visible(ignoreFile)} to ${visible(used)}, and run the command again`,
      });
  }
}

/** The first deployments often need edits of the manifest, and each would build the image again. */
export function notesOnCopiedManifest(project: string, build: ImageBuild): string[] {
  const used = ignoreFileOf(project, build);
  const copiesAll = copiedPathsOf(readProjectFile(project, build.dockerfile)).some((path) => /^\.\/?$/.test(path));
  const isIgnored = patternsIn(project, used).some((line) =>
    /^(\*\*\/|\/)?(claudecluster[.*].*|\*+|\*\.yaml)$/.test(line),
  );
  if (build.context !== '.' || !copiesAll || isIgnored) return [];
  return [`List ${manifestName} in ${visible(used)}. Otherwise each edit of it repeats the build from \`COPY .\` on.`];
}
