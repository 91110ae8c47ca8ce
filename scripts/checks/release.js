// `npm run test:release`: runs the parts of a release's proof, and records each result with its commit.
import { randomInt } from 'node:crypto';
import { appendFileSync, existsSync, readFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { isMain, messageOf } from '../script-support.js';
import { commitsSince, shipsTheSame, treeOf } from './changes.js';
import { lastRelease, releaseParts, setupPart } from './parts.js';
import { duration, interruption, root, runPart, select, table, whatFailed } from './run-part.js';

/** @typedef {import('./run-part.js').Part} Part */
/** @typedef {import('./run-part.js').Outcome & { commit: string, isModified: boolean, seed?: number | undefined }} Result */

/**
 * @typedef {object} Context
 * @property {Part} setup
 * @property {Part[]} parts
 * @property {string} repo
 * @property {string} lastRelease Its commit.
 * @property {string} dir Holds the results and logs.
 * @property {AbortSignal} signal
 * @property {(text: string) => void} print
 * @property {(text: string) => void} progress
 */

const help = `Usage: npm run test:release -- [PART…] [options]

Runs every part that has not passed, so the same command continues after an interruption. It needs root on Debian, and
many hours. PART is a suite such as "hosts", or one part such as "hosts/journey", which always runs. Begin with the suite
"fresh", before you freeze the code: the core repeats its seeds if a shipped file changes.

  --core            only the core. Its results count until a shipped file changes
  --since COMMIT    the freeze. Outside the core, results count from COMMIT on. Name the parts that a later fix touches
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
  const core = parts.filter(({ need }) => need === 'core');
  const offered = values.core ? core : parts;
  const chosen = select(parts, positionals, values.without).filter((part) => offered.includes(part));
  if (chosen.length === 0) throw new Error('these arguments leave no part to run: see --list');
  const isRecent = recencyRule(values.since, context);
  const isModified = treeOf(repo).isModified;
  if (isModified)
    progress('The tree has uncommitted changes, so earlier results do not count, and new ones count only in this run.');
  /** @type {Map<Part, Result>} */
  const ranNow = new Map();
  /** @param {Part} part */
  const rowOf = (part) => {
    // Fresh seeds that have run on the final code need no repetition.
    const results = [...(part.repeats ? resultsOf(dir, part.repeats) : []), ...resultsOf(dir, part.name)];
    const counted = results.filter((one) => !isModified && !one.isModified && isRecent(part, one));
    const now = ranNow.get(part);
    const isCore = core.includes(part);
    // A commit during this run can outdate a part of the core that has just passed.
    const valid = now && (!isCore || isRecent(part, now)) ? now : counted.at(-1);
    const shown = valid ?? results.at(-1);
    const state = valid ? (valid.problem ? 'failed' : 'passed') : shown ? 'outdated' : 'not run';
    const isFlaky = state === 'passed' && counted.some((one) => one.problem && one.commit === valid?.commit);
    return { ...shown, name: part.name, isCore, need: part.need ?? null, seeds: part.seeds, state, isFlaky };
  };

  /** @param {Part} part */
  const isDue = (part) => values.again || positionals.includes(part.name) || rowOf(part).state !== 'passed';
  /** @param {Part} part */
  const getsNewSeeds = ({ repeats }) => chosen.some((other) => other.name === repeats && isDue(other));
  const due = values.list ? [] : chosen.filter((part) => isDue(part) || getsNewSeeds(part));
  const setup = due.length > 0 ? await runPart(context.setup, { log: join(dir, 'logs/setup.log'), signal }) : null;
  if (setup?.problem) progress(whatFailed(setup));
  let settled = 0;
  for (const [at, part] of due.entries()) {
    if (signal.aborted || setup?.problem) break;
    const hasJustPassed =
      [...ranNow.keys()].some(({ name }) => name === part.repeats) && rowOf(part).state === 'passed';
    const result = hasJustPassed ? null : await runAndRecord(part, `[${at + 1}/${due.length}]`, context);
    if (result !== null) ranNow.set(part, result);
    if (result !== null || hasJustPassed) settled += 1;
  }

  const rows = (positionals.length === 0 ? offered : chosen).map(rowOf);
  /** @param {Part[]} some */
  const areProven = (some) => some.map(rowOf).every((row) => row.state === 'passed' && !row.isModified);
  const verdict = { isProven: areProven(parts), isCoreProven: areProven(core) };
  print(values.json ? JSON.stringify({ ...verdict, parts: rows }) : summary(rows, verdict));
  return settled === due.length && chosen.every((part) => rowOf(part).state === 'passed') ? 0 : 1;
}

/**
 * Returns the test for whether a result still counts. Throws an Error if `since` is not in the history.
 * @param {string} since
 * @param {Context} context
 * @returns {(part: Part, result: Result) => boolean}
 */
function recencyRule(since, context) {
  const accepted = commitsSince(context.repo, since);
  const unreleased = unreleasedCommits(context);
  return (part, { commit, seed }) => {
    if (part.need === 'fresh seeds') return unreleased.includes(commit);
    if (part.need !== 'core') return accepted.includes(commit);
    return shipsTheSame(context.repo, commit) && (!part.repeats || seed === firstSeedOf(part, context));
  };
}

/** @param {Context} context */
const unreleasedCommits = ({ repo, lastRelease }) => commitsSince(repo, lastRelease).slice(1);

/**
 * Returns undefined for a part without seeds, and if those that it repeats have not passed since the last release.
 * @param {Part} part
 * @param {Context} context
 */
function firstSeedOf({ name, seeds, repeats }, context) {
  if (seeds === undefined) return undefined;
  const last = resultsOf(context.dir, repeats ?? name).at(-1);
  if (repeats) return last?.problem === '' && unreleasedCommits(context).includes(last.commit) ? last.seed : undefined;
  // Seeds that have found a fault stay until they pass.
  return last?.problem ? last.seed : randomInt(1_000_000, 1_000_000_000);
}

/**
 * Returns null if the part has no seeds to repeat, and after an interruption. Neither says anything about the part.
 * @param {Part} part
 * @param {string} position
 * @param {Context} context
 * @returns {Promise<Result | null>}
 */
async function runAndRecord(part, position, context) {
  const { repo, dir, signal, progress } = context;
  const seed = firstSeedOf(part, context);
  if (part.repeats && seed === undefined) {
    progress(`${position} ${part.name} has no seeds to repeat. First pass: npm run test:release -- ${part.repeats}`);
    return null;
  }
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
 * @param {string} name
 * @returns {Result[]}
 */
function resultsOf(dir, name) {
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
 * @param {(Partial<Result> & { name: string, need: string | null, seeds: number | undefined, state: string, isFlaky: boolean })[]} rows
 * @param {{ isProven: boolean, isCoreProven: boolean }} verdict
 */
function summary(rows, { isProven, isCoreProven }) {
  const lines = rows.map(
    ({ name, need, state, commit = '', isModified, tookMs, passed, seed, seeds = 0, problem, log, isFlaky }) => [
      name,
      state === 'failed' ? 'FAILED' : state,
      commit.slice(0, 8) + (isModified ? '+changes' : ''),
      tookMs === undefined ? '' : duration(tookMs),
      String(passed ?? ''),
      [
        need,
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

if (isMain(import.meta.url)) {
  process.exitCode = await proveRelease(process.argv.slice(2), {
    setup: setupPart,
    parts: releaseParts(),
    repo: root,
    lastRelease: lastRelease.commit,
    dir: join(process.env.XDG_STATE_HOME || join(homedir(), '.local/state'), 'claudecluster-release-proof'),
    signal: interruption(),
    print: console.log,
    progress: console.error,
  }).catch((thrown) => {
    console.error(`test:release: ${messageOf(thrown)}`);
    return 2;
  });
}
