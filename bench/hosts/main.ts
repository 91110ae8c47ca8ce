/**
 * `npm run bench:hosts` compares claudecluster with Ansible and a shell script, using the same hosts, service, change
 * and health check. Like the host tests, it requires root and Debian.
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
import { claudecluster } from './claudecluster.ts';
import { type Ground, prepareGround } from './hosts.ts';
import { inPeace, inTrouble, restartSeconds, troubles } from './measure.ts';
import { ansible, script } from './scripted.ts';
import { asTable, type Measured, writeInto } from './table.ts';
import type { Build, Way } from './way.ts';

/** claudecluster runs last, because it keeps managing a cluster's release once it has updated it. */
const ways: Way[] = [script, ansible, claudecluster];

const help = `Usage: npm run bench:hosts -- [--only METHOD]… [--write]

  --only METHOD   one of: ${ways.map(({ name }) => `"${name}"`).join(', ')}
  --write         put the table into docs/figures.md
Takes about half an hour. Exit codes: 0 measured · 1 measurement failed · 2 usage
`;

type Makes = (name: string, behaviour?: 'crash' | 'hang' | 'dies-after=2000') => Promise<Build>;

/** Packages the working tree. Returns a function that creates variants of its build. */
async function prepareBuilds(packages: string): Promise<Makes> {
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

async function measure(way: Way, ground: Ground, make: Makes): Promise<Measured> {
  const tag = way.name.split(' ').at(-1) ?? '';
  console.error(`\n${way.name}`);
  await way.prepare(ground);
  let runs = await make(`${tag}-first`);
  await way.repair(ground, runs);
  const restart = await restartSeconds(ground);
  console.error(`  a restart takes ${restart.toFixed(1)} s`);
  const good = await make(`${tag}-good`);
  const peace = await inPeace(ground, way, good, restart);
  runs = good;
  console.error(`  ${JSON.stringify(peace)}`);
  const seen: Measured = { way, peace, troubles: {} };
  for (const [at, trouble] of troubles.entries()) {
    const build = await make(`${tag}-${at}`, trouble.behaviour);
    const aftermath = await inTrouble(ground, way, trouble, build);
    seen.troubles[trouble.name] = aftermath;
    console.error(`  ${trouble.name}: ${JSON.stringify(aftermath)}`);
    await way.repair(ground, runs);
  }
  return seen;
}

async function main(): Promise<number> {
  let values: { only?: string[]; write?: boolean };
  try {
    ({ values } = parseArgs({ options: { only: { type: 'string', multiple: true }, write: { type: 'boolean' } } }));
  } catch (wrong) {
    console.error(`${(wrong as Error).message}\n\n${help}`);
    return 2;
  }
  const chosen = ways.filter(({ name }) => values.only?.includes(name) ?? true);
  const packages = tempDir('bench-hosts');
  let ground: Ground | undefined;
  try {
    const measured: Measured[] = [];
    await untilInterrupted(async () => {
      const make = await prepareBuilds(packages);
      ground = await prepareGround(packages);
      for (const way of chosen) measured.unshift(await measure(way, ground, make));
    });
    const table = `${asTable(measured, troubles)}\n\nMeasured on ${describeMachine().slice(0, 1).join()}.`;
    console.log(table);
    if (values.write) writeInto(join(repoRoot, 'docs/figures.md'), table);
    return 0;
  } catch (failed) {
    console.error(failed);
    return 1;
  } finally {
    await ground?.stop();
    removeDir(packages);
  }
}

process.exit(await main());
