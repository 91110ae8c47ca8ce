#!/usr/bin/env node
/** Stamps a build with version.json, which holds its tree hash and metadata. */
import { execFile } from 'node:child_process';
import { chmod, lstat, open, readdir, readFile, rename, rm } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { hashTree, TreeError } from '../src/release/tree-hash.js';
import { isMain, messageOf } from './script-support.js';

const repo = dirname(dirname(fileURLToPath(import.meta.url)));
const help = `Usage: node scripts/write-version.js [DIR]

Stamps the build in DIR (default: dist) with DIR/version.json: buildHash (SHA-256 over every entry of the
tree except version.json), builtAt, gitCommit, version, protocol {min, max} and node. Also copies
claudecluster.needs {protocol, from, through} and claudecluster.host from DIR/package.json, if present.
Makes the files read-only first, because their modes are part of the hash.
Version, protocol and Node.js range come from DIR/package.json, else from DIR's earlier stamp, else from this
repository; the commit from the git work tree that DIR is in, else from the earlier stamp, else from this one.
Prints one JSON line. Exit codes: 0 stamped, 1 failed, 2 usage.
`;

/**
 * A JSON object, or {} when there is no such file or it holds something else.
 * @param {string} file
 */
async function readObject(file) {
  try {
    const value = JSON.parse(await readFile(file, 'utf8'));
    return typeof value === 'object' && value !== null && !Array.isArray(value) ? value : {};
  } catch {
    return {};
  }
}

/** @param {string} dir */
async function commitOf(dir) {
  try {
    const { stdout } = await promisify(execFile)('git', ['-C', dir, 'rev-parse', '--short', 'HEAD']);
    return stdout.trim() || undefined;
  } catch {
    return undefined; // No git, or no work tree.
  }
}

/** @param {unknown} value */
const text = (value) => (typeof value === 'string' && value !== '' ? value : undefined);

/** @param {{ min: number, max: number }} [value] As read from a file, so it may be anything. */
function range(value) {
  const { min = Number.NaN, max = Number.NaN } = value ?? {};
  return Number.isInteger(min) && Number.isInteger(max) && min >= 0 && min <= max ? { min, max } : undefined;
}

/**
 * Makes the files read-only, without following links. Modes are part of the hash, so this happens at build time:
 * nodes of every version then have the same files under the same hash.
 * @param {Buffer} dir
 */
async function takeWriteBits(dir) {
  for (const name of await readdir(dir, { encoding: 'buffer' })) {
    const path = Buffer.concat([dir, Buffer.from('/'), name]);
    const stats = await lstat(path);
    if (stats.isDirectory()) await takeWriteBits(path);
    else if (stats.isFile() && (stats.mode & 0o222) !== 0) await chmod(path, stats.mode & 0o7777 & ~0o222);
  }
}

/**
 * Replaces a file atomically: write a temporary file, fsync, rename.
 * @param {string} file
 * @param {string} content
 */
async function replaceFile(file, content) {
  const temporary = `${file}.${process.pid}.tmp`;
  try {
    const handle = await open(temporary, 'w', 0o444);
    try {
      await handle.chmod(0o444);
      await handle.writeFile(content);
      await handle.sync();
    } finally {
      await handle.close();
    }
    await rename(temporary, file);
  } catch (thrown) {
    await rm(temporary, { force: true });
    throw thrown;
  }
}

/**
 * Stamps `dir` and returns the stamp. `now` is for builtAt (default: the present time), which is not part of the hash.
 * Throws an Error with code 'release-invalid' for a tree that cannot be a release.
 * @param {string} dir
 */
export async function writeVersion(dir, now = new Date()) {
  const target = resolve(dir);
  // Validate first, so that a rejected tree stays unchanged.
  await hashTree(target);
  await takeWriteBits(Buffer.from(target));
  const { hash } = await hashTree(target);
  const stampFile = join(target, 'version.json');
  const [own, earlier, repository] = await Promise.all(
    [join(target, 'package.json'), stampFile, join(repo, 'package.json')].map(readObject),
  );
  /** @type {import('../src/ports/release-info.ts').VersionInfo} */
  const version = {
    buildHash: hash,
    builtAt: now.toISOString(),
    gitCommit: (await commitOf(target)) ?? text(earlier.gitCommit) ?? (await commitOf(repo)) ?? 'unknown',
    version: text(own.version) ?? text(earlier.version) ?? text(repository.version) ?? '0.0.0',
    protocol: range(own.claudecluster?.protocol) ??
      range(earlier.protocol) ??
      range(repository.claudecluster?.protocol) ?? { min: 1, max: 1 },
    node: text(own.engines?.node) ?? text(earlier.node) ?? text(repository.engines?.node) ?? '*',
  };
  // The build's requirements on nodes. Only the build knows them, so the repository is no fallback.
  const needs = own.claudecluster?.needs ?? earlier.needs;
  if (needs !== undefined) version.needs = needs;
  // The required host contract, for preflight. The import checks it again in the hashed tree.
  const host = own.claudecluster?.host ?? earlier.host;
  if (Number.isInteger(host) && host >= 0) version.host = host;
  await replaceFile(stampFile, `${JSON.stringify(version, null, 2)}\n`);
  return version;
}

/** @param {string[]} argv */
async function main(argv) {
  if (argv.includes('--help') || argv.includes('-h')) {
    process.stdout.write(help);
    return 0;
  }
  const dirs = argv[0] === '--' ? argv.slice(1) : argv;
  const flag = argv[0] === '--' ? undefined : dirs.find((word) => word.startsWith('-'));
  if (dirs.length > 1 || flag !== undefined) {
    process.stderr.write(
      `write-version: ${flag === undefined ? 'one directory at most' : `unknown option ${flag}`}\n\n${help}`,
    );
    return 2;
  }
  try {
    process.stdout.write(`${JSON.stringify(await writeVersion(dirs[0] ?? 'dist'))}\n`);
    return 0;
  } catch (thrown) {
    const next = thrown instanceof TreeError ? thrown.detail.next : undefined;
    process.stderr.write(`write-version: ${messageOf(thrown)}${next ? `\n  next: ${next}` : ''}\n`);
    return 1;
  }
}

if (isMain(import.meta.url)) process.exitCode = await main(process.argv.slice(2));
