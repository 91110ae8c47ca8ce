/** `npm run bench:hosts -- --move` measures how long requests wait during a move, beside the way through a snapshot. */
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { offerPackages } from '../../test/hosts/support/debian-archive.ts';
import { localSite, type Site } from '../../test/hosts/support/domains.ts';
import type { Fleet } from '../../test/hosts/support/fleet.ts';
import type { Host } from '../../test/hosts/support/host.ts';
import { startWithLaptop } from '../../test/hosts/support/laptop.ts';
import { findWrongEntries, ledgerPackages, ledgerPath, writeLedger } from '../../test/hosts/support/ledger.ts';
import { underWrites, type Writes } from '../../test/hosts/support/writer.ts';
import { repoRoot } from '../../test/support/cli.ts';
import { startBucket } from '../../test/support/s3.ts';
import { median } from '../harness.ts';
import { type Comparison, measuredOn } from './comparison.ts';
import { writeInto } from './table.ts';
import { sampleMemory } from './unit-memory.ts';

const help = `Usage: npm run bench:hosts -- --move [--files N,N] [--runs N] [--verbose] [--write]

  --files N,N   the numbers of uploads, which have 500 MB together (default 5000,50000)
  --runs N      report the median of this many moves (default 3)
  --verbose     print the output of the commands
  --write       put the table into docs/internals/figures.md

The hosts run Debian 13, unless HOSTS_DEBIAN=12. It needs micromamba, and 6 GB on the disk.
Exit codes: 0 measured · 1 measurement failed · 2 usage
`;

const timeoutMs = 1_200_000;
/** Makes a database of about 500 MB. */
const pgbenchScale = 33;

/** Like real uploads, they do not compress. */
const fill = `const count = Number(process.argv[1]);
fs.rmSync('uploads/files', { recursive: true, force: true });
for (let n = 0; n < count; n++) {
  const dir = 'uploads/files/' + Math.floor(n / 100);
  fs.mkdirSync(dir, { recursive: true });
  fs.writeFileSync(dir + '/' + n, require('crypto').randomBytes(5e8 / count));
}`;

interface Bench {
  fleet: Fleet;
  site: Site;
  /** The host that has the service comes first. */
  hosts: [Host, Host];
  /** Runs claudecluster on the laptop, and returns its standard output. */
  type(...words: string[]): Promise<string>;
}

interface Run {
  waitedSeconds: number;
  totalSeconds: number;
  /** The peak of the unit that has needed most. */
  stepMb: number;
}

interface Column {
  files: number;
  runs: Run[];
  offlineSeconds: number;
}

export const move: Comparison = {
  help,
  parse(args) {
    const [flag, text] = [{ type: 'boolean' }, { type: 'string' }] as const;
    const { values } = parseArgs({ args, options: { files: text, runs: text, verbose: flag, write: flag } });
    const [sizes, count] = [(values.files ?? '5000,50000').split(',').map(Number), Number(values.runs ?? 3)];
    if (![...sizes, count].every((value) => value > 0)) throw new Error('--files and --runs take positive numbers');
    return async (packages, defer) => {
      const bench = await deploy(packages, defer, values.verbose);
      const columns: Column[] = [];
      for (const files of sizes) {
        await bench.type('run', 'ledger', '--', 'node', '-e', fill, String(files));
        const runs: Run[] = [];
        while (runs.length < count) runs.push(await measureMove(bench));
        columns.push({ files, runs, offlineSeconds: await measureRecipe(bench) });
        if (values.verbose) console.table(runs);
      }
      const table = `${asTable(columns)}\n\n${count > 1 ? `Medians of ${count} moves` : 'One move'}, and one run of the snapshot's way. ${measuredOn()}`;
      console.log(table);
      if (values.write) writeInto(join(repoRoot, 'docs/internals/figures.md'), '--move --write', table);
    };
  },
};

async function deploy(packages: string, defer: (stop: () => Promise<void>) => void, verbose = false): Promise<Bench> {
  const { fleet, laptop } = await startWithLaptop(2, { packages, privateNetworks: true });
  defer(() => fleet.stop());
  const bucket = await startBucket(fleet);
  defer(bucket.stop);
  const hosts = [...fleet.hosts] as [Host, Host];
  for (const host of hosts) await offerPackages(host, ledgerPackages);
  writeLedger(join(laptop.home, 'ledger'), { domain: 'ledger.test' });
  await laptop.own();
  const type = async (...words: string[]): Promise<string> => {
    const options = { cwd: 'ledger', env: bucket.env, timeoutMs };
    const { code, stdout, stderr } = await laptop.run(['claudecluster', ...words], options);
    if (verbose || code !== 0) console.log(`$ claudecluster ${words.join(' ')}\n${stderr}${stdout}`);
    if (code !== 0) throw new Error(`${words[0]} ended with exit code ${code}`);
    return stdout;
  };
  await type('setup', 'root@host1', '--name', 'prod', '--yes');
  await type('deploy', '--yes');
  await type('setup', 'root@host2', '--name', 'prod', '--yes');
  await type('run', 'ledger', '--', 'sh', '-c', `pgbench --quiet --initialize --scale ${pgbenchScale} "$DATABASE_URL"`);
  const repository = ['--repository', `${bucket.url}/ledger`, '--restore-file', '../ledger.restore'];
  await type('snapshots', 'setup', 'ledger', ...repository, '--yes');
  return { fleet, hosts, type, site: await localSite(hosts[0], 'ledger.test') };
}

/** Writes through the proxies of `through`, and lets the service change its host. Throws if a write is lost. */
async function changeHost(bench: Bench, through: Host[], work: () => Promise<unknown>): Promise<Writes> {
  const { fleet, site, hosts } = bench;
  await hosts[0].ok(['sync', '-f', '/var'], { timeoutMs });
  const addresses = through.map(({ address }) => address);
  const writes = await underWrites(fleet, { addresses, site, path: ledgerPath }, work);
  hosts.reverse();
  const wrong = await findWrongEntries(hosts[0], site, writes.acknowledged);
  if (wrong.length > 0) throw new Error(`lost: ${wrong.join(', ')}`);
  return writes;
}

async function measureMove(bench: Bench): Promise<Run> {
  const [source, target] = bench.hosts;
  let stepMb = 0;
  const timer = setInterval(() => {
    const byUnit = new Map<string, number>();
    for (const { unit, mb } of bench.hosts.flatMap((host) => sampleMemory(host)))
      if (!/claudecluster-(postgres|redis|process|job|run)/.test(unit)) byUnit.set(unit, (byUnit.get(unit) ?? 0) + mb);
    stepMb = Math.max(stepMb, ...byUnit.values());
  }, 250);
  const beganMs = performance.now();
  const { failures, longestMs } = await changeHost(bench, [source], () =>
    bench.type('services', 'move', 'ledger', '--to', target.name, '--yes'),
  ).finally(() => clearInterval(timer));
  const totalSeconds = (performance.now() - beganMs) / 1000;
  if (failures.length > 0) throw new Error(`requests have failed:\n${failures.join('\n')}`);
  await bench.type('snapshots', 'discard', 'ledger', '--yes');
  return { waitedSeconds: longestMs / 1000, totalSeconds, stepMb };
}

/** The repository has a snapshot already, and DNS changes at once. Returns the longest time without a write, s. */
async function measureRecipe(bench: Bench): Promise<number> {
  const { type, hosts } = bench;
  const [source, target] = hosts;
  await type('snapshots', 'save', 'ledger', '--yes');
  const { longestGapMs } = await changeHost(bench, [source, target], async () => {
    await type('stop', 'ledger', '--yes');
    const saved = JSON.parse(await type('snapshots', 'save', 'ledger', '--yes', '--json'));
    await type('services', 'remove', 'ledger', '--yes');
    // The target has run the service before and has snapshots of its own, so the restore needs an ID.
    const snapshot = [saved.tasks[0].result.snapshot.id, '--from', '../ledger.restore'];
    await type('snapshots', 'restore', 'ledger', ...snapshot, '--host', target.name, '--yes');
    await type('snapshots', 'resume', 'ledger', '--yes');
  });
  // The removal has kept the databases, and a move refuses a host with data.
  await source.ok(['rm', '-rf', '/var/lib/private/claudecluster-services/ledger'], { timeoutMs });
  return longestGapMs / 1000;
}

function asTable(columns: Column[]): string {
  const row = (what: string, cell: (of: (figure: keyof Run) => number, column: Column) => string): string => {
    const cells = columns.map((column) => cell((figure) => median(column.runs.map((run) => run[figure])), column));
    return `| ${what} | ${cells.join(' | ')} |`;
  };
  return [
    `| 1 GB, four writes a second | ${columns.map(({ files }) => `${files.toLocaleString('en')} files`).join(' | ')} |`,
    `|---${'|---'.repeat(columns.length)}|`,
    row('longest wait of a request; time offline by way of a snapshot', (of, { offlineSeconds }) => {
      const waited = of('waitedSeconds');
      return `${waited.toFixed(1)} s; ${offlineSeconds.toFixed(1)} s (${(waited / offlineSeconds).toFixed(2)} x)`;
    }),
    row('the whole command', (of) => `${of('totalSeconds').toFixed(0)} s`),
    row('peak anonymous memory of the largest step or daemon', (_, { runs }) => {
      return `${Math.max(...runs.map(({ stepMb }) => stepMb)).toFixed(0)} MB`;
    }),
  ].join('\n');
}
