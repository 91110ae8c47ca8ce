/**
 * `npm run bench:hosts` compares claudecluster with Ansible and a shell script, using the same hosts, service, change
 * and health check. With `--deploy` it compares deployments of an application instead (see deploy/).
 * Like the host tests, it requires root and Debian.
 */
import { execFileSync } from 'node:child_process';
import { mkdirSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { untilInterrupted } from '../../scripts/lib/interrupts.ts';
import { makePackages } from '../../scripts/package.js';
import { makeBuild } from '../../test/support/builds.ts';
import { repoRoot } from '../../test/support/cli.ts';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { describeMachine } from '../machine.ts';
import { formatTrace, traceProcesses } from '../process-trace.ts';
import { claudecluster, useDefaultHeartbeat } from './claudecluster.ts';
import { compareDeployments, deployMethods } from './deploy/compare.ts';
import { startSite } from './deploy/site.ts';
import { prepareTestbed, type Testbed } from './hosts.ts';
import { type FaultScenario, faultScenarios, measureFault, measureGoodUpdate, restartSeconds } from './measure.ts';
import { ansible, script } from './scripted.ts';
import { asTable, type Measured, writeInto } from './table.ts';
import type { Build, UpdateMethod } from './way.ts';

/** claudecluster runs last, because it keeps managing a cluster's release once it has updated it. */
const methods: UpdateMethod[] = [script, ansible, claudecluster];

const namesOf = (all: { name: string }[]): string => all.map(({ name }) => `"${name}"`).join(', ');

const help = `Usage: npm run bench:hosts -- [--deploy] [--only METHOD]… [--quick] [--trace] [--write]

  --deploy        compare deployments of an application, instead of updates of claudecluster
  --only METHOD   one of: ${namesOf(methods)}
                  with --deploy: ${namesOf(deployMethods)}
  --quick         measure only good updates and the build that crashes; not with --write
  --trace         print the processes of each good update, which slows it down; not with --write
  --write         put the table into docs/figures.md
Takes about half an hour, or ten minutes with --deploy. Exit codes: 0 measured · 1 measurement failed · 2 usage
`;

type BuildFactory = (name: string, behaviour?: 'crash' | 'hang' | 'dies-after=2000') => Promise<Build>;

/** Packages the working tree. Returns a function that creates variants of its build. */
async function prepareBuilds(packages: string): Promise<BuildFactory> {
  const arch = execFileSync('dpkg', ['--print-architecture'], { encoding: 'utf8' }).trim();
  const [archive = '', deb = ''] = await makePackages({ out: packages, archs: [arch] });
  renameSync(deb, join(packages, 'this.deb'));
  execFileSync('tar', ['-xpzf', archive, '-C', packages]);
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
  deploy?: boolean;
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

async function main(): Promise<number> {
  let values: Options;
  try {
    ({ values } = parseArgs({
      options: {
        only: { type: 'string', multiple: true },
        write: { type: 'boolean' },
        deploy: { type: 'boolean' },
        quick: { type: 'boolean' },
        trace: { type: 'boolean' },
      },
    }));
    if (values.write && (values.quick || values.trace)) throw new Error('--write needs a full run without --trace');
    const known = (values.deploy ? deployMethods : methods).map(({ name }) => name);
    const unknown = values.only?.find((name) => !known.includes(name));
    if (unknown !== undefined) throw new Error(`Unknown method '${unknown}'`);
  } catch (wrong) {
    console.error(`${(wrong as Error).message}\n\n${help}`);
    return 2;
  }
  const isChosen = ({ name }: { name: string }): boolean => values.only?.includes(name) ?? true;
  const packages = tempDir('bench-hosts');
  let stop: (() => Promise<void>) | undefined;
  try {
    const results = await untilInterrupted(async () => {
      const make = await prepareBuilds(packages);
      if (values.deploy) {
        const site = await startSite(packages);
        stop = site.fleet.stop;
        return compareDeployments(site, deployMethods.filter(isChosen));
      }
      const testbed = await prepareTestbed(packages);
      stop = testbed.stop;
      const measured: Measured[] = [];
      for (const method of methods.filter(isChosen)) measured.unshift(await measure(method, testbed, make, values));
      const rows = asTable(measured, scenariosOf(values));
      if (!isChosen(claudecluster)) return rows;
      await useDefaultHeartbeat(testbed);
      const { total } = await measureGoodUpdate(testbed, claudecluster, await make('defaults'), 0);
      return `${rows}\n\nWith its default heartbeat of 5 s, claudecluster's good update takes ${total.toFixed(0)} s, of which 45 s are soak.`;
    });
    const table = `${results}\n\nMeasured on ${describeMachine().slice(0, 1).join()}.`;
    console.log(table);
    if (values.write)
      writeInto(join(repoRoot, 'docs/figures.md'), values.deploy ? '--deploy --write' : '--write', table);
    return 0;
  } catch (failed) {
    console.error(failed);
    return 1;
  } finally {
    await stop?.();
    removeDir(packages);
  }
}

process.exit(await main());
