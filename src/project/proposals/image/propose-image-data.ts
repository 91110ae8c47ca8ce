/** Chooses the directories of an image that `data` keeps: its VOLUMEs, and the mounts that the project states. */
import { realpathSync, statSync } from 'node:fs';
import { join, posix } from 'node:path';
import { entriesIn, namesIn, orElse } from '../../../base/files.ts';
import { findNestedPath, isDataPath } from '../../../release/service-spec.ts';
import {
  type BaseImage,
  codeRootsOf,
  destinationsOf,
  expand,
  type Stage,
  sourceFile,
  variablesOf,
  wordsOf,
  workdirOf,
} from '../../image/dockerfile.ts';
import { askGit, findRepository } from '../../manifest/project.ts';
import { readGitIgnore } from '../../pack/git-ignore.ts';
import type { IsIgnored } from '../../pack/ignore-rules.ts';
import { findUploadDirectories, uploadsOffer } from '../propose-data.ts';
import type { Extra } from '../propose-extras.ts';
import { listText, type Mount, type Statement } from './image-statement.ts';

/** The image brings these, and `data` would keep those of the first release for ever. */
const dependencies =
  /\/(node_modules|vendor|\.?venv|site-packages|__pycache__|\.?bundle|gems|\.(next|nuxt|npm|yarn|pnpm-store|m2|gradle|cargo|git)|go\/pkg)(\/|$)/;
const buildOutput = /\/(dist|_?build|deps|target|bin|obj|src|static(files)?|public(\/(assets|packs))?)$/;
const temporary = /^(\/var)?\/(tmp|run|dev|proc|sys)(\/|$)/;
const fileName = /\/\.env[^/]*$|[^/]\.(?!d$)[a-z]\w{0,6}$|^\/etc\/(localtime|timezone)$/i;

const contains = (outer: string, path: string): boolean => `${path}/`.startsWith(outer.replace(/\/?$/, '/'));
const tidy = (path: string): string => posix.normalize(path).replace(/(?<=.)\/$/, '');

async function readIgnored(dir: string, env: NodeJS.ProcessEnv): Promise<IsIgnored> {
  const root = realpathSync(dir);
  // Packing reports an unreadable .gitignore. Here it only means that a mount gets a note instead.
  const git = await readGitIgnore(root, findRepository(root), (...args) => askGit(root, args, env), env).catch(
    () => null,
  );
  return (path) => orElse(() => git?.isIgnored(path) ?? false, false);
}

/** Whether a fresh checkout has at most placeholders in this directory, or a seed among files that git ignores. */
function isEmptyInGit(dir: string, path: string, isIgnored: IsIgnored): boolean {
  if (isIgnored(`${path}/`)) return true;
  const ignoresNewFiles = isIgnored(posix.join(path, 'any-new-file'));
  return entriesIn(join(dir, path)).every((entry) => {
    const child = posix.join(path, entry.name);
    if (entry.isDirectory()) return isEmptyInGit(dir, child, isIgnored);
    const isSeed = ignoresNewFiles && !sourceFile.test(entry.name);
    return /^\.(gitkeep|keep|gitignore|DS_Store)$/.test(entry.name) || isSeed || isIgnored(child);
  });
}

interface DataInput {
  dir: string;
  /** The build's directory, from `dir`. */
  context: string;
  stage: Stage;
  /** Undefined if no builder has that image. */
  base: BaseImage | undefined;
  statements: Statement[];
  /** The paths that the proposal already has under `data`. */
  taken: string[];
  env: NodeJS.ProcessEnv;
}

function holdsData(mount: Mount, { dir, context, stage }: DataInput, isIgnored: IsIgnored): boolean {
  const { target } = mount;
  const roots = codeRootsOf(stage);
  if (mount.kind === 'other' || !target.startsWith('/') || roots.some((root) => contains(target, root))) return false;
  if (dependencies.test(target) || buildOutput.test(target)) return false;
  if (mount.kind === 'volume') {
    const copied = roots.filter((root) => root !== '/' && contains(root, target));
    const originals = copied.map((root) => posix.join(context, posix.relative(root, target)));
    const hasCode = (path: string): boolean =>
      namesIn(join(dir, path)).some((name) => sourceFile.test(name)) && !isEmptyInGit(dir, path, isIgnored);
    return !target.endsWith('.sock') && !originals.some(hasCode);
  }
  if (mount.source === '.') return false;
  const stats = orElse(() => statSync(join(dir, mount.source)), undefined);
  // Docker creates a missing directory, but the user may have to create a missing file.
  if (stats === undefined) return !fileName.test(target) && !fileName.test(`/${mount.source}`);
  return stats.isDirectory() && isEmptyInGit(dir, mount.source, isIgnored);
}

/** A variable of the base image stays as it is, and so gives no path. */
function expandKnown(word: string, stage: Stage): string {
  const variables = variablesOf(stage);
  return word.replace(/\$(\w+|\{[^}]*\})/g, (reference) => expand(reference, variables) || reference);
}

/** `data` would keep the first version of the files that the stage copies into a volume. */
function inheritedVolumes({ stage, base }: DataInput): string[] {
  if (base === undefined) return [];
  const destinations = destinationsOf(stage, base.workdir);
  return base.volumes.map(tidy).filter((volume) => !destinations.some((path) => contains(volume, path)));
}

/** Returns the whole of `data`, and a note about the mounts that it does not cover. */
export async function findImageData(input: DataInput): Promise<{ data: string[]; notes: string[] }> {
  const { dir, stage, statements, taken, env } = input;
  const workdir = workdirOf(stage);
  const asWritten = (path: string): string =>
    workdir !== '/' && path.startsWith(`${workdir}/`) ? path.slice(workdir.length + 1) : path;
  const mounts = statements.flatMap(({ file, mounts }) =>
    mounts.map((one) => ({ ...one, target: tidy(one.target), file })),
  );
  const isIgnored = mounts.length > 0 ? await readIgnored(dir, env) : () => false;
  const kept = mounts.filter((mount) => holdsData(mount, input, isIgnored)).map(({ target }) => target);
  const hasCode = (volume: string): boolean =>
    contains(volume, workdir) && destinationsOf(stage, '/').some((path) => contains(volume, path));
  const volumes = wordsOf(stage, 'VOLUME')
    .map((word) => tidy(expandKnown(word, stage)))
    .filter((volume) => !hasCode(volume));
  const paths = [...volumes, ...inheritedVolumes(input), ...kept]
    .filter((path) => !temporary.test(path))
    .map(asWritten)
    .filter((path) => isDataPath(path.replace(/^\//, '')));
  const data = [...taken];
  // An outer directory comes first, because it includes the inner ones.
  for (const path of paths.toSorted((one, other) => one.split('/').length - other.split('/').length))
    if (findNestedPath([...data, path]) === undefined) data.push(path);

  const notes = statements.flatMap(({ file }) => {
    const missed = mounts
      .filter((mount) => mount.file === file && !dependencies.test(mount.target))
      .filter(({ target }) => !data.some((path) => contains(path, asWritten(target))))
      .map(({ target }) => (target.includes('$') ? 'a path with a variable' : target));
    if (missed.length === 0) return [];
    return `The proposal leaves out what ${file} mounts at ${listText(missed)}. If the application keeps data there, list a directory without code under \`data\`. Copy files that it only reads into the image.`;
  });
  return { data, notes };
}

/** Offers the project's directories of uploads that `taken` does not cover, at their place in the image. */
export function offerImageUploads({ dir, context, stage, statements, taken }: Omit<DataInput, 'env'>): Extra[] {
  const [workdir = '/', ...copies] = codeRootsOf(stage);
  const root = copies.find((copy) => copy === workdir) ?? copies.at(-1) ?? workdir;
  const mounts = statements.flatMap((statement) => statement.mounts);
  // Such a directory serves only on the developer's machine. The image has it at another path, which `data` keeps.
  const isElsewhere = (path: string): boolean =>
    taken.some((kept) => posix.basename(kept) === posix.basename(path)) ||
    mounts.some((mount) => mount.kind === 'project' && mount.source === posix.join(context, path));
  const paths = findUploadDirectories(join(dir, context))
    .filter((path) => !isElsewhere(path))
    .map((path) => (root === workdir ? path : posix.join(root, path)));
  const uncovered = paths.filter((path) => taken.every((other) => findNestedPath([other, path]) === undefined));
  return uploadsOffer(uncovered).map((offer) => ({ ...offer, purpose: 'keep those files across releases' }));
}
