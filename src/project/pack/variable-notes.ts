/** Names the variables whose absence no health check notices. A note never has a value. */

import { existsSync } from 'node:fs';
import { join, posix } from 'node:path';
import { wholeScript } from '../../services/build-script.ts';
import type { BuildSettings } from '../manifest/build-fields.ts';
import { namesText } from '../manifest/field-types.ts';
import { commandsOf, type Manifest } from '../manifest/manifest.ts';
import { readPackageJson, readProjectFile } from '../manifest/project.ts';
import { type Draft, follow } from './draft.ts';

/** Returns the names of the service's secrets. */
type ListSecrets = () => Promise<string[]>;

/** Bundlers copy the variables with these prefixes into the pages. */
export const publicPrefix = /^(VITE|NEXT_PUBLIC|REACT_APP|VUE_APP|GATSBY|EXPO_PUBLIC|NUXT_ENV|NG_APP|PUBLIC)_/;
/** In other projects, PUBLIC_URL or PUBLIC_KEY is an ordinary variable. */
const readersOfPublic = ['@sveltejs/kit', 'astro', '@rsbuild/core', '@builder.io/qwik'];
/** The files that bundlers read for production. */
const envFiles = ['.env', '.env.local', '.env.production', '.env.production.local'];

const assignedIn = (text: string): string[] => text.match(/\b\w+(?==)/g) ?? [];

/** It also consumes the values, because a quoted one may have several lines. */
const namesInEnvFile = (text: string): string[] =>
  [...text.matchAll(/^[ \t]*(?:export[ \t]+)?(\w{1,128})[ \t]*(?:=|: )[ \t]*(?:"[^"]*"|'[^']*'|.*)/gm)].map(
    ([, name = '']) => name,
  );

/**
 * A build without such a variable succeeds, and its pages have `undefined`.
 * @param home the path of the project in the source
 */
export async function notesOnPublicVariables(
  draft: Draft,
  home: string,
  manifest: Manifest,
  build: BuildSettings,
  listSecrets: ListSecrets,
): Promise<string[]> {
  const { root, entries } = draft;
  // A project may have its pages in a subdirectory, such as client.
  const dirs = [...entries.keys()]
    .filter((path) => posix.basename(path) === 'package.json' && (home === '' || path.startsWith(`${home}/`)))
    .map(posix.dirname);
  if (dirs.length === 0) return [];
  const packages = dirs.flatMap((dir) => readPackageJson(join(root, dir)) ?? []);
  const readsPublic = packages.some((one) =>
    readersOfPublic.some((name) => name in { ...one.dependencies, ...one.devDependencies }),
  );
  const files = [...new Set([...dirs, '.'])].flatMap((dir) => envFiles.map((name) => posix.join(dir, name)));
  const namesIn = (file: string): string[] => namesInEnvFile(readProjectFile(root, file));
  const settled = new Set([
    ...Object.keys(manifest.env),
    ...build.secrets,
    ...[wholeScript(build), ...packages.map(({ scripts }) => scripts?.build ?? '')].flatMap(assignedIn),
    ...files.filter((file) => follow(draft, file) !== null).flatMap(namesIn),
  ]);
  const notes: string[] = [];
  const report = (names: string[], place: string, remedy: (missing: string[]) => string): void => {
    const isPublic = (name: string): boolean => publicPrefix.test(name) && (readsPublic || !name.startsWith('PUBLIC_'));
    const missing = [...new Set(names)].filter((name) => isPublic(name) && !settled.has(name));
    for (const name of missing) settled.add(name);
    if (missing.length > 0)
      notes.push(
        `The build does not get ${namesText(missing)} from ${place}, so pages may have "undefined" instead. ${remedy(missing)}.`,
      );
  };
  const inEnv = (names: string[]): string =>
    `Add to the manifest's \`env\`: ${names.map((name) => `\`${name}: VALUE\``).join(', ')}`;
  report(
    await listSecrets(),
    'the secrets',
    (names) => `Write \`buildSecrets: [${[...build.secrets, ...names].join(', ')}]\` in the manifest`,
  );
  report(Object.keys({ ...manifest.expand, ...manifest.web?.env }), '`expand` or `processes`', inEnv);
  for (const file of files) report(namesIn(file), `${file}, which is not uploaded`, inEnv);
  return notes;
}

/** In `echo $(git describe)`, git fails and the build goes on. */
export function notesOnGit(project: string, script: string): string[] {
  const { prebuild, build, postbuild } = readPackageJson(project)?.scripts ?? {};
  const text = [script, ...(/\bbuild\b/.test(script) ? [prebuild, build, postbuild] : [])].join('\n');
  const [call] = /\bgit (rev-parse|rev-list|describe|log|show)\b/.exec(text) ?? [];
  if (call === undefined || /CLAUDECLUSTER_(COMMIT|VERSION)|\bgit (clone|init)\b/.test(text)) return [];
  return [
    `The build calls \`${call}\`, but its source has no .git. Use $CLAUDECLUSTER_COMMIT or $CLAUDECLUSTER_VERSION.`,
  ];
}

export const startsNode = (line: string): boolean =>
  /(^|[\s;/])(node|np[mx]|pnpm|yarn|bun)(\s|$)|node_modules\/\.bin/.test(line);

export async function notesOnNodeEnv(project: string, manifest: Manifest, listSecrets: ListSecrets): Promise<string[]> {
  const isUnset = commandsOf(manifest).some(({ field, argv, variables }) => {
    const line = argv.join(' ');
    const script = /\bstart$/.test(line) ? (readPackageJson(project)?.scripts?.start ?? '') : '';
    const names = [...variables, ...manifest.requires, ...assignedIn(`${line} ${script}`)];
    return /^(processes\..*\.)?run$/.test(field) && startsNode(line) && !names.includes('NODE_ENV');
  });
  if (!isUnset || !existsSync(join(project, 'package.json')) || (await listSecrets()).includes('NODE_ENV')) return [];
  return [
    'The manifest does not set NODE_ENV, so libraries such as Express show stack traces to visitors. Add `NODE_ENV: production` to `env`.',
  ];
}
