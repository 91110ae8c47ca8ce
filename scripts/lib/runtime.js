// Fetches the Node.js runtime for packages from the npm registry, verified against packaging/package-lock.json.
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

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
 * Fetches the `node` binary and caches it in node_modules/.cache. Throws if it does not match the lock file.
 * @param {string} arch
 * @returns {Promise<string>} its path
 */
export async function nodeFor(arch) {
  const name = `node-linux-${npmNames[arch]}`;
  const lock = JSON.parse(readFileSync(join(root, 'packaging', 'package-lock.json'), 'utf8'));
  const { version, integrity } = lock.packages[`node_modules/${name}`];
  const home = join(root, 'node_modules', '.cache', 'runtimes', `${name}-${version}`);
  const file = join(home, 'package', 'bin', 'node');
  if (existsSync(file)) return file;
  const fresh = `${home}.${process.pid}`;
  mkdirSync(fresh, { recursive: true });
  try {
    const { stdout } = await run('npm', ['pack', '--silent', '--pack-destination', fresh, `${name}@${version}`]);
    const packed = join(fresh, stdout.trim().split('\n').at(-1) ?? '');
    const seen = `sha512-${createHash('sha512').update(readFileSync(packed)).digest('base64')}`;
    if (seen !== integrity)
      throw new Error(`${name}@${version} does not match packaging/package-lock.json: got ${seen}`);
    await run('tar', ['-xzf', packed, '-C', fresh, 'package/bin/node', 'package/LICENSE']);
    rmSync(packed);
    if (!existsSync(home)) renameSync(fresh, home);
  } finally {
    rmSync(fresh, { recursive: true, force: true });
  }
  return file;
}
