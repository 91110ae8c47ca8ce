/** Finds the Dockerfile of a project's application, and how the project builds it. */
import { existsSync, readdirSync } from 'node:fs';
import { join, posix } from 'node:path';
import { orElse } from '../base/files.ts';
import { buildOf, readComposeFiles } from './compose-file.ts';
import { readComposeStatements } from './compose-statement.ts';
import { baseImageOf, copiedPathsOf, hasStage, readLastStage } from './dockerfile.ts';
import { readFlyFile } from './fly-file.ts';
import type { ImageBuild, Statements } from './image-statement.ts';
import { readProjectFile } from './project.ts';

const usualNames = ['Dockerfile', 'Containerfile'];
const notSearched = /^\.(?!docker$)|^(node_modules|vendor|venv|third[_-]party|docs?|examples?|samples?|spec|e2e)$/;
/** A word in the path of a Dockerfile for development, or for a server beside the application. */
const otherPurpose = /(^|[/._-])(dev|development|devcontainer|local|tests?|ci|nginx|proxy|db|database)([/._-]|$)/i;
const otherServer = /(^|\/)(postgres|postgis|mysql|mariadb|mongo|redis|rabbitmq|elasticsearch)([:@]|$)/;
const projectFile =
  /^(package\.json|requirements\.txt|pyproject\.toml|Gemfile|go\.mod|Cargo\.toml|pom\.xml|composer\.json)$/;

const isDockerfile = (dir: string, path: string): boolean => /^\s*FROM\s/im.test(readProjectFile(dir, path));

const isOfApplication = (dir: string, path: string): boolean =>
  isDockerfile(dir, path) &&
  !otherPurpose.test(path) &&
  !otherServer.test(baseImageOf(readLastStage(readProjectFile(dir, path))));

/** Searches three levels, and stops early in a large project. */
function listNested(dir: string): string[] {
  const queue = ['.'];
  for (const at of queue)
    for (const entry of orElse(() => readdirSync(join(dir, at), { withFileTypes: true }), [])) {
      const path = posix.join(at, entry.name);
      const isSearched = entry.isDirectory() && !notSearched.test(entry.name) && path.split('/').length <= 3;
      if (isSearched && queue.length < 500) queue.push(path);
    }
  return queue.flatMap((at) => usualNames.map((name) => posix.join(at, name)));
}

/** Returns undefined if the project has no Dockerfile, or several and nothing chooses among them. */
export function findDockerfile(dir: string): string | undefined {
  const ofFly = readFlyFile(dir).statements.flatMap(({ build }) => build?.dockerfile ?? []);
  const stated = [...ofFly, ...usualNames].find((path) => isDockerfile(dir, path));
  if (stated !== undefined) return stated;
  const built = readComposeFiles(dir)
    .files.flatMap(({ services }) => Object.values(services).flatMap((service) => buildOf(service) ?? []))
    .map(({ dockerfile }) => dockerfile)
    .filter((path) => isOfApplication(dir, path));
  const paths = built.length > 0 ? built : listNested(dir).filter((path) => isOfApplication(dir, path));
  return new Set(paths).size === 1 ? paths[0] : undefined;
}

/** Chooses between the project's directory and the Dockerfile's own, by where the files are that it copies. */
function guessContext(dir: string, dockerfile: string): string {
  const own = posix.dirname(dockerfile);
  const sources = copiedPathsOf(readProjectFile(dir, dockerfile));
  const countIn = (context: string): number =>
    sources.filter((source) => existsSync(join(dir, context, source.replaceAll('*', '')))).length;
  const lead = countIn(own) - countIn('.');
  if (lead !== 0) return lead > 0 ? own : '.';
  return orElse(() => readdirSync(join(dir, own)), []).some((name) => projectFile.test(name)) ? own : '.';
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
