/** Finds the Dockerfiles that may be those of a project's application, and how the project builds each. */
import { existsSync } from 'node:fs';
import { join, posix } from 'node:path';
import { namesIn } from '../../../base/files.ts';
import { baseImageOf, copiedPathsOf, lastOf, readLastStage, stageNamesOf, wordsOf } from '../../image/dockerfile.ts';
import { readProjectFile } from '../../manifest/project.ts';
import { detectFramework } from '../frameworks.ts';
import { type ComposeProject, readComposeProject } from './compose/compose-project.ts';
import { findComposeStatements } from './compose/compose-statement.ts';
import { listContainerFiles, otherPurpose } from './container-files.ts';
import { leavesOutCode } from './copies-code.ts';
import { readFlyFile } from './fly-file.ts';
import { type ImageBuild, listText, type Statements } from './image-statement.ts';
import { findImagePort } from './propose-image-port.ts';

/** What the project's files for other platforms say. */
interface Platforms {
  fly: Statements;
  compose: ComposeProject;
}

export interface DockerfileChoice {
  build: ImageBuild;
  port: number;
  /** Neither the Dockerfile nor the project names the port. */
  isPortGuessed: boolean;
}

/** Nobody reads a longer list. */
const choicesMax = 20;
const usualNames = ['Dockerfile', 'Containerfile'];
const anyName = /^(Docker|Container)file([._-].+)?$|(^|\.)([Dd]ocker|[Cc]ontainer)file$/;
/** The end or the start of a name: a template, a text about a Dockerfile, or an image with tools. */
const otherVariant =
  /file.*\.(dockerignore|md|txt|j2|tmpl|template|in|bak|orig)$|(file[._-]|(^|\/)(?=[\w-]+\.\w+file$))(base|build(er)?|docs?|e2e|lint|playwright|cypress)\b/;
const productionVariant = /(^|[/._-])(prod|production|default)([/._-]|$)/i;
/** For development, or for a pipeline that publishes what it builds. */
const otherStage = /dev|(?<!la)test|debug|local|upload|artifact|export|nightly/i;
const otherServer = /(^|\/)(postgres|postgis|mysql|mariadb|mongo|redis|rabbitmq|elasticsearch)([:@]|$)/;
const projectFile =
  /^(package\.json|requirements\.txt|pyproject\.toml|Gemfile|go\.mod|Cargo\.toml|pom\.xml|composer\.json)$/;

const isDockerfile = (dir: string, path: string): boolean => /^\s*FROM\s/im.test(readProjectFile(dir, path));

const isOfApplication = (dir: string, path: string): boolean =>
  isDockerfile(dir, path) &&
  !otherPurpose.test(path) &&
  !otherServer.test(baseImageOf(readLastStage(readProjectFile(dir, path))));

export const readPlatforms = (dir: string): Platforms => ({ fly: readFlyFile(dir), compose: readComposeProject(dir) });

/** The likeliest one comes first. */
function listPaths(dir: string, { fly, compose }: Platforms): string[] {
  const ofFly = fly.statements.flatMap(({ build }) => build?.dockerfile ?? []);
  const built = compose.services.flatMap(({ imageBuild }) => imageBuild?.dockerfile ?? []);
  const found = listContainerFiles(dir, anyName).filter((path) => !otherVariant.test(path));
  const paths = new Set([
    ...[...ofFly, ...usualNames].filter((path) => isDockerfile(dir, path)),
    ...[...built, ...found].filter((path) => isOfApplication(dir, path)),
  ]);
  const usedDirectories = ['.', ...built.map((path) => posix.dirname(path))];
  // An earlier sign outweighs all later ones.
  const signsOf = (path: string): string =>
    [
      ofFly.includes(path),
      usedDirectories.includes(posix.dirname(path)),
      productionVariant.test(path),
      built.includes(path),
      /^(docker|container)file$/i.test(posix.basename(path)),
      /^\s*EXPOSE\s/im.test(readProjectFile(dir, path)),
    ]
      .map(Number)
      .join('');
  const signed = [...paths].map((path) => ({ path, signs: signsOf(path) }));
  return signed.sort((one, other) => other.signs.localeCompare(one.signs)).map(({ path }) => path);
}

/** `withoutCode` are the Dockerfiles that are no choice, because their image would lack the project's code. */
export function listDockerfiles(project: string): { choices: DockerfileChoice[]; withoutCode: string[] } {
  const platforms = readPlatforms(project);
  const choices: DockerfileChoice[] = [];
  const withoutCode: string[] = [];
  for (const dockerfile of listPaths(project, platforms).slice(0, choicesMax)) {
    const { build, statements } = findStatements(project, dockerfile, platforms);
    const dir = join(project, build.context);
    const text = readProjectFile(project, dockerfile);
    const stage = readLastStage(text, build.target);
    if (leavesOutCode(project, text, stage)) {
      withoutCode.push(dockerfile);
      continue;
    }
    const command = lastOf(stage, 'CMD');
    const framework = detectFramework(dir, command, true);
    const { port, isGuessed } = findImagePort({ dir, stage, command, framework, baseExposes: undefined, statements });
    choices.push({ build, port, isPortGuessed: isGuessed });
  }
  return { choices, withoutCode };
}

/** A Dockerfile may end with a stage for another purpose. Then the last other stage that starts something counts. */
function chooseTarget(text: string, stated: string | undefined): string | undefined {
  const names = stageNamesOf(text);
  const named = names.find((name) => name.toLowerCase() === stated?.toLowerCase());
  if (named !== undefined) return named;
  const last = names.at(-1) ?? '';
  if (wordsOf(readLastStage(text), 'FROM').at(-1) !== last || !otherStage.test(last)) return undefined;
  const others = names.filter((name) => !otherStage.test(name)).slice(-choicesMax);
  const hasCommand = (name: string): boolean =>
    readLastStage(text, name).some((instruction) => ['CMD', 'ENTRYPOINT'].includes(instruction.name));
  const isRelease = (name: string): boolean => /^release$/i.test(name) && hasCommand(name);
  return others.findLast((name) => productionVariant.test(name) || isRelease(name)) ?? others.findLast(hasCommand);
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
export function findStatements(
  dir: string,
  dockerfile: string,
  platforms: Platforms,
): Statements & { build: ImageBuild } {
  const { fly } = platforms;
  const compose = findComposeStatements(dir, platforms.compose, dockerfile);
  const statements = [...fly.statements, ...compose.statements];
  const stated = statements.find(({ build }) => build?.dockerfile === dockerfile)?.build;
  const target = chooseTarget(readProjectFile(dir, dockerfile), stated?.target);
  const build = { dockerfile, context: stated?.context ?? guessContext(dir, dockerfile), target };
  const notes = [...fly.notes, ...compose.notes];
  if (stated?.target && stated.target.toLowerCase() !== target?.toLowerCase())
    notes.push(
      `The proposal leaves out the target ${listText([stated.target])}, because the Dockerfile has no such stage.`,
    );
  return { statements, notes, unreadFile: fly.unreadFile ?? compose.unreadFile, build };
}

/** The settings of `image` for this build, without those that have their default. */
export const settingsOf = ({ dockerfile, context, target }: ImageBuild): Record<string, string> => ({
  dockerfile,
  ...(context !== '.' && { context }),
  ...(target && { target }),
});
