// Fetches the Node.js runtimes for packages from the npm registry, verified against packaging/package-lock.json.
import { execFile } from 'node:child_process';
import { hash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { runtimeArchive } from '../../src/release/runtime-archive.js';

const run = promisify(execFile);
const root = fileURLToPath(new URL('../..', import.meta.url));

/**
 * Maps Debian's architecture names to npm's.
 * @type {Record<string, string>}
 */
const npmNames = { amd64: 'x64', arm64: 'arm64' };
export const architectures = Object.keys(npmNames);

/**
 * The package's two versions of Node.js (docs/internals/design/hosts.md): the path below its directory, the name in the
 * lock file, and the file with the hashes of the binaries.
 */
const bundled = {
  26: { path: 'node', alias: 'node', hashes: 'runtime.json' },
  24: { path: 'bin/node', alias: 'node24', hashes: 'runtime-24.json' },
};

/** @typedef {keyof typeof bundled} Major */

/** @type {Major[]} */
export const majors = [26, 24];

/** @param {string} name */
const readPinned = (name) => JSON.parse(readFileSync(join(root, 'packaging', name), 'utf8'));

/**
 * Returns the npm package that has this Node.js, the hash of its binary, and its path below the package's directory.
 * @param {string} arch
 * @param {Major} [major]
 * @returns {import('../../src/release/runtime-archive.js').RuntimePackage & { sha256: string, path: string }}
 */
export function runtimePackage(arch, major = 26) {
  const { path, alias, hashes } = bundled[major];
  const platform = `linux-${npmNames[arch]}`;
  const { version, integrity } = readPinned('package-lock.json').packages[`node_modules/${alias}-${platform}`];
  return { name: `node-${platform}`, version, integrity, sha256: readPinned(hashes)[platform], path };
}

/**
 * Returns the SHA-256 of the Node.js that the release in `dir` runs on. Throws unless the package has that one.
 * @param {string} arch
 * @param {string} dir
 * @returns {string}
 */
export function runtimeHash(arch, dir) {
  const named = JSON.parse(readFileSync(join(dir, 'runtime.json'), 'utf8'))[`linux-${npmNames[arch]}`];
  if (named === runtimePackage(arch).sha256) return named;
  throw new Error(`the release in ${dir} names another Node.js than packaging/runtime.json: build it again`);
}

export const runtimeCache = join(root, 'node_modules', '.cache', 'runtimes');

/**
 * Fetches the `node` binary and caches it in node_modules/.cache. Throws if it does not match its pinned hashes.
 * @param {string} arch
 * @param {Major} [major]
 * @returns {Promise<string>} its path
 */
export async function nodeFor(arch, major = 26) {
  const runtime = runtimePackage(arch, major);
  const home = join(runtimeCache, `${runtime.name}-${runtime.version}`);
  const file = join(home, 'package', 'bin', 'node');
  if (!existsSync(file)) await unpack(runtime, home);
  const seen = hash('sha256', readFileSync(file));
  if (seen === runtime.sha256) return file;
  const remedy = `put it into packaging/${bundled[major].hashes}`;
  throw new Error(`Node.js of ${runtime.name}@${runtime.version} has the hash ${seen}: ${remedy}`);
}

/**
 * @param {import('../../src/release/runtime-archive.js').RuntimePackage} runtime
 * @param {string} home
 */
async function unpack(runtime, home) {
  const packed = await runtimeArchive(runtime, runtimeCache);
  const fresh = `${home}.${process.pid}`;
  mkdirSync(fresh, { recursive: true });
  try {
    await run('tar', ['-xzf', packed, '-C', fresh, 'package/bin/node', 'package/LICENSE']);
    if (!existsSync(home)) renameSync(fresh, home);
  } finally {
    rmSync(fresh, { recursive: true, force: true });
  }
}
