/** Compares updates by claudecluster, Ansible and a shell script, with the same hosts, change and health check. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { makeBuild } from '../../test/support/builds.ts';
import { repoRoot } from '../../test/support/cli.ts';
import { formatTrace, traceProcesses } from '../process-trace.ts';
import { claudecluster, useDefaultHeartbeat } from './claudecluster.ts';
import { type Comparison, measuredOn, packageInto } from './comparison.ts';
import { prepareTestbed, type Testbed } from './hosts.ts';
import { type FaultScenario, faultScenarios, measureFault, measureGoodUpdate, restartSeconds } from './measure.ts';
import { ansible, script, sharedScript } from './scripted.ts';
import { asFaultsTable, asTimesTable, type Measured, type Timed, writeInto } from './table.ts';
import { type Build, methodTimeouts, type UpdateMethod } from './way.ts';

/** claudecluster runs last, because it keeps managing a cluster's release once it has updated it. */
const methods: UpdateMethod[] = [ansible, sharedScript, script, claudecluster];
const tables = ['times', 'faults'];

const help = `Usage: npm run bench:hosts -- [--table NAME] [--only METHOD]… [--runs N] [--quick] [--trace] [--write]

  --deploy        compare deployments of applications instead of updates of claudecluster; see --deploy --help
  --quorum        measure the gap between writes to clustered services; see --quorum --help
  --snapshots     measure saving and restoring a service; see --snapshots --help
  --rehearsal     measure the rehearsal of a migration; see --rehearsal --help
  --network       measure an image's own network; see --network --help
  --logs          measure the search of logs for denied writes; see --logs --help
  --boot          measure the boot of a server with many services; see --boot --help
  --table NAME    only "times" (good updates) or "faults" (gaps between writes, and failures)
  --only METHOD   one of: ${methods.map(({ id }) => id).join(', ')}
  --runs N        time N good updates with each method (default 3)
  --quick         of the failures, measure only the build that crashes; not with --write
  --trace         print the processes of each timed update, which slows it down; not with --write
  --write         put the table "times" into docs/internals/comparisons.md
Takes about 40 minutes. Exit codes: 0 measured · 1 measurement failed · 2 usage
`;

type BuildFactory = (name: string, behaviour?: 'crash' | 'hang' | 'dies-after=2000') => Promise<Build>;

/** Packages the working tree. Returns a function that creates variants of its build. */
async function prepareBuilds(packages: string): Promise<BuildFactory> {
  await packageInto(packages, { debOnly: false });
  mkdirSync(join(packages, 'builds'));
  return async (name, behaviour) => {
    const to = join(packages, 'builds', name);
    const how = behaviour === undefined ? {} : { behaviour };
    const { version } = await makeBuild({ from: join(packages, 'release'), to, note: name, ...how });
    return { name, id: version.buildHash.slice(0, 12) };
  };
}

interface Options {
  methods: UpdateMethod[];
  tables: string[];
  runs: number;
  scenarios: FaultScenario[];
  write: boolean;
  trace: boolean;
}

type Run = Options & { testbed: Testbed; make: BuildFactory };

async function measureTimes(method: UpdateMethod, { testbed, make, runs, trace }: Run): Promise<Timed> {
  const restart = await restartSeconds(testbed);
  console.error(`  a restart takes ${restart.toFixed(1)} s`);
  const totals: number[] = [];
  for (let n = 1; n <= runs; n += 1) {
    const build = await make(`${method.id}-timed-${n}`);
    const endTrace = trace ? traceProcesses() : null;
    const { total } = await measureGoodUpdate(testbed, method, build, 'paced');
    if (endTrace !== null) console.error(formatTrace(endTrace()));
    console.error(`  run ${n}: ${total.toFixed(1)} s`);
    totals.push(total);
  }
  return { way: method, totals, floor: testbed.hosts.length * (restart + methodTimeouts.soakSeconds) };
}

async function measureFaults(method: UpdateMethod, { testbed, make, scenarios }: Run): Promise<Measured> {
  const good = await make(`${method.id}-good`);
  const peace = await measureGoodUpdate(testbed, method, good, 'busy');
  console.error(`  with the busy writer: ${JSON.stringify(peace)}`);
  const seen: Measured = { way: method, peace, troubles: {} };
  for (const [at, scenario] of scenarios.entries()) {
    const build = await make(`${method.id}-${at}`, scenario.behaviour);
    const aftermath = await measureFault(testbed, method, scenario, build);
    seen.troubles[scenario.name] = aftermath;
    console.error(`  ${scenario.name}: ${JSON.stringify(aftermath)}`);
    await method.repair(testbed, good);
  }
  return seen;
}

async function describeDefaultHeartbeat({ testbed, make }: Run): Promise<string> {
  await useDefaultHeartbeat(testbed);
  const { total } = await measureGoodUpdate(testbed, claudecluster, await make('defaults'), 'paced');
  return `With its default heartbeat of 5 s, claudecluster's good update takes ${total.toFixed(0)} s, of which 45 s are soak.`;
}

/** Returns the printed text. */
function print(paragraphs: string[]): string {
  const text = [...paragraphs, measuredOn()].join('\n\n');
  console.log(`${text}\n`);
  return text;
}

async function compareUpdates(run: Run): Promise<void> {
  const timed: Timed[] = [];
  const measured: Measured[] = [];
  for (const method of run.methods) {
    console.error(`\n${method.name}`);
    await method.prepare(run.testbed);
    await method.repair(run.testbed, await run.make(`${method.id}-first`));
    if (run.tables.includes('times')) timed.unshift(await measureTimes(method, run));
    // Both scripts take the same steps after a failure.
    if (run.tables.includes('faults') && method !== sharedScript) measured.unshift(await measureFaults(method, run));
  }
  if (measured.length > 0) print([asFaultsTable(measured, run.scenarios)]);
  if (timed.length === 0) return;
  const notes = run.methods.includes(claudecluster) ? [await describeDefaultHeartbeat(run)] : [];
  const text = print([asTimesTable(timed, script), ...notes]);
  if (run.write) writeInto(join(repoRoot, 'docs/internals/comparisons.md'), '--table times --write', text);
}

function readOptions(args: string[]): Options {
  const flag = { type: 'boolean', default: false } as const;
  const options = {
    only: { type: 'string', multiple: true },
    table: { type: 'string' },
    runs: { type: 'string', default: '3' },
    write: flag,
    quick: flag,
    trace: flag,
  } as const;
  const { only, table, runs, write, quick, trace } = parseArgs({ args, options }).values;
  if (write && (quick || trace)) throw new Error('--write needs a full run without --trace');
  const unknown = only?.find((wanted) => !methods.some(({ id }) => id === wanted));
  if (unknown !== undefined) throw new Error(`Unknown method '${unknown}'`);
  if (table !== undefined && !tables.includes(table)) throw new Error(`Unknown table '${table}'`);
  if (!/^[1-9]\d?$/.test(runs)) throw new Error(`--runs ${runs}: expected an integer from 1 to 99`);
  return {
    methods: methods.filter(({ id }) => only?.includes(id) ?? true),
    tables: table === undefined ? tables : [table],
    runs: Number(runs),
    scenarios: quick ? faultScenarios.slice(0, 1) : faultScenarios,
    write,
    trace,
  };
}

export const updates: Comparison = {
  help,
  parse(args) {
    const options = readOptions(args);
    return async (packages, defer) => {
      const make = await prepareBuilds(packages);
      const testbed = await prepareTestbed(packages);
      defer(testbed.stop);
      await compareUpdates({ ...options, testbed, make });
    };
  },
};
