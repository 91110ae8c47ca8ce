/** `npm run bench:hosts -- --setup` measures the two commands from bare hosts to Node-RED over HTTPS. */
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import type { Host } from '../../test/hosts/support/host.ts';
import { type Laptop, startWithLaptop } from '../../test/hosts/support/laptop.ts';
import { startMirror } from '../../test/hosts/support/mirror.ts';
import { repoRoot } from '../../test/support/cli.ts';
import { type Comparison, measuredOn } from './comparison.ts';
import { nodeRed } from './deploy/apps.ts';
import { writeInto } from './table.ts';

const help = `Usage: npm run bench:hosts -- --setup [--verbose] [--write]

  --verbose   print the output of the commands
  --write     put the table into docs/internals/figures.md, and its first figure into README.md

The hosts run Debian 13, unless HOSTS_DEBIAN=12. It takes about six minutes.
Exit codes: 0 measured · 1 measurement failed · 2 usage
`;

/** Node-RED hashes passwords with a native module. The soak is the default. */
const manifest = `name: flows
build: npm ci && node -e "require('@node-rs/bcrypt')"
runtime: node 24
run: ${nodeRed.run}
health: /healthz
domain: flows.test
`;

interface Measured {
  setupS: number;
  /** Until every host answers over HTTPS, without the build. */
  deployS: number;
  buildS: number;
  secondBuildS: number;
  downloads: [first: number, second: number];
}

export const setup: Comparison = {
  help,
  parse(args) {
    const flag = { type: 'boolean' } as const;
    const { verbose = false, write } = parseArgs({ args, options: { verbose: flag, write: flag } }).values;
    return async (packages, defer) => {
      const [one, three] = [await measure(1, packages, defer, verbose), await measure(3, packages, defer, verbose)];
      const table = `${asTable(one, three)}\n\n${measuredOn()}`;
      console.log(table);
      console.log(`\`setup\` alone: ${one.setupS.toFixed(0)} s for one host, ${three.setupS.toFixed(0)} s for three.`);
      if (!write) return;
      writeInto(join(repoRoot, 'docs/internals/figures.md'), '--setup --write', table);
      writeInto(join(repoRoot, 'README.md'), '--setup --write', asHeadline(one));
    };
  },
};

async function measure(
  count: number,
  packages: string,
  defer: (stop: () => Promise<void>) => void,
  verbose: boolean,
): Promise<Measured> {
  const { fleet, laptop } = await startWithLaptop(count, { packages, fetchesRuntime: true });
  let stopped: Promise<void> | undefined;
  const stop = (): Promise<void> => (stopped ??= fleet.stop());
  defer(stop);
  const project = join(laptop.home, 'flows');
  await laptop.run(['mkdir', 'flows']);
  await nodeRed.create(project);
  await nodeRed.change(project, 1);
  rmSync(join(project, 'node_modules'), { recursive: true });
  writeFileSync(join(project, 'claudecluster.yaml'), manifest);
  await laptop.own();
  const mirror = await startMirror({ fleet, projects: [project, join(repoRoot, 'packaging')] });
  try {
    for (const host of fleet.hosts) await mirror.configure(host);
    const type = async (...words: string[]): Promise<string> => {
      const options = { cwd: 'flows', env: mirror.env, timeoutMs: 600_000 };
      const { code, stdout, stderr } = await laptop.run(['claudecluster', ...words], options);
      if (verbose || code !== 0) console.log(`$ claudecluster ${words.join(' ')}\n${stderr}${stdout}`);
      if (code !== 0) throw new Error(`${words[0]} ended with exit code ${code}`);
      return stdout;
    };
    const deploy = async (): Promise<number> =>
      JSON.parse((await type('deploy', '--yes', '--json')).trim().split('\n').at(-1) ?? '').build.durationMs / 1000;

    const beganMs = performance.now();
    await type('setup', ...fleet.hosts.map(({ name }) => `root@${name}`), '--yes');
    const setupS = (performance.now() - beganMs) / 1000;
    mirror.takeDownloads();
    const buildS = await deploy();
    for (const host of fleet.hosts) await waitForHttps(laptop, host);
    const deployS = (performance.now() - beganMs) / 1000 - setupS - buildS;
    const first = mirror.takeDownloads().length;

    await nodeRed.change(project, 2);
    const secondBuildS = await deploy();
    return { setupS, deployS, buildS, secondBuildS, downloads: [first, mirror.takeDownloads().length] };
  } finally {
    await mirror.stop();
    await stop();
  }
}

/** The certificate is from the cluster's local CA, which the tests verify. */
async function waitForHttps(laptop: Laptop, { name, address }: Host): Promise<void> {
  const retries = ['--retry', '60', '--retry-delay', '1', '--retry-all-errors'];
  const target = ['--insecure', '--resolve', `flows.test:443:${address}`, 'https://flows.test/'];
  const { stdout } = await laptop.run(['curl', '-fsS', ...retries, ...target]);
  if (stdout.trim() !== 'node-red 1') throw new Error(`${name} answers "${stdout}"`);
}

function asTable(one: Measured, three: Measured): string {
  const row = (what: string, cell: (measured: Measured) => string): string =>
    `| ${what} | ${cell(one)} | ${cell(three)} |`;
  const seconds = (value: number): string => `${value.toFixed(0)} s`;
  return [
    '| | one host | three hosts |',
    '|---|---|---|',
    row('`setup` and `deploy` until HTTPS answers, without the build', (it) => seconds(it.setupS + it.deployS)),
    row(
      'first build of Node-RED on a host',
      ({ buildS, downloads }) => `${seconds(buildS)}, ${downloads[0]} downloads`,
    ),
    row(
      'next build of Node-RED, with its cache',
      ({ secondBuildS, downloads }) => `${seconds(secondBuildS)}, ${downloads[1]} downloads`,
    ),
  ].join('\n');
}

const asHeadline = ({ setupS, deployS }: Measured): string =>
  `\`setup\` and the first \`deploy\` of Node-RED take ${(setupS + deployS).toFixed(0)} s until HTTPS answers, plus the build. ` +
  'That server already had the Debian packages that claudecluster needs, a nearby mirror and a local CA, so a new one takes longer.';
