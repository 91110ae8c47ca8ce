/** Finds the Dockerfile of a project's application, and how the project builds it. */
import { existsSync } from 'node:fs';
import { join, posix } from 'node:path';
import { namesIn } from '../../../base/files.ts';
import { baseImageOf, copiedPathsOf, hasStage, readLastStage } from '../../image/dockerfile.ts';
import { readProjectFile } from '../../manifest/project.ts';
import { readComposeFiles } from './compose-file.ts';
import { readComposeStatements } from './compose-statement.ts';
import { listContainerFiles, otherPurpose } from './container-files.ts';
import { readFlyFile } from './fly-file.ts';
import type { ImageBuild, Statements } from './image-statement.ts';

const usualNames = ['Dockerfile', 'Containerfile'];
const anyName = /^(Docker|Container)file([._-].+)?$|\.([Dd]ocker|[Cc]ontainer)file$/;
/** The end or the start of a name: a template, a text about a Dockerfile, or an image with tools. */
const otherVariant =
  /file.*\.(dockerignore|md|txt|j2|tmpl|template|in|bak|orig)$|(file[._-]|(^|\/)(?=\w+\.\w+file$))(base|build(er)?|docs?|e2e|lint)\b/;
const productionVariant = /(^|[/._-])(prod|production|default)([/._-]|$)/i;
const otherServer = /(^|\/)(postgres|postgis|mysql|mariadb|mongo|redis|rabbitmq|elasticsearch)([:@]|$)/;
const projectFile =
  /^(package\.json|requirements\.txt|pyproject\.toml|Gemfile|go\.mod|Cargo\.toml|pom\.xml|composer\.json)$/;

const isDockerfile = (dir: string, path: string): boolean => /^\s*FROM\s/im.test(readProjectFile(dir, path));

const isOfApplication = (dir: string, path: string): boolean =>
  isDockerfile(dir, path) &&
  !otherPurpose.test(path) &&
  !otherServer.test(baseImageOf(readLastStage(readProjectFile(dir, path))));

/** Returns the Dockerfiles that may be the application's. Several remain if nothing chooses among them. */
export function listDockerfiles(dir: string): string[] {
  const ofFly = readFlyFile(dir).statements.flatMap(({ build }) => build?.dockerfile ?? []);
  const stated = [...ofFly, ...usualNames].find((path) => isDockerfile(dir, path));
  if (stated !== undefined) return [stated];
  const built = readComposeFiles(dir)
    .files.flatMap(({ services }) => Object.values(services).flatMap(({ imageBuild }) => imageBuild?.dockerfile ?? []))
    .filter((path) => isOfApplication(dir, path));
  if (built.length > 0) return [...new Set(built)];
  const found = listContainerFiles(dir, anyName).filter(
    (path) => !otherVariant.test(path) && isOfApplication(dir, path),
  );
  const forProduction = found.filter((path) => productionVariant.test(path));
  const usual = found.filter((path) => usualNames.includes(posix.basename(path)));
  // Dockerfiles in several directories may be those of several applications.
  const areVariants = new Set(found.map((path) => posix.dirname(path))).size === 1;
  if (areVariants && forProduction.length === 1) return forProduction;
  return areVariants && usual.length === 1 ? usual : found;
}

/** Returns undefined if the project has no Dockerfile, or several and nothing chooses among them. */
export function findDockerfile(dir: string): string | undefined {
  const paths = listDockerfiles(dir);
  return paths.length === 1 ? paths[0] : undefined;
}

/** Chooses between the project's directory and the Dockerfile's own, by where the files are that it copies. */
function guessContext(dir: string, dockerfile: string): string {
  const own = posix.dirname(dockerfile);
  const sources = copiedPathsOf(readProjectFile(dir, dockerfile));
  const countIn = (context: string): number =>
    sources.filter((source) => existsSync(join(dir, context, source.replaceAll('*', '')))).length;
  const lead = countIn(own) - countIn('.');
  if (lead !== 0) return lead > 0 ? own : '.';
  return namesIn(join(dir, own)).some((name) => projectFile.test(name)) ? own : '.';
}

/** Returns what fly.toml and the Compose files say about this Dockerfile. The first statement has priority. */
export function readStatements(dir: string, dockerfile: string): Statements & { build: ImageBuild } {
  const fly = readFlyFile(dir);
  const compose = readComposeStatements(dir, dockerfile);
  const statements = [...fly.statements, ...compose.statements];
  const stated = statements.find(({ build }) => build?.dockerfile === dockerfile)?.build;
  const target =
    stated?.target && hasStage(readProjectFile(dir, dockerfile), stated.target) ? stated.target : undefined;
  const build = { dockerfile, context: stated?.context ?? guessContext(dir, dockerfile), target };
  return { statements, notes: [...fly.notes, ...compose.notes], build };
}

/** The settings of `image` for this build, without those that have their default. */
export const settingsOf = ({ dockerfile, context, target }: ImageBuild): Record<string, string> => ({
  dockerfile,
  ...(context !== '.' && { context }),
  ...(target && { target }),
});
