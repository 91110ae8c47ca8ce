#!/usr/bin/env node
// Runs shellcheck on the shell scripts of the repository. Exit codes: 0 no findings, 1 findings, 2 no shellcheck.
import { execFileSync, spawnSync } from 'node:child_process';
import { lstatSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

/**
 * The findings that older scripts may keep. A new script has none, or a directive with the reason.
 * @type {Record<string, string[]>}
 */
const accepted = {
  'bench/hosts/ways/update.sh': ['SC1010', 'SC2029'],
  'contrib/examples/patroni/bin/start': ['SC2012'],
  'packaging/files/debian/postinst': ['SC3013'],
  'packaging/files/lib/service-build': ['SC2086', 'SC2174'],
  'packaging/files/lib/service-stop': ['SC2015', 'SC2086'],
  'packaging/files/lib/service-units': ['SC2174'],
  'scripts/checks/as-user.sh': ['SC2016'],
  'test/guests/support/unpack.sh': ['SC2086', 'SC2231'],
};

const root = process.argv[2] ?? fileURLToPath(new URL('..', import.meta.url));

/** @param {string} path */
function isShellScript(path) {
  const file = join(root, path);
  if (!lstatSync(file, { throwIfNoEntry: false })?.isFile()) return false;
  return path.endsWith('.sh') || /^#![^\n]*\b(ba|da)?sh\b/.test(readFileSync(file, 'latin1').slice(0, 100));
}

const listing = ['ls-files', '-z', '--cached', '--others', '--exclude-standard'];
const scripts = execFileSync('git', listing, { cwd: root, encoding: 'utf8' }).split('\0').filter(isShellScript);
const { error, stdout, stderr, status } = spawnSync('shellcheck', ['--format=gcc', '--', ...scripts], {
  cwd: root,
  encoding: 'utf8',
});
if (error !== undefined || (status !== 0 && status !== 1)) {
  console.error(error === undefined ? stderr : 'cannot run shellcheck. Install it: apt-get install shellcheck');
  process.exit(2);
}

const findings = stdout.split('\n').filter((line) => {
  const [, path = '', code] = /^(.+?):\d+:\d+: .*\[(SC\d+)\]$/.exec(line) ?? [];
  return code !== undefined && !accepted[path]?.includes(code);
});
for (const finding of findings) console.error(finding);
console.log(`shellcheck: ${scripts.length} scripts, ${findings.length} findings`);
process.exitCode = findings.length === 0 ? 0 : 1;
