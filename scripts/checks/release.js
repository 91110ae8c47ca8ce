// `npm run test:release`: runs every test in parts, and records each result with its commit.
import { spawnSync } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { appendFileSync, existsSync, readFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { isMain, messageOf } from '../script-support.js';
import { releaseParts, setupPart } from './parts.js';
import { duration, interruption, root, runPart, select, table, whatFailed } from './run-part.js';

/** @typedef {import('./run-part.js').Part} Part */
/** @typedef {import('./run-part.js').Outcome & { commit: string, isModified: boolean, seed?: number | undefined }} Result */

/**
 * @typedef {object} Context
 * @property {Part} setup
 * @property {Part[]} parts
 * @property {string} repo
 * @property {string} dir Holds the results and logs.
 * @property {AbortSignal} signal
 * @property {(text: string) => void} print
 * @property {(text: string) => void} progress
 */

const help = `Usage: npm run test:release -- [PART…] [options]

Runs every part that has not passed on this commit, so the same command continues after an interruption. It needs root
on Debian, and several hours. PART is a suite such as "hosts", or one part such as "hosts/journey", which always runs.

  --core            only the core, which takes up to two hours. Its results count until more than documents change
  --since COMMIT    outside the core, also accepts the results of COMMIT and later ones. Repeat the parts that these touch
  --again           also runs the parts that have passed
  --without PART,…  leaves parts out
  --list            runs nothing, and prints the table
  --json            prints the table as JSON

Results and logs are in $XDG_STATE_HOME/claudecluster-release-proof (default: ~/.local/state).
Exit codes: 0 the chosen parts have passed, 1 otherwise, 2 usage.`;

/**
 * Returns the exit code. Throws an Error for wrong arguments.
 * @param {string[]} args
 * @param {Context} context
 */
export async function proveRelease(args, context) {
  const { parts, repo, dir, signal, print, progress } = context;
  const flag = /** @type {const} */ ({ type: 'boolean' });
  const { values, positionals } = parseArgs({
    args,
    allowPositionals: true,
    options: {
      since: { type: 'string', default: 'HEAD' },
      without: { type: 'string', multiple: true, default: [] },
      ...{ core: flag, again: flag, list: flag, json: flag, help: flag },
    },
  });
  if (values.help) {
    print(help);
    return 0;
  }
  const core = parts.filter(({ isCore }) => isCore);
  const offered = values.core ? core : parts;
  const chosen = select(offered, positionals, values.without);
  const accepted = commitsSince(repo, values.since);
  /** @type {(part: Part, result: Result) => boolean} */
  const isRecent = ({ isCore }, { commit }) => (isCore ? hasSameCode(repo, commit) : accepted.includes(commit));
  const isModified = treeOf(repo).isModified;
  if (isModified)
    progress('The tree has uncommitted changes, so earlier results do not count, and new ones count only in this run.');
  /** @type {Map<Part, Result>} */
  const ranNow = new Map();
  /** @param {Part} part */
  const rowOf = (part) => {
    const results = resultsOf(dir, part);
    const counted = results.filter((one) => !isModified && !one.isModified && isRecent(part, one));
    const now = ranNow.get(part);
    // A commit during this run can outdate a part of the core that has just passed.
    const valid = now && (!part.isCore || isRecent(part, now)) ? now : counted.at(-1);
    const shown = valid ?? results.at(-1);
    const state = valid ? (valid.problem ? 'failed' : 'passed') : shown ? 'outdated' : 'not run';
    const isFlaky = state === 'passed' && counted.some((one) => one.problem && one.commit === valid?.commit);
    return { ...shown, name: part.name, isCore: part.isCore === true, seeds: part.seeds, state, isFlaky };
  };

  /** @param {Part} part */
  const isDue = (part) => values.again || positionals.includes(part.name) || rowOf(part).state !== 'passed';
  const due = values.list ? [] : chosen.filter(isDue);
  const setup = due.length > 0 ? await runPart(context.setup, { log: join(dir, 'logs/setup.log'), signal }) : null;
  if (setup?.problem) progress(whatFailed(setup));
  for (const part of due) {
    if (signal.aborted || setup?.problem) break;
    const result = await runAndRecord(part, `[${ranNow.size + 1}/${due.length}]`, context);
    if (result !== null) ranNow.set(part, result);
  }

  const rows = (positionals.length === 0 ? offered : chosen).map(rowOf);
  /** @param {Part[]} some */
  const areProven = (some) => some.map(rowOf).every((row) => row.state === 'passed' && !row.isModified);
  const verdict = { isProven: areProven(parts), isCoreProven: areProven(core) };
  print(values.json ? JSON.stringify({ ...verdict, parts: rows }) : summary(rows, verdict));
  return ranNow.size === due.length && chosen.every((part) => rowOf(part).state === 'passed') ? 0 : 1;
}

/**
 * Returns null after an interruption, which says nothing about the part.
 * @param {Part} part
 * @param {string} position
 * @param {Context} context
 * @returns {Promise<Result | null>}
 */
async function runAndRecord(part, position, { repo, dir, signal, progress }) {
  const last = resultsOf(dir, part).at(-1);
  // Seeds that have found a fault stay until they pass.
  const seed = part.seeds && ((last?.problem && last.seed) || randomInt(1_000_000, 1_000_000_000));
  const argv = [...part.argv, ...(seed ? ['--seed', String(seed), '--seeds', String(part.seeds)] : [])];
  const variables = Object.entries(part.env ?? {}).map((entry) => entry.join('='));
  progress(`${position} ${part.name}: ${[...variables, ...argv].join(' ')}`);
  const before = treeOf(repo);
  const log = join(dir, 'logs', `${part.name}.${new Date().toISOString()}.log`);
  const outcome = await runPart({ ...part, argv }, { log, signal });
  if (signal.aborted) return null;
  const after = treeOf(repo);
  const isModified = before.isModified || after.isModified || before.commit !== after.commit;
  const result = { ...outcome, commit: before.commit, isModified, seed };
  // The line break comes first, because the last line may be half-written.
  appendFileSync(join(dir, 'results.jsonl'), `\n${JSON.stringify(result)}`);
  progress(
    outcome.problem ? whatFailed(outcome) : `${position} ${part.name}: passed after ${duration(outcome.tookMs)}`,
  );
  return result;
}

/**
 * The recorded results of a part, oldest first.
 * @param {string} dir
 * @param {Part} part
 * @returns {Result[]}
 */
function resultsOf(dir, { name }) {
  const file = join(dir, 'results.jsonl');
  const lines = existsSync(file) ? readFileSync(file, 'utf8').split('\n') : [];
  return lines
    .filter((line) => line.includes(`"name":${JSON.stringify(name)}`))
    .flatMap((line) => {
      try {
        return [JSON.parse(line)];
      } catch {
        return [];
      }
    });
}

/**
 * @param {(Partial<Result> & { name: string, isCore: boolean, seeds: number | undefined, state: string, isFlaky: boolean })[]} rows
 * @param {{ isProven: boolean, isCoreProven: boolean }} verdict
 */
function summary(rows, { isProven, isCoreProven }) {
  const lines = rows.map(
    ({ name, isCore, state, commit = '', isModified, tookMs, passed, seed, seeds = 0, problem, log, isFlaky }) => [
      name,
      state === 'failed' ? 'FAILED' : state,
      commit.slice(0, 8) + (isModified ? '+changes' : ''),
      tookMs === undefined ? '' : duration(tookMs),
      String(passed ?? ''),
      [
        isCore && 'core',
        seed && `seeds ${seed} to ${seed + seeds - 1}`,
        problem && `${problem}: ${log}`,
        isFlaky && 'FLAKY: it has also failed on this commit',
      ]
        .filter(Boolean)
        .join('; '),
    ],
  );
  const passed = rows.filter(({ state }) => state === 'passed');
  const took = duration(passed.reduce((sum, { tookMs = 0 }) => sum + tookMs, 0));
  const verdict = [
    `${passed.length} of ${rows.length} parts have passed, in ${took}.`,
    `The core has ${isCoreProven ? '' : 'not '}passed on this code.`,
    `The proof is ${isProven ? '' : 'not '}complete.`,
  ].join(' ');
  return `\n${table([['PART', 'RESULT', 'COMMIT', 'TIME', 'TESTS'], ...lines])}\n\n${verdict}`;
}

/** @type {(repo: string, ...args: string[]) => string | null} */
function git(repo, ...args) {
  const { status, stdout } = spawnSync('git', args, { cwd: repo, encoding: 'utf8' });
  return status === 0 ? stdout.trim() : null;
}

/** @param {string} repo */
const treeOf = (repo) => ({
  commit: git(repo, 'rev-parse', 'HEAD') ?? '',
  isModified: git(repo, 'status', '--porcelain') !== '',
});

/** Markdown files elsewhere can be part of an example or a test. */
const documents = ['docs/**', '*.md', 'sim/README.md'];

/** @type {(repo: string, commit: string) => boolean} */
const hasSameCode = (repo, commit) =>
  git(repo, 'diff', '--quiet', commit, 'HEAD', '--', ...documents.map((one) => `:(exclude,glob)${one}`)) !== null;

/** @type {(repo: string, since: string) => string[]} */
function commitsSince(repo, since) {
  const first = git(repo, 'rev-parse', '--verify', '--end-of-options', `${since}^{commit}`);
  if (first === null || git(repo, 'merge-base', first, 'HEAD') !== first) {
    throw new Error(`${since} is no commit in the history of this clone: see git log`);
  }
  return [first, ...(git(repo, 'rev-list', '--ancestry-path', `${first}..HEAD`)?.split('\n') ?? [])];
}

if (isMain(import.meta.url)) {
  process.exitCode = await proveRelease(process.argv.slice(2), {
    setup: setupPart,
    parts: releaseParts(),
    repo: root,
    dir: join(process.env.XDG_STATE_HOME || join(homedir(), '.local/state'), 'claudecluster-release-proof'),
    signal: interruption(),
    print: console.log,
    progress: console.error,
  }).catch((thrown) => {
    console.error(`test:release: ${messageOf(thrown)}`);
    return 2;
  });
}
