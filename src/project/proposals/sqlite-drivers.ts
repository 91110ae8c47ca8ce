/** Finds a driver of SQLite in the package lists and lock files of any language. */
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { namesIn, orElse } from '../../base/files.ts';
import { visible } from '../manifest/field-types.ts';
import { readPackageJson, readProjectFile, readStart } from '../manifest/project.ts';

const listBytesMax = 32 * 1024 ** 2;
const driver = /sqlite|libsql|exqlite/i;
const anyWord = /([\w@][\w./-]*)/g;

/**
 * By the name of a file: a pattern that captures its packages. Lock files also name optional dependencies that are not
 * installed, so their patterns match only the heads of entries.
 */
const packageLists: [RegExp, RegExp][] = [
  [/^(package-lock|npm-shrinkwrap)\.json$/, /node_modules\/((?:@[\w.-]+\/)?[\w.-]+)":\s*\{(?![^{}]*"dev":\s*true)/g],
  [/^pnpm-lock\.yaml$/, /^ {2}'?\/?(@?[\w./-]+)[@/]\d/gm],
  [/^yarn\.lock$/, /^"?(@?[\w./-]+)@/gm],
  [/^bun\.lock$/, /": \["(@?[\w./-]+)@/g],
  [/^(uv|poetry|pdm|Cargo)\.lock$/, /^name = "([\w.-]+)"/gm],
  [/^Gemfile\.lock$/, /^ {4}([\w-]+) \(/gm],
  [/^composer\.lock$/, /"name": "([\w./-]+)"/g],
  [/^(go\.mod|Cargo\.toml|composer\.json|deno\.(jsonc?|lock)|Pipfile\.lock|requirements\.txt)$/, anyWord],
  [/^(pom\.xml|build\.(gradle(\.kts)?|sbt)|gradle\.lockfile|deps\.edn|project\.clj)$/, anyWord],
  [/^(mix\.(exs|lock)|gleam\.toml|shard\.yml|pubspec\.yaml|Package\.swift|build\.zig\.zon)$/, anyWord],
  [/^packages\.lock\.json$|\.([cf]sproj|cabal|nimble)$/, anyWord],
];

/** Lock files can be larger than `readProjectFile` allows. Leaves out the lines that are comments. */
function readList(file: string): string {
  const stats = statSync(file);
  const text = stats.isFile() ? readStart(file, Math.min(stats.size, listBytesMax)).toString() : '';
  return text.replace(/^[ \t]*(#|\/\/).*/gm, '');
}

export const withoutTestGems = (gemfile: string): string =>
  gemfile.replace(/^group(?!.*production).*[\s\S]*?^end|^.*\bgroups?:(?!.*production).*/gm, '');

/** Returns the driver with its file. */
function findDriver(dir: string): string | undefined {
  const names = namesIn(dir);
  const forDevelopment = Object.keys(readPackageJson(dir)?.devDependencies ?? {});
  const gemfile = readProjectFile(dir, 'Gemfile');
  const isTestGem = (name: string): boolean => gemfile.includes(name) && !withoutTestGems(gemfile).includes(name);
  const isUsed = (name: string, file: string): boolean =>
    !name.startsWith('@types/') && !forDevelopment.includes(name) && !(file === 'Gemfile.lock' && isTestGem(name));
  for (const [fileName, pattern] of packageLists)
    for (const file of names.filter((name) => fileName.test(name))) {
      const text = orElse(() => readList(join(dir, file)), '');
      if (!driver.test(text)) continue;
      const found = [...text.matchAll(pattern)].find(([, name = '']) => driver.test(name) && isUsed(name, file))?.[1];
      if (found !== undefined) return `${visible(found)} in ${visible(file)}`;
    }
  return undefined;
}

/** An indirect dependency may be unused, and its file is unknown, so this is a note and no offer. */
export function notesOnSqlite(dir: string): string[] {
  const found = findDriver(dir);
  if (found === undefined) return [];
  return [
    `The project depends on SQLite (${found}). A release is read-only, so if it keeps a database file, list that file's directory under \`data\`.`,
  ];
}
