// Runs one part of CI or of the release proof. Import only Node.js builtins here: this runs before node_modules exists.
import { spawn } from 'node:child_process';
import { closeSync, mkdirSync, openSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { stripVTControlCharacters } from 'node:util';
import { cleanUp, cleanUpAbandoned, makePartDir } from './leftovers.js';

/**
 * @typedef {object} Part
 * @property {string} name
 * @property {string[]} argv
 * @property {Record<string, string>} [env]
 * @property {'all' | 'some'} [cases] Set if the command ends in vitest. With 'all', a skipped test fails the part.
 * @property {number} [seeds] How many fresh seeds the command runs. It gets `--seed` and `--seeds`.
 * @property {boolean} [isCore] A release needs it on its final code. Default: after a change of its topics.
 * @property {number} [limitMs] Default: 30 minutes.
 */

/**
 * @typedef {object} Outcome
 * @property {string} name
 * @property {number} tookMs
 * @property {number} passed Tests. A part without tests counts as one.
 * @property {number} failed
 * @property {string} problem Empty if the part has passed.
 * @property {string} log The file with its output.
 */

export const root = fileURLToPath(new URL('../..', import.meta.url));

/** Returns a signal that fires when the user or the system asks this process to end. */
export function interruption() {
  const controller = new AbortController();
  for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(name, () => controller.abort());
  return controller.signal;
}

/**
 * @param {Part} part
 * @param {{ log: string, signal: AbortSignal }} options
 * @returns {Promise<Outcome>}
 */
export async function runPart(part, { log, signal }) {
  await cleanUpAbandoned();
  const beganMs = performance.now();
  const scratch = makePartDir();
  try {
    const report = join(scratch, 'report.json');
    const reporters = ['--reporter=verbose', '--reporter=json', `--outputFile.json=${report}`];
    // The caller's variables must not narrow down what a part proves.
    const { HOSTS_DEBIAN, HOSTS_DEB_ONLY, CLUSTER_ETCD, MODE, ...inherited } = process.env;
    const own = {
      CI: 'true',
      NO_COLOR: '1',
      TEST_PART: scratch,
      TMPDIR: scratch,
      NODE_COMPILE_CACHE: join(scratch, 'compiled'),
    };
    const env = { ...inherited, ...own, ...part.env };
    const argv = [...part.argv, ...(part.cases ? reporters : [])];
    let problem = await execute(argv, { env, log, signal, limitMs: part.limitMs ?? 1_800_000 });
    const { passed, failed, skipped } = part.cases
      ? countsIn(report)
      : { passed: problem ? 0 : 1, failed: 0, skipped: 0 };
    if (failed > 0) problem ||= 'a test failed';
    if (passed === 0) problem ||= 'ran no test';
    if (skipped > 0 && part.cases === 'all') problem ||= `skipped ${skipped} of its tests`;
    const tookMs = Math.round(performance.now() - beganMs);
    return { name: part.name, tookMs, passed, failed: problem ? Math.max(failed, 1) : 0, problem, log };
  } finally {
    await cleanUp(scratch);
  }
}

/**
 * Runs a command in its own process group. Returns what went wrong, or ''.
 * @param {string[]} argv
 * @param {{ env: NodeJS.ProcessEnv, log: string, signal: AbortSignal, limitMs: number }} options
 * @returns {Promise<string>}
 */
async function execute([command = '', ...args], { env, log, signal, limitMs }) {
  mkdirSync(dirname(log), { recursive: true });
  const output = openSync(log, 'w');
  const child = spawn(command, args, { cwd: root, env, detached: true, stdio: ['ignore', output, output] });
  closeSync(output);
  /** @param {NodeJS.Signals} name */
  const send = (name) => {
    try {
      if (child.pid !== undefined) process.kill(-child.pid, name);
    } catch {
      // The group has ended.
    }
  };
  let reason = '';
  /** @param {string} why */
  const stop = (why) => {
    reason ||= why;
    send('SIGINT');
    timers.push(setTimeout(() => send('SIGKILL'), 60_000));
  };
  const timers = [setTimeout(() => stop(`took longer than ${duration(limitMs)}`), limitMs)];
  const interrupt = () => stop('interrupted');
  signal.addEventListener('abort', interrupt);
  if (signal.aborted) interrupt();
  const ended = await new Promise((resolve) => {
    child.on('error', ({ message }) => resolve(`cannot run: ${message}`));
    child.on('exit', (code, name) => resolve(code === 0 ? '' : (name ?? `exit code ${code}`)));
  });
  signal.removeEventListener('abort', interrupt);
  for (const timer of timers) clearTimeout(timer);
  return reason || ended;
}

/** @param {string} report vitest's JSON, which is missing if vitest did not finish. */
function countsIn(report) {
  try {
    const { numPassedTests: passed, numFailedTests: failed, numTotalTests } = JSON.parse(readFileSync(report, 'utf8'));
    return { passed, failed, skipped: numTotalTests - passed - failed };
  } catch {
    return { passed: 0, failed: 0, skipped: 0 };
  }
}

/**
 * Returns vitest's list of failed tests, or else the last lines of the output.
 * @param {Outcome} outcome
 */
export function whatFailed({ name, problem, log }) {
  const lines = stripVTControlCharacters(readFileSync(log, 'utf8')).split('\n');
  const at = lines.findIndex((line) => / Failed (Tests|Suites) \d/.test(line));
  return [`=== what failed in ${name}: ${problem}`, ...(at === -1 ? lines.slice(-40) : lines.slice(at, at + 200))].join(
    '\n',
  );
}

/** @param {number} ms */
export function duration(ms) {
  const seconds = Math.round(ms / 1000);
  return `${Math.floor(seconds / 60)}m${String(seconds % 60).padStart(2, '0')}s`;
}

/** @param {string[][]} rows */
export function table(rows) {
  /** @param {string} cell @param {number} at */
  const pad = (cell, at) => cell.padEnd(Math.max(...rows.map((row) => row[at]?.length ?? 0)));
  return rows.map((row) => row.map(pad).join('  ').trimEnd()).join('\n');
}

/**
 * Returns the parts that `names` select, or all, except those of `without`. "hosts" also selects "hosts/journey".
 * Throws an Error for an unknown name, and if no part remains.
 * @param {Part[]} parts
 * @param {string[]} names
 * @param {string[]} without Each may be a list with commas.
 */
export function select(parts, names, without) {
  /** @param {string} name */
  const named = (name) => {
    const found = parts.filter((part) => `${part.name}/`.startsWith(`${name}/`));
    if (found.length > 0) return found;
    throw new Error(`no part is called "${name}". The parts are: ${parts.map((part) => part.name).join(', ')}`);
  };
  const excluded = without.flatMap((list) => list.split(',')).flatMap(named);
  const chosen = [...new Set(names.length === 0 ? parts : names.flatMap(named))].filter(
    (part) => !excluded.includes(part),
  );
  if (chosen.length === 0) throw new Error('--without leaves no part to run');
  return chosen;
}
