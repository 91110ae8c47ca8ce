#!/usr/bin/env node
/**
 * Builds a release: two bundles that need only Node.js, the web page, and the files that libraries load at run time.
 * The hash names the release, so the same source yields the same bytes and modes in any directory and under any umask.
 */
import { realpathSync } from 'node:fs';
import { chmod, cp, lstat, mkdir, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build as esbuild } from 'esbuild';
import { nodeTarget, oldestNode, packChunks, withLazyBuiltins, withLoader } from './lib/chunks.js';
import { bundleProtoFiles, smallerZod } from './lib/patch-libraries.js';
import { isMain, messageOf, readOptions } from './script-support.js';
import { writeVersion } from './write-version.js';

/** @import { BuildOptions } from 'esbuild' */

/**
 * @typedef {object} Entry
 * @property {string} entry The source file, relative to the repository.
 * @property {string} outfile
 * @property {boolean} [inBrowser]
 * @property {boolean} [shebang] It becomes an executable that loads its code in chunks.
 * @property {boolean} [cached] It becomes one chunk, whose loader keeps the compiled code in NODE_COMPILE_CACHE.
 * @property {boolean} [lazy] It loads the costly builtins only if it uses them.
 */

/**
 * @typedef {object} ReleaseParts
 * @property {object} packageInfo What the bundle knows of package.json.
 * @property {Map<string, string>} copies The files to copy (path in the release → source).
 */

const defaultRepo = dirname(dirname(fileURLToPath(import.meta.url)));
const help = `Usage: node scripts/build.js [--out DIR] [--repo DIR]

Bundles src/cli/main.ts to DIR/index.js and DIR/chunks.txt, and src/guard/trial/guard-main.ts to DIR/guard.js (default
DIR: dist), with the .proto files and the browser assets (DIR/page), and stamps the result.
DIR is replaced only if the build succeeds.
Exit codes: 0 built, 1 failed, 2 usage.
`;

/** @type {(parts: ReleaseParts) => BuildOptions} */
const forNode = ({ packageInfo, copies }) => ({
  platform: 'node',
  target: nodeTarget,
  format: 'cjs',
  // Leaves a third less to parse at each start of a node command. Identifiers are kept for stack traces.
  minifyWhitespace: true,
  minifySyntax: true,
  define: {
    CLAUDECLUSTER_BUNDLED: 'true',
    // CommonJS has no import.meta. Source may use it only if CLAUDECLUSTER_BUNDLED is undefined.
    'import.meta.url': '"file:///bundled"',
    CLAUDECLUSTER_PACKAGE: JSON.stringify(JSON.stringify(packageInfo)),
  },
  plugins: [bundleProtoFiles(copies), smallerZod],
});

/**
 * Browser assets are fully minified.
 * @type {BuildOptions}
 */
const forBrowsers = { platform: 'browser', target: 'es2022', format: 'iife', minify: true, charset: 'utf8' };

/** @type {BuildOptions} */
const inChunks = { format: 'esm', splitting: true, outdir: 'dist', entryNames: 'index', chunkNames: 'chunk-[hash]' };

/**
 * Bundles one entry point. Returns the directories of the bundled packages, relative to `repo`.
 * @param {Entry & ReleaseParts & { repo: string }} options
 */
async function bundle({ repo, entry, outfile, inBrowser, shebang, cached, lazy, ...own }) {
  const result = await esbuild({
    ...(inBrowser ? forBrowsers : forNode(own)),
    entryPoints: [entry],
    ...(shebang ? inChunks : { outfile }),
    write: false,
    absWorkingDir: repo,
    bundle: true,
    legalComments: 'none',
    sourcemap: false,
    metafile: true,
    // Names of modules appear in the output: they must not depend on where a linked node_modules really is.
    preserveSymlinks: true,
    // Directives such as TypeScript's paths are not for the bundle, and a stray tsconfig above must not matter.
    tsconfigRaw: '{}',
    logLevel: 'warning',
    logOverride: { 'empty-import-meta': 'error', 'unsupported-dynamic-import': 'error' },
  });
  const name = basename(outfile, '.js');
  const asOneChunk = () => withLoader(name, [{ name, code: result.outputFiles[0]?.text ?? '' }], `${name}.txt`);
  const packed = shebang ? await packChunks(result) : cached ? await asOneChunk() : null;
  const files =
    packed === null
      ? result.outputFiles
      : [
          { path: outfile, text: packed.loader },
          { path: join(dirname(outfile), packed.file), text: packed.chunks },
        ];
  for (const { path, text } of files) {
    if (text.includes(repo)) throw new Error(`${path} holds the path ${repo}: the build would not be reproducible`);
    await mkdir(dirname(path), { recursive: true });
    await writeFile(path, lazy ? withLazyBuiltins(text) : text);
  }
  return Object.keys(result.metafile.inputs).flatMap(
    (input) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(input)?.[0] ?? [],
  );
}

/**
 * Returns the licence texts of the bundled packages.
 * @param {string} repo
 * @param {string[]} packages
 */
async function licensesOf(repo, packages) {
  const parts = [];
  for (const dir of [...new Set(packages)].sort()) {
    const at = join(repo, dir);
    const { name, version, license } = JSON.parse(await readFile(join(at, 'package.json'), 'utf8'));
    const file = (await readdir(at)).sort().find((one) => /^licen[cs]e/i.test(one));
    const text = file === undefined ? 'The package includes no licence text.' : await readFile(join(at, file), 'utf8');
    parts.push(`${name} ${version}: ${license}\n\n${text.trim()}\n`);
  }
  return parts.join(`\n${'-'.repeat(80)}\n\n`);
}

/**
 * Sets fixed file modes, so that the umask does not affect the hash.
 * @param {string} dir
 * @param {string[]} executable
 */
async function normaliseModes(dir, executable) {
  await chmod(dir, 0o755);
  for (const entry of await readdir(dir, { withFileTypes: true })) {
    const path = join(dir, entry.name);
    if (entry.isDirectory()) await normaliseModes(path, []);
    else await chmod(path, executable.includes(entry.name) ? 0o555 : 0o444);
  }
}

/**
 * Refuses to replace a directory that a node runs from.
 * @param {string} out
 */
async function checkTarget(out) {
  const stats = await lstat(out).catch(() => null);
  if (stats?.isSymbolicLink()) {
    throw new Error(
      `${out} is a link: it looks like the live release of a node. Build elsewhere (--out DIR) and update to it`,
    );
  }
}

/**
 * @param {string} directory
 * @param {{ repo: string, entries: Entry[] }} source
 */
async function fill(directory, { repo, entries }) {
  const manifest = JSON.parse(await readFile(join(repo, 'package.json'), 'utf8'));
  const { name, version, claudecluster } = manifest;
  const engines = { node: `>=${oldestNode}` };
  const packageInfo = { name, version, protocol: claudecluster.protocol, node: engines.node };
  const copies = new Map([
    ['proto/claudecluster.proto', join(repo, 'proto', 'claudecluster.proto')],
    // The hashes of the release's Node.js runtimes. scripts/package.js checks them against the ones that it ships.
    ['runtime.json', join(repo, 'packaging', 'runtime.json')],
  ]);
  const packages = [];
  for (const { outfile, ...entry } of entries) {
    packages.push(...(await bundle({ repo, ...entry, outfile: join(directory, outfile), packageInfo, copies })));
  }
  await writeFile(join(directory, 'licenses.txt'), await licensesOf(repo, packages));
  for (const [to, from] of copies) {
    await mkdir(dirname(join(directory, to)), { recursive: true });
    await cp(from, join(directory, to), { recursive: true });
  }
  const own = { name, version, private: true, type: 'commonjs', engines, claudecluster };
  await writeFile(join(directory, 'package.json'), `${JSON.stringify(own, null, 2)}\n`);
  await normaliseModes(
    directory,
    entries.filter(({ shebang }) => shebang).map(({ outfile }) => outfile),
  );
}

/** @type {Entry[]} */
const releaseEntries = [
  { entry: 'src/cli/main.ts', outfile: 'index.js', shebang: true },
  { entry: 'src/guard/trial/guard-main.ts', outfile: 'guard.js', shebang: false },
  { entry: 'src/web/ui/in-browser/main.ts', outfile: 'page/page.js', inBrowser: true },
  { entry: 'src/web/ui/in-browser/page.css', outfile: 'page/page.css', inBrowser: true },
];

/** Builds `repo` into `out` and returns the stamp. The build is renamed into place, so `out` is never partial. */
export async function buildRelease({
  repo = defaultRepo,
  out = join(defaultRepo, 'dist'),
  entries = releaseEntries,
} = {}) {
  const source = realpathSync(repo);
  const target = resolve(out);
  await checkTarget(target);
  const fresh = `${target}.new-${process.pid}`;
  const old = `${target}.old-${process.pid}`;
  try {
    await rm(fresh, { recursive: true, force: true });
    await mkdir(fresh, { recursive: true });
    await fill(fresh, { repo: source, entries });
    const version = await writeVersion(fresh);
    await rename(target, old).catch((thrown) => {
      if (thrown.code !== 'ENOENT') throw thrown;
    });
    await rename(fresh, target);
    return version;
  } finally {
    await rm(fresh, { recursive: true, force: true });
    await rm(old, { recursive: true, force: true });
  }
}

/** @param {string[]} argv */
async function main(argv) {
  if (argv.includes('--help') || argv.includes('-h')) {
    process.stdout.write(help);
    return 0;
  }
  const options = readOptions(argv, ['out', 'repo']);
  if (options === null) {
    process.stderr.write(help);
    return 2;
  }
  try {
    const repo = options.repo ?? defaultRepo;
    const version = await buildRelease({ repo, out: options.out ?? join(repo, 'dist') });
    process.stdout.write(`${JSON.stringify(version)}\n`);
    return 0;
  } catch (thrown) {
    process.stderr.write(`build: ${messageOf(thrown)}\n`);
    return 1;
  }
}

if (isMain(import.meta.url)) process.exitCode = await main(process.argv.slice(2));
