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
import { ansible, script } from './scripted.ts';
import { asTable, type Measured, writeInto } from './table.ts';
import type { Build, UpdateMethod } from './way.ts';

/** claudecluster runs last, because it keeps managing a cluster's release once it has updated it. */
const methods: UpdateMethod[] = [script, ansible, claudecluster];

const help = `Usage: npm run bench:hosts -- [--only METHOD]… [--quick] [--trace] [--write]

  --deploy        compare deployments of applications instead of updates of claudecluster; see --deploy --help
  --quorum        measure the gap between writes to clustered services; see --quorum --help
  --snapshots     measure saving and restoring a service; see --snapshots --help
  --rehearsal     measure the rehearsal of a migration; see --rehearsal --help
  --only METHOD   one of: ${methods.map(({ name }) => `"${name}"`).join(', ')}
  --quick         measure only good updates and the build that crashes; not with --write
  --trace         print the processes of each good update, which slows it down; not with --write
  --write         put the table into docs/internals/comparisons.md
Takes about half an hour. Exit codes: 0 measured · 1 measurement failed · 2 usage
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
  only?: string[];
  write?: boolean;
  quick?: boolean;
  trace?: boolean;
}

const scenariosOf = ({ quick }: Options): FaultScenario[] => (quick ? faultScenarios.slice(0, 1) : faultScenarios);

async function measure(
  method: UpdateMethod,
  testbed: Testbed,
  make: BuildFactory,
  options: Options,
): Promise<Measured> {
  const tag = method.name.split(' ').at(-1) ?? '';
  console.error(`\n${method.name}`);
  await method.prepare(testbed);
  let runs = await make(`${tag}-first`);
  await method.repair(testbed, runs);
  const restart = await restartSeconds(testbed);
  console.error(`  a restart takes ${restart.toFixed(1)} s`);
  const good = await make(`${tag}-good`);
  const endTrace = options.trace ? traceProcesses() : null;
  const peace = await measureGoodUpdate(testbed, method, good, restart);
  if (endTrace !== null) console.error(formatTrace(endTrace()));
  runs = good;
  console.error(`  ${JSON.stringify(peace)}`);
  const seen: Measured = { way: method, peace, troubles: {} };
  for (const [at, scenario] of scenariosOf(options).entries()) {
    const build = await make(`${tag}-${at}`, scenario.behaviour);
    const aftermath = await measureFault(testbed, method, scenario, build);
    seen.troubles[scenario.name] = aftermath;
    console.error(`  ${scenario.name}: ${JSON.stringify(aftermath)}`);
    await method.repair(testbed, runs);
  }
  return seen;
}

async function compareUpdates(testbed: Testbed, make: BuildFactory, options: Options): Promise<string> {
  const chosen = methods.filter(({ name }) => options.only?.includes(name) ?? true);
  const measured: Measured[] = [];
  for (const method of chosen) measured.unshift(await measure(method, testbed, make, options));
  const rows = asTable(measured, scenariosOf(options));
  if (!chosen.includes(claudecluster)) return rows;
  await useDefaultHeartbeat(testbed);
  const { total } = await measureGoodUpdate(testbed, claudecluster, await make('defaults'), 0);
  return `${rows}\n\nWith its default heartbeat of 5 s, claudecluster's good update takes ${total.toFixed(0)} s, of which 45 s are soak.`;
}

export const updates: Comparison = {
  help,
  parse(args) {
    const flag = { type: 'boolean' } as const;
    const options = { only: { type: 'string', multiple: true }, write: flag, quick: flag, trace: flag } as const;
    const { values } = parseArgs({ args, options });
    if (values.write && (values.quick || values.trace)) throw new Error('--write needs a full run without --trace');
    const unknown = values.only?.find((wanted) => !methods.some(({ name }) => name === wanted));
    if (unknown !== undefined) throw new Error(`Unknown method '${unknown}'`);
    return async (packages, defer) => {
      const make = await prepareBuilds(packages);
      const testbed = await prepareTestbed(packages);
      defer(testbed.stop);
      const table = `${await compareUpdates(testbed, make, values)}\n\n${measuredOn()}`;
      console.log(table);
      if (values.write) writeInto(join(repoRoot, 'docs/internals/comparisons.md'), '--write', table);
    };
  },
};
