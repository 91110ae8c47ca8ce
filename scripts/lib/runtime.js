// Fetches the Node.js runtime for packages from the npm registry, verified against packaging/package-lock.json.
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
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
 * Returns the SHA-256 of the `node` binary. Throws if runtime.json of the release in `dir` has a different one.
 * @param {string} arch
 * @param {string} dir
 * @returns {Promise<string>}
 */
export async function runtimeHash(arch, dir) {
  const platform = `linux-${npmNames[arch]}`;
  const seen = createHash('sha256')
    .update(readFileSync(await nodeFor(arch)))
    .digest('hex');
  const named = JSON.parse(readFileSync(join(dir, 'runtime.json'), 'utf8'))[platform];
  if (seen === named) return seen;
  throw new Error(
    `Node.js for ${platform} in packaging/package-lock.json has the hash ${seen}: put it into packaging/runtime.json`,
  );
}

/**
 * Returns the npm package that has the architecture's Node.js.
 * @param {string} arch
 * @returns {import('../../src/release/runtime-archive.js').RuntimePackage}
 */
export function runtimePackage(arch) {
  const name = `node-linux-${npmNames[arch]}`;
  const lock = JSON.parse(readFileSync(join(root, 'packaging', 'package-lock.json'), 'utf8'));
  const { version, integrity } = lock.packages[`node_modules/${name}`];
  return { name, version, integrity };
}

export const runtimeCache = join(root, 'node_modules', '.cache', 'runtimes');

/**
 * Fetches the `node` binary and caches it in node_modules/.cache. Throws if it does not match the lock file.
 * @param {string} arch
 * @returns {Promise<string>} its path
 */
export async function nodeFor(arch) {
  const runtime = runtimePackage(arch);
  const home = join(runtimeCache, `${runtime.name}-${runtime.version}`);
  const file = join(home, 'package', 'bin', 'node');
  if (existsSync(file)) return file;
  const packed = await runtimeArchive(runtime, runtimeCache);
  const fresh = `${home}.${process.pid}`;
  mkdirSync(fresh, { recursive: true });
  try {
    await run('tar', ['-xzf', packed, '-C', fresh, 'package/bin/node', 'package/LICENSE']);
    if (!existsSync(home)) renameSync(fresh, home);
  } finally {
    rmSync(fresh, { recursive: true, force: true });
  }
  return file;
}
