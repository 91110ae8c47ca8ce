/** Predicts where TypeScript's compiler writes a project's files. */
import { posix } from 'node:path';
import ignore from 'ignore';
import { z } from 'zod';
import { parseAs } from '../../base/parse-as.ts';
import { readProjectFile } from '../manifest/project.ts';
import { walkFiles } from '../walk.ts';
import { readConfig } from './framework-config.ts';

const paths = z.array(z.string());
const configSchema = z
  .object({
    extends: z.string(),
    compilerOptions: z
      .object({ outDir: z.string(), outFile: z.string(), rootDir: z.string(), noEmit: z.boolean() })
      .partial(),
    include: paths,
    exclude: paths,
    files: paths,
    references: z.unknown(),
  })
  .partial();
export type TsConfig = z.infer<typeof configSchema>;

const directoriesMax = 2_000;

/** Merges the files beside it that it extends. `extends` remains if it names any other. */
export function readTsConfig(dir: string, name = 'tsconfig.json', depth = 4): TsConfig | null {
  if (depth === 0 || posix.dirname(name) !== '.') return null;
  const text = readConfig(dir, name.replace(/(\.json)?$/, '.json'));
  const parsed = parseAs(text.replace(/,(?=\s*[\]}])/g, ''), configSchema);
  if (!('value' in parsed)) return null;
  const { extends: parent, ...own } = parsed.value;
  // These packages set no paths.
  if (parent === undefined || parent.startsWith('@tsconfig/')) return own;
  const base = readTsConfig(dir, parent, depth - 1);
  if (base === null) return parsed.value;
  return { ...base, ...own, compilerOptions: { ...base.compilerOptions, ...own.compilerOptions } };
}

function configNameOf(dir: string, command: string): string | undefined {
  if (command === 'nest build') {
    if (/webpack|builder|monorepo|tsConfigPath/.test(readProjectFile(dir, 'nest-cli.json'))) return undefined;
    return readProjectFile(dir, 'tsconfig.build.json') ? 'tsconfig.build.json' : 'tsconfig.json';
  }
  if (/^tsc( -b| --build| (-p|--project) \.\/?)?$/.test(command)) return 'tsconfig.json';
  return /^tsc (?:-p|--project|-b|--build) (\S+\.json)$/.exec(command)?.[1];
}

/** Returns null unless the command runs the compiler, and all of its paths are known. */
export function compilerOf(dir: string, command: string): TsConfig | null {
  const name = configNameOf(dir, command);
  const config = name === undefined ? null : readTsConfig(dir, name);
  if (config === null || config.extends || config.references || config.compilerOptions?.outFile) return null;
  return JSON.stringify(config).includes('${') ? null : config;
}

function listCode(dir: string): string[] {
  const counts = (name: string): boolean => !/^(\.|node_modules$)/.test(name);
  return walkFiles(dir, { enters: counts, directoriesMax })
    .filter(({ name }) => counts(name) && /(?<!\.d)\.[cm]?[jt]sx?$/.test(name))
    .map(({ path }) => path)
    .toArray();
}

export const stemOf = (path: string): string => path.replace(/\.[cm]?[jt]sx?$/, '');

/** Imports can widen the root, so without `rootDir` a source at any depth counts. */
export function mayCompile(dir: string, { compilerOptions = {} }: TsConfig, path: string): boolean {
  const { outDir, rootDir, noEmit } = compilerOptions;
  const inOutput = posix.relative(`/${outDir ?? ''}`, `/${stemOf(path)}`);
  if (noEmit || inOutput.startsWith('..')) return false;
  const root = outDir === undefined ? '.' : rootDir;
  if (root?.startsWith('..')) return true;
  const sources = listCode(dir).map(stemOf);
  return [inOutput, posix.join(inOutput, 'index')].some((stem) =>
    root === undefined
      ? sources.some((source) => `/${source}`.endsWith(`/${stem}`) || stem.endsWith(`/${source}`))
      : sources.includes(posix.join(root, stem)),
  );
}

/** Without `rootDir`, one file such as prisma.config.ts moves the whole output of src into a subdirectory. */
export function movedByCompiler(dir: string, config: TsConfig, path: string): string | undefined {
  const { outDir, rootDir } = config.compilerOptions ?? {};
  if (outDir === undefined || (rootDir !== undefined && posix.join(rootDir, '.') !== '.')) return undefined;
  const { files = [], include = config.files ? [] : ['*'], exclude = [outDir] } = config;
  const matcherOf = (patterns: string[]) => ignore().add(patterns.map((pattern) => posix.join('/', pattern)));
  const included = matcherOf([...files, ...include]);
  const excluded = matcherOf(exclude).add(readProjectFile(dir, '.gitignore'));
  const sources = listCode(dir)
    .filter((file) => /tsx?$/.test(file) && included.ignores(file) && !excluded.ignores(file))
    .map(stemOf);
  const inOutput = posix.relative(`/${outDir}`, `/${path}`);
  const isFromSrc = sources.includes(`src/${stemOf(inOutput)}`) && !sources.includes(stemOf(inOutput));
  const isRootAtTop = rootDir !== undefined || sources.some((source) => !source.startsWith('src/'));
  return isFromSrc && isRootAtTop ? posix.join(outDir, 'src', inOutput) : undefined;
}
