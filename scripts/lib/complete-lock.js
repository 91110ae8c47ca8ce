#!/usr/bin/env node
// `node scripts/lib/complete-lock.js [--check]`: run this after `npm install`. It adds to package-lock.json the
// optional packages of other platforms that the registry lacked. Without them, `npm ci` rejects the lock file on every
// platform.
import { readFileSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

const file = fileURLToPath(new URL('../../package-lock.json', import.meta.url));

const cpus = /(?:^|-)(arm64|x64|ia32|arm|ppc64|riscv64|s390x)(?:-|$)/;
const systems = /(?:^|-)(android|darwin|linux|win32|freebsd|openharmony)(?:-|$)/;
const libcs = /-(musl|gnu)$/;

/**
 * Returns the lock entry of a platform-specific package. The platform comes from its name.
 * @param {string} name
 * @param {string} version
 * @param {boolean | undefined} dev
 */
function entryFor(name, version, dev) {
  const cpu = cpus.exec(name)?.[1];
  const os = systems.exec(name)?.[1];
  const libc = libcs.exec(name)?.[1];
  return {
    version,
    ...(cpu ? { cpu: [cpu] } : {}),
    ...(dev ? { dev } : {}),
    ...(libc ? { libc: [libc === 'gnu' ? 'glibc' : 'musl'] } : {}),
    optional: true,
    ...(os ? { os: [os] } : {}),
  };
}

/**
 * Entries that the lock lacks, by their path in node_modules.
 * @param {Record<string, { optionalDependencies?: Record<string, string>, dev?: boolean }>} packages
 */
function missingEntries(packages) {
  /** @type {Record<string, object>} */
  const missing = {};
  for (const [path, { optionalDependencies = {}, dev }] of Object.entries(packages)) {
    for (const [name, version] of Object.entries(optionalDependencies)) {
      const top = `node_modules/${name}`;
      if (packages[top] === undefined && packages[`${path}/${top}`] === undefined) {
        missing[top] = entryFor(name, version, dev);
      }
    }
  }
  return missing;
}

function main() {
  const lock = JSON.parse(readFileSync(file, 'utf8'));
  const missing = missingEntries(lock.packages);
  const names = Object.keys(missing);
  if (names.length === 0) return;
  if (process.argv.includes('--check')) {
    console.error(`package-lock.json lacks ${names.length} optional packages, so npm ci rejects it: ${names[0]}, …`);
    console.error('run `node scripts/lib/complete-lock.js` and commit the result');
    process.exitCode = 1;
    return;
  }
  const all = Object.entries({ ...lock.packages, ...missing }).toSorted(([a], [b]) => (a < b ? -1 : 1));
  writeFileSync(file, `${JSON.stringify({ ...lock, packages: Object.fromEntries(all) }, null, 2)}\n`);
  console.error(`package-lock.json: ${names.length} optional packages of other platforms added`);
}

main();
