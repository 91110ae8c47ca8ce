// `.ci/run`: the checks that every change must pass.
import { mkdirSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { ownGroup } from '../lib/control-groups.js';
import { isMain, messageOf } from '../script-support.js';
import { ciPlan } from './parts.js';
import { duration, interruption, root, runPart, select, table, whatFailed } from './run-part.js';

/** @typedef {import('./run-part.js').Part} Part */

const help = `Usage: .ci/run [PART…] [--without PART,…]

Runs the same checks every time, within 25 minutes on two cores. It needs root on Debian, and installs what is missing.
A part that cannot run fails, unless --without names it. The output of each part is in .cache/ci.

Exit codes: 0 passed, 1 failed or interrupted, 2 usage.`;

/**
 * Returns the exit code. The last line is "N passed, N failed". Throws an Error for wrong arguments.
 * @param {string[]} args
 * @param {{ plan: import('./parts.js').CiPlan, logs: string, signal: AbortSignal, print: (text: string) => void }} context
 */
export async function runCi(args, { plan, logs, signal, print }) {
  const { values, positionals } = parseArgs({
    args,
    allowPositionals: true,
    options: { without: { type: 'string', multiple: true, default: [] }, help: { type: 'boolean' } },
  });
  const parts = [...plan.steps.flat(), ...plan.whenIdle];
  if (values.help) {
    print(`${help}\n\nParts: ${parts.map(({ name }) => name).join(', ')}`);
    return 0;
  }
  const chosen = [plan.setup, ...select(parts, positionals, values.without)];
  const beganMs = performance.now();
  /** @type {Map<Part, import('./run-part.js').Outcome>} */
  const outcomes = new Map();
  /** @type {(queue: Iterable<Part>, prefix?: string[]) => Promise<void>} */
  const work = async (queue, prefix = []) => {
    for (const part of queue) {
      if (signal.aborted || !chosen.includes(part)) continue;
      print(`${part.name}: ${part.argv.join(' ').replace(/^(.{120}).+/, '$1…')}`);
      const log = join(logs, `${part.name}.log`);
      const outcome = await runPart({ ...part, argv: [...prefix, ...part.argv] }, { log, signal });
      outcomes.set(part, outcome);
      print(`${part.name}: ${outcome.problem ? 'FAILED' : 'passed'} after ${duration(outcome.tookMs)}`);
    }
  };

  await work([plan.setup]);
  if (outcomes.get(plan.setup)?.problem === '') {
    const beside = plan.whenIdle.length > 0 && withIdlePriority((prefix) => work(plan.whenIdle, prefix));
    for (const queue of plan.steps.map((step) => step.values())) await Promise.all([work(queue), work(queue)]);
    await beside;
  }

  for (const outcome of outcomes.values()) if (outcome.problem) print(`\n${whatFailed(outcome)}`);
  const rows = [plan.setup, ...parts].map((part) => {
    const outcome = outcomes.get(part);
    if (outcome === undefined)
      return [part.name, '', chosen.includes(part) ? 'FAILED (not run)' : 'excluded by the caller'];
    return [
      part.name,
      duration(outcome.tookMs),
      outcome.problem ? `FAILED (${outcome.problem})` : `passed (${outcome.passed})`,
    ];
  });
  print(`\n${table([...rows, ['all', duration(performance.now() - beganMs)]])}`);
  const passed = chosen.reduce((sum, part) => sum + (outcomes.get(part)?.passed ?? 0), 0);
  const failed = chosen.reduce((sum, part) => sum + (outcomes.get(part)?.failed ?? 1), 0);
  print(`\n${passed} passed, ${failed} failed`);
  return failed === 0 ? 0 : 1;
}

/**
 * Gives `body` the beginning of a command line that gets only idle processor time. A control group is better than
 * `chrt`, which may count only within one session.
 * @param {(prefix: string[]) => Promise<void>} body
 */
async function withIdlePriority(body) {
  const parent = ownGroup('cpu') ?? ownGroup('');
  const group = `${parent}/claudecluster-ci-${process.pid}`;
  /** @param {() => void} action */
  const succeeds = (action) => {
    try {
      action();
      return true;
    } catch {
      return false;
    }
  };
  const isMade = parent !== undefined && succeeds(() => mkdirSync(group));
  const isIdle = isMade && succeeds(() => writeFileSync(join(group, 'cpu.idle'), '1'));
  try {
    await body(isIdle ? ['sh', '-c', 'echo $$ > "$0/cgroup.procs" && exec "$@"', group] : ['chrt', '--idle', '0']);
  } finally {
    if (isMade) succeeds(() => rmdirSync(group));
  }
}

if (isMain(import.meta.url)) {
  const context = { plan: ciPlan, logs: join(root, '.cache/ci'), signal: interruption(), print: console.log };
  process.exitCode = await runCi(process.argv.slice(2), context).catch((thrown) => {
    console.error(`.ci/run: ${messageOf(thrown)}`);
    return 2;
  });
}
