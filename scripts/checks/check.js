// `npm run check`: lint, types, and the unit tests that a change affects.
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { build } from 'esbuild';
import { isMain, messageOf } from '../script-support.js';
import { filesChangedSince, treeOf } from './changes.js';
import { runCi } from './ci.js';
import { checkPlan } from './parts.js';
import { interruption, root } from './run-part.js';
import { unitTestFiles } from './unit-tests.js';

const help = `Usage: npm run check -- [lint] [types] [unit] [options]

Runs the lint, the type check, and the unit tests that the uncommitted changes affect. Without such changes, it takes
those of the last commit. The output of each part is in .cache/check.

  --since COMMIT  takes all changes after COMMIT
  --list          runs nothing, and prints the affected files of tests

Exit codes: 0 passed, 1 failed or interrupted, 2 usage.`;

/** Every test depends on these without importing them. */
const configuration = [
  'package.json',
  'package-lock.json',
  'tsconfig.json',
  'vitest.config.ts',
  'test/support/suites.ts',
  'test/support/temp-root.ts',
];

// Imports do not show which files a test reads or starts, so its text has to tell.
const readsSources = /^(?!.*(packaging|contrib)\/).*import\.meta\.|repositoryPaths/m;
const readsOtherFiles = /repoRoot|\/manual\.ts'|\b(docs|contrib|packaging)\/|\.proto\b/;

/** Returns the files that import each file. esbuild needs a tenth of the time of `vitest related`. */
async function readImporters() {
  const { metafile } = await build({
    entryPoints: unitTestFiles(),
    absWorkingDir: root,
    bundle: true,
    splitting: true,
    platform: 'node',
    format: 'esm',
    packages: 'external',
    outdir: 'unused',
    write: false,
    metafile: true,
    logLevel: 'silent',
  });
  /** @type {Map<string, string[]>} */
  const importers = new Map([['proto/claudecluster.proto', ['src/api/proto.ts']]]);
  for (const [file, { imports }] of Object.entries(metafile.inputs)) {
    for (const { path } of imports) importers.set(path, [...(importers.get(path) ?? []), file]);
  }
  return importers;
}

/**
 * Returns the files of unit tests that import a changed file, also through others. Rejects if a source does not parse.
 * @param {string[]} changed Paths relative to the clone.
 */
export async function affectedTests(changed) {
  if (changed.some((file) => configuration.includes(file))) return unitTestFiles();
  const importers = await readImporters();
  const isOnlySource = changed.every((file) => /^(src|sim|test|bench)\/.*\.ts$/.test(file));
  const readers = [...unitTestFiles(readsSources), ...(isOnlySource ? [] : unitTestFiles(readsOtherFiles))];
  // The loop also visits the files that it adds.
  const affected = new Set([...changed, ...readers]);
  for (const file of affected) for (const importer of importers.get(file) ?? []) affected.add(importer);
  return unitTestFiles().filter((file) => affected.has(file));
}

/**
 * Returns the exit code. Throws an Error for wrong arguments.
 * @param {string[]} args
 */
async function check(args) {
  const { values, positionals } = parseArgs({
    args,
    allowPositionals: true,
    options: { since: { type: 'string' }, list: { type: 'boolean' }, help: { type: 'boolean' } },
  });
  if (values.help) {
    console.log(help);
    return 0;
  }
  const since = values.since ?? (treeOf(root).isModified ? 'HEAD' : 'HEAD~1');
  const tests = await affectedTests(filesChangedSince(root, since)).catch((thrown) => {
    console.error(`check: the sources have an error. ${messageOf(thrown)}`);
    return null;
  });
  if (tests === null) return 1;
  if (values.list) {
    console.log(tests.join('\n'));
    return 0;
  }
  console.log(`The changes after ${since} affect ${tests.length} files of unit tests.`);
  const logs = join(root, '.cache/check');
  return runCi(positionals, { plan: checkPlan(tests), logs, signal: interruption(), print: console.log });
}

if (isMain(import.meta.url)) {
  process.exitCode = await check(process.argv.slice(2)).catch((thrown) => {
    console.error(`check: ${messageOf(thrown)}`);
    return 2;
  });
}
