/** Reads the instructions of a Dockerfile that a proposal needs. It runs nothing. */
import { posix } from 'node:path';
import { z } from 'zod';
import { parseAs } from '../../base/parse-as.ts';

interface Instruction {
  name: string;
  words: string[];
  /** All that follows the name, as written. */
  text: string;
}

/** The ARGs before the first FROM, then the instructions of the stages that the last one starts from, then its own. */
export type Stage = Instruction[];

/** What a stage inherits from its base image. `exposed` has entries such as 80/tcp. */
export interface BaseImage {
  exposed: string[];
  volumes: string[];
  workdir: string;
}

function readInstructions(text: string): Instruction[] {
  const joined = text
    .replace(/\r\n?/g, '\n')
    .replace(/^[ \t]*(#.*)?\n/gm, '')
    .replace(/\\[ \t]*\n[ \t]*/g, ' ');
  return [...joined.matchAll(/^[ \t]*(\w+)[ \t]+(.*)/gm)].map(([, keyword = '', rest = '']) => {
    const list = parseAs(rest, z.array(z.string()));
    const words = 'value' in list ? list.value : rest.trim().split(/\s+/);
    return { name: keyword.toUpperCase(), words, text: rest.trim() };
  });
}

const withoutOptions = (words: string[]): string[] => words.filter((word) => !word.startsWith('--'));

/** The names of the stages that have one, in the order of the file. */
export const stageNamesOf = (text: string): string[] =>
  readInstructions(text).flatMap(({ name, words }) => (name === 'FROM' ? (withoutOptions(words)[2] ?? []) : []));

/** @param target the stage with which the build ends. Default: the last one of the file */
export function readLastStage(text: string, target?: string): Stage {
  const stages = new Map<string | undefined, Stage>();
  const globals: Stage = [];
  let stage = globals;
  for (const instruction of readInstructions(text)) {
    if (instruction.name === 'FROM') {
      const [base, , alias] = withoutOptions(instruction.words);
      stage = [...(stages.get(base) ?? globals)];
      stages.set(alias, stage);
    }
    stage.push(instruction);
  }
  return (target && stages.get(target)) || stage;
}

const copiesFromContext = ({ name, words }: Instruction): boolean =>
  (name === 'COPY' || name === 'ADD') && !words.some((word) => word.startsWith('--from'));

/** The paths that any stage copies from the build's directory. */
export const copiedPathsOf = (text: string): string[] =>
  readInstructions(text)
    .filter(copiesFromContext)
    .flatMap(({ words }) => withoutOptions(words).slice(0, -1));

export const wordsOf = (stage: Stage, wanted: string): string[] =>
  stage.flatMap(({ name, words }) => (name === wanted ? words : []));

export const lastOf = (stage: Stage, wanted: string): string =>
  stage.findLast(({ name }) => name === wanted)?.words.join(' ') ?? '';

type Variables = ReadonlyMap<string, string>;

/** Replaces $NAME, ${NAME} and ${NAME:-default}, and drops quotes. */
export const expand = (word: string, variables: Variables): string =>
  word
    .replace(/["']/g, '')
    .replace(/\$(?:(\w+)|\{(\w+)(?::?-([^}]*))?\})/g, (_, plain, braced, fallback = '') => {
      return variables.get(plain ?? braced) || fallback;
    })
    // A value that repeats another one could double with each line.
    .slice(0, 1_000);

/** The values of ARG and ENV at the end of the stage. A value with spaces is cut at the first one. */
export function variablesOf(stage: Stage): Variables {
  const variables = new Map<string, string>();
  for (const { name, words } of stage.filter((one) => one.name === 'ARG' || one.name === 'ENV')) {
    const hasOldForm = name === 'ENV' && !words[0]?.includes('=');
    for (const word of hasOldForm ? [words.slice(0, 2).join('=')] : words) {
      const [, key, value = ''] = /^(\w+)=(.*)/.exec(word) ?? [];
      if (key !== undefined) variables.set(key, expand(value, variables));
    }
  }
  return variables;
}

/**
 * The ARGs of all stages up to `target`, each with its default, or '' without one. An ARG without a value repeats the
 * default from before the first FROM.
 */
export function argumentsOf(text: string, target?: string): Variables {
  const found = new Map<string, string>();
  let isInTarget = false;
  for (const { name, words } of readInstructions(text)) {
    if (name === 'FROM' && isInTarget) break;
    if (name === 'FROM') isInTarget = target !== undefined && withoutOptions(words)[2] === target;
    for (const word of name === 'ARG' ? words : []) {
      const [, key, value] = /^(\w+)(?:=(.*))?$/.exec(word) ?? [];
      if (key !== undefined) found.set(key, value === undefined ? (found.get(key) ?? '') : expand(value, found));
    }
  }
  return found;
}

/** The image that the stage starts from, such as nginx:1.27. */
export function baseImageOf(stage: Stage): string {
  const first = stage.findIndex(({ name }) => name === 'FROM');
  const written = stage[first]?.words.find((word) => !word.startsWith('--')) ?? '';
  return expand(written, variablesOf(stage.slice(0, first)));
}

/** Returns `/` if the stage inherits its WORKDIR from a base image. */
export function workdirOf(stage: Stage): string {
  const variables = variablesOf(stage);
  return posix.resolve('/', ...wordsOf(stage, 'WORKDIR').map((word) => expand(word, variables)));
}

/** The paths to which the stage copies files, also from another stage. `baseWorkdir` is that of its base image. */
export function destinationsOf(stage: Stage, baseWorkdir: string): string[] {
  const variables = variablesOf(stage);
  return stage.flatMap(({ name, words }, index) => {
    if (name !== 'COPY' && name !== 'ADD') return [];
    const steps = [...wordsOf(stage.slice(0, index), 'WORKDIR'), ...words.slice(-1)];
    return posix.resolve('/', baseWorkdir, ...steps.map((word) => expand(word, variables)));
  });
}

/** The name of a file with code. */
export const sourceFile = /\.([cm]?[jt]sx?|py|rb|go|php|java|kt|rs|exs?|cs)$/;

/** The working directory, and the directories into which the stage copies the whole project. */
export function codeRootsOf(stage: Stage): string[] {
  const copies = stage.flatMap((instruction, index) => {
    const [source = '', destination = ''] = withoutOptions(instruction.words);
    if (!copiesFromContext(instruction) || !/^\.\/?$/.test(source)) return [];
    return posix.resolve(workdirOf(stage.slice(0, index)), expand(destination, variablesOf(stage)));
  });
  return [workdirOf(stage), ...copies];
}

/** If that file exists, it replaces the .dockerignore of the build's directory. */
export const ownIgnoreFileOf = (dockerfile: string): string => `${dockerfile}.dockerignore`;
