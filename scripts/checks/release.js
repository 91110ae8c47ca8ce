// `npm run test:release`: runs the parts of a release's proof that are due, and records each result with its commit.
import { randomInt } from 'node:crypto';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { isMain, messageOf } from '../script-support.js';
import { filesChangedSince, isInHistory, isShipped, treeOf } from './changes.js';
import { releaseParts, setupPart } from './parts.js';
import { readRecord, recordFile, withRun, writeRecord } from './record.js';
import { duration, interruption, root, runPart, select, table, whatFailed } from './run-part.js';
import { coverageOf } from './topics.js';

/** @typedef {import('./run-part.js').Part} Part */
/** @typedef {import('./record.js').Entry} Entry */

/**
 * @typedef {object} Context
 * @property {Part} setup
 * @property {Part[]} parts
 * @property {string} repo
 * @property {string} logs A directory.
 * @property {() => number} nowMs
 * @property {AbortSignal} signal
 * @property {(text: string) => void} print
 * @property {(text: string) => void} progress
 */

/**
 * @typedef {Entry & { name: string, isCore: boolean, state: State, reason: string }} Row
 * @typedef {'passed' | 'failed' | 'outdated' | 'not run'} State
 */

const help = `Usage: npm run test:release -- [PART…] [options]

Runs every part that is due: it has not passed, or code that it covers has changed since. It needs root on Debian.
PART is a suite such as "hosts", or one part such as "hosts/journey", which always runs. The core comes last, because
every fix outdates it.

  --core            only the core, which covers every shipped file
  --minutes N       a slice: starts only parts whose last time fits into what is left of N minutes
  --again           also runs the parts that are not due
  --without PART,…  leaves parts out
  --list            runs nothing, and prints the table
  --json            prints the table as JSON

Results go into ${recordFile}. Commit it, and any clone continues from there. Logs are in .cache/proof.
Exit codes: 0 the chosen parts have passed, or all that fitted into the slice; 1 otherwise; 2 usage.`;

/**
 * Returns the exit code. Throws an Error for wrong arguments, and for a damaged record.
 * @param {string[]} args
 * @param {Context} context
 */
export async function proveRelease(args, context) {
  const { parts, repo, print } = context;
  const flag = /** @type {const} */ ({ type: 'boolean' });
  const { values, positionals } = parseArgs({
    args,
    allowPositionals: true,
    options: {
      minutes: { type: 'string', default: 'Infinity' },
      without: { type: 'string', multiple: true, default: [] },
      ...{ core: flag, again: flag, list: flag, json: flag, help: flag },
    },
  });
  if (values.help) {
    print(help);
    return 0;
  }
  const sliceMs = Number(values.minutes) * 60_000;
  if (!(sliceMs > 0)) throw new Error(`--minutes takes a positive number, not "${values.minutes}"`);
  const chosen = select(parts, positionals, values.without).filter(({ isCore }) => isCore || !values.core);
  if (chosen.length === 0) throw new Error('these arguments leave no part to run: see --list');

  const rowBefore = rowsIn(repo);
  const due = chosen.filter(
    (part) => values.again || positionals.includes(part.name) || rowBefore(part).state !== 'passed',
  );
  const hasRunWell = !values.list && (await runSlice(due, sliceMs, context));

  const rowOf = rowsIn(repo);
  /** @param {Part[]} some */
  const areProven = (some) => some.every((part) => rowOf(part).state === 'passed');
  const verdict = { isProven: areProven(parts), isCoreProven: areProven(parts.filter(({ isCore }) => isCore)) };
  const rows = chosen.map(rowOf);
  print(values.json ? JSON.stringify({ ...verdict, parts: rows }) : summary(rows, verdict));
  return (values.list ? areProven(chosen) : hasRunWell) ? 0 : 1;
}

/**
 * Returns a function that judges a part by the record and the files as they are now.
 * @type {(repo: string) => (part: Part) => Row}
 */
function rowsIn(repo) {
  const record = readRecord(repo);
  /** @type {Map<string, string[] | null>} */
  const changes = new Map();
  /** @param {string} commit */
  const changedSince = (commit) =>
    changes.getOrInsertComputed(commit, () => (isInHistory(repo, commit) ? filesChangedSince(repo, commit) : null));
  return (part) => {
    const entry = record[part.name] ?? {};
    const state = stateOf(entry, (commit) => changedSince(commit)?.filter(coverageOf(part, repo)));
    return { name: part.name, isCore: part.isCore ?? false, ...entry, ...state };
  };
}

/**
 * @param {Entry} entry
 * @param {(commit: string) => string[] | undefined} changedSince The changed files that the part covers, if the commit
 *   is in this clone's history.
 * @returns {{ state: State, reason: string }}
 */
function stateOf({ passed, failed }, changedSince) {
  if (failed) return { state: 'failed', reason: failed.problem };
  if (!passed) return { state: 'not run', reason: '' };
  const changed = changedSince(passed.commit);
  if (!changed) return { state: 'outdated', reason: 'its commit is not in the history of this clone' };
  if (changed.length === 0) return { state: 'passed', reason: '' };
  return {
    state: 'outdated',
    reason: changed.length === 1 ? `${changed}` : `${changed[0]} and ${changed.length - 1} more`,
  };
}

/**
 * Returns whether every part that fitted into the slice has passed.
 * @type {(due: Part[], sliceMs: number, context: Context) => Promise<boolean>}
 */
async function runSlice(due, sliceMs, context) {
  const { repo, logs, nowMs, signal, progress } = context;
  if (due.length === 0) return true;
  const endMs = nowMs() + sliceMs;
  const setup = await runPart(context.setup, { log: join(logs, 'setup.log'), signal });
  if (setup.problem) {
    progress(whatFailed(setup));
    return false;
  }
  let hasRunWell = true;
  for (const [at, part] of due.entries()) {
    const expectedMs = (readRecord(repo)[part.name]?.passed?.seconds ?? 0) * 1000;
    if (nowMs() + expectedMs >= endMs) continue;
    if (!(await runAndRecord(part, `[${at + 1}/${due.length}]`, context))) hasRunWell = false;
    if (signal.aborted) return false;
  }
  return hasRunWell;
}

/**
 * Returns whether the part has passed. An interrupted run says nothing about it, and is not recorded.
 * @type {(part: Part, position: string, context: Context) => Promise<boolean>}
 */
async function runAndRecord(part, position, { repo, logs, signal, progress }) {
  // Seeds that have found a fault stay until they pass.
  const seed = part.seeds && (readRecord(repo)[part.name]?.failed?.seed ?? randomInt(1_000_000, 1_000_000_000));
  const argv = [...part.argv, ...(seed ? ['--seed', String(seed), '--seeds', String(part.seeds)] : [])];
  const variables = Object.entries(part.env ?? {}).map((entry) => entry.join('='));
  progress(`${position} ${part.name}: ${[...variables, ...argv].join(' ')}`);

  const { commit } = treeOf(repo);
  const covers = coverageOf(part, repo);
  const foreignFiles = () => filesChangedSince(repo, commit).filter((file) => isShipped(file) || covers(file));
  const foreignBefore = foreignFiles();
  const log = join(logs, `${part.name}.${new Date().toISOString()}.log`);
  const outcome = await runPart({ ...part, argv }, { log, signal });
  if (signal.aborted) return false;
  const { problem, tookMs } = outcome;
  progress(
    problem ? `${whatFailed(outcome)}\nLog: ${log}` : `${position} ${part.name}: passed after ${duration(tookMs)}`,
  );

  const [foreign] = [...foreignBefore, ...foreignFiles()];
  if (foreign) {
    progress(`This result is not recorded, because ${foreign} differed from the commit. Commit first, then run it.`);
  } else {
    const run = { commit: commit.slice(0, 12), seconds: Math.round(tookMs / 1000), tests: outcome.passed };
    const record = readRecord(repo);
    const entry = withRun(record[part.name] ?? {}, seed ? { ...run, seed } : run, problem);
    writeRecord(repo, { ...record, [part.name]: entry });
  }
  return problem === '';
}

/** @param {Row} row */
function cellsOf({ name, isCore, state, reason, passed, failed }) {
  const run = failed ?? passed;
  const remarks = [
    isCore && 'core',
    run?.seed && `seeds from ${run.seed}`,
    reason,
    state === 'passed' && passed?.isFlaky && 'FLAKY: it has also failed on this commit',
  ];
  return [
    name,
    state === 'failed' ? 'FAILED' : state,
    ...(run ? [run.commit.slice(0, 8), duration(run.seconds * 1000), String(run.tests)] : ['', '', '']),
    remarks.filter(Boolean).join('; '),
  ];
}

/** @type {(rows: Row[], verdict: { isProven: boolean, isCoreProven: boolean }) => string} */
function summary(rows, { isProven, isCoreProven }) {
  /** @param {Row[]} some */
  const timeOf = (some) => duration(some.reduce((sum, { passed }) => sum + (passed?.seconds ?? 0) * 1000, 0));
  const passed = rows.filter(({ state }) => state === 'passed');
  const timed = rows.filter((row) => row.state !== 'passed' && row.passed);
  const verdict = [
    `${passed.length} of ${rows.length} parts have passed, in ${timeOf(passed)}.`,
    ...(timed.length > 0 ? [`Of the others, ${timed.length} took ${timeOf(timed)} when they last passed.`] : []),
    `The core has ${isCoreProven ? '' : 'not '}passed on this code.`,
    `The proof is ${isProven ? '' : 'not '}complete.`,
  ].join(' ');
  return `\n${table([['PART', 'RESULT', 'COMMIT', 'TIME', 'TESTS'], ...rows.map(cellsOf)])}\n\n${verdict}`;
}

if (isMain(import.meta.url)) {
  process.exitCode = await proveRelease(process.argv.slice(2), {
    setup: setupPart,
    parts: releaseParts(),
    repo: root,
    logs: join(root, '.cache/proof'),
    nowMs: () => performance.now(),
    signal: interruption(),
    print: console.log,
    progress: console.error,
  }).catch((thrown) => {
    console.error(`test:release: ${messageOf(thrown)}`);
    return 2;
  });
}
