/** `npm run bench:hosts -- --rounds` measures what rounds cost, beside pgBackRest with the same database and S3 server. */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { roundsPackages } from '../../../test/apps/support/counted-writes.ts';
import type { Host } from '../../../test/hosts/support/host.ts';
import { type Laptop, startWithLaptop } from '../../../test/hosts/support/laptop.ts';
import { repoRoot } from '../../../test/support/cli.ts';
import { startBucket } from '../../../test/support/s3.ts';
import { waitFor } from '../../../test/support/wait.ts';
import { type Comparison, measuredOn } from '../comparison.ts';
import { writeInto } from '../table.ts';
import { type Cost, costOf, type Meter, startMeter } from './meter.ts';
import { addEarlierRounds, keptRounds, type Reading, timeReading } from './month.ts';
import { type OurWay, startPgBackRest, startRounds, timeoutMs, type Way } from './ways.ts';

const parts = ['database', 'files', 'month'];

const help = `Usage: npm run bench:hosts -- --rounds [--only PART,PART] [--minutes N] [--verbose] [--write]

  --only PART,PART   of ${parts.join(', ')} (default: all)
  --minutes N        the length of each measurement, and for the files at least their interval (default 3)
  --verbose          print the output of the commands, and each measurement
  --write            put the tables into docs/internals/comparisons.md

Processor time is that of the whole host, less that of the same work without a backup. Our hosts have 1 GB of memory.
The hosts run Debian 13, unless HOSTS_DEBIAN=12. It needs micromamba, and 12 GB on the disk.
Exit codes: 0 measured · 1 measurement failed · 2 usage
`;

/** pgbench makes a database of 1 GB. */
const scale = '68';
const fileCount = 100_000;
const minutesOfMonth = 30 * 24 * 60;

interface Bench {
  meter: Meter;
  minutes: number;
  verbose: boolean;
}

interface Costs extends Record<'base' | 'idle' | 'busy' | 'restore', Cost> {
  without: Record<'idle' | 'busy', Cost>;
}

export const rounds: Comparison = {
  help,
  parse(args) {
    const [flag, text] = [{ type: 'boolean' }, { type: 'string' }] as const;
    const { values } = parseArgs({ args, options: { only: text, minutes: text, verbose: flag, write: flag } });
    const [only, minutes, verbose] = [values.only?.split(',') ?? parts, Number(values.minutes ?? 3), !!values.verbose];
    if (!Number.isInteger(minutes) || minutes < 1) throw new Error('--minutes takes a positive whole number');
    if (!only.every((part) => parts.includes(part))) throw new Error(`--only takes ${parts.join(', ')}`);
    return async (packages, defer) => {
      const { fleet, laptop } = await startWithLaptop(3, { packages, also: roundsPackages });
      defer(() => fleet.stop());
      const bucket = await startBucket(fleet);
      defer(bucket.stop);
      const meter = await startMeter(fleet, bucket);
      defer(meter.stop);
      const [first, second, third] = fleet.hosts as [Host, Host, Host];
      const bench = { meter, minutes, verbose };
      const place = { laptop, bucket, verbose };
      const ofDatabase = async (): Promise<string[]> => {
        if (only.every((part) => part === 'files')) return [];
        const ours = await startRounds(first, {
          ...place,
          url: `s3:http://${meter.address}:${meter.ports.plain}/bucket`,
        });
        const tables: string[] = [];
        if (only.includes('database'))
          tables.push(await compareDatabases(bench, ours, await startPgBackRest(second, bucket, meter)));
        if (only.includes('month')) tables.push(await measureMonth(ours, laptop));
        return tables;
      };
      const ofFiles = async (): Promise<string[]> => {
        if (!only.includes('files')) return [];
        return [await measureFiles(bench, await startRounds(third, { ...place, url: bucket.url }))];
      };
      // Both mostly wait, and each host has its own count of processor time.
      const results = await Promise.all([ofDatabase(), ofFiles()]);
      const text = [...results.flat(), `One run, with --minutes ${minutes}. ${measuredOn()}`].join('\n');
      console.log(text);
      if (values.write) writeInto(join(repoRoot, 'docs/internals/comparisons.md'), '--rounds --write', text);
    };
  },
};

async function measure({ meter, verbose }: Bench, way: Way, name: string, work: () => Promise<unknown>): Promise<Cost> {
  const cost = await costOf(meter, way, work);
  if (verbose) console.log(`${way.host.name}, ${name}: ${JSON.stringify(cost)}`);
  return cost;
}

async function measureDatabase(bench: Bench, way: Way): Promise<Costs> {
  const seconds = bench.minutes * 60;
  const rest = () => sleep(seconds * 1_000);
  const write = () => way.client('pgbench', '--no-vacuum', '--skip-some-updates', '--rate=10', `--time=${seconds}`);
  await way.client('pgbench', '--initialize', '--init-steps=dtGvp', `--scale=${scale}`, '--quiet');
  await way.client('psql', '-U', 'postgres', '-c', 'CHECKPOINT');
  const busyWithout = await measure(bench, way, 'writes without a backup', write);
  const without = { busy: busyWithout, idle: await measure(bench, way, 'idle without a backup', rest) };
  const base = await measure(bench, way, 'base', way.turnOn);
  const busy = await measure(bench, way, 'writes', write);
  const at = new Date(Date.now() - 30_000);
  // The last writes have yet to be saved.
  await sleep(90_000);
  const idle = await measure(bench, way, 'idle', rest);
  return { without, base, busy, idle, restore: await measure(bench, way, 'restore', () => way.restore(at)) };
}

function shareOf(cost: Cost, without: Cost): string {
  const share = cost.processorSeconds / cost.seconds - without.processorSeconds / without.seconds;
  return `${(share * 100).toFixed(1)} %`;
}

const megabytes = (bytes: number): string => `${(bytes / 1e6).toFixed(1)} MB`;

async function compareDatabases(bench: Bench, ...ways: Way[]): Promise<string> {
  const columns = await Promise.all(ways.map((way) => measureDatabase(bench, way)));
  const row = (what: string, cell: (costs: Costs) => string): string =>
    `| ${what} | ${columns.map(cell).join(' | ')} |`;
  const ofMonth = ({ busy, base }: Costs, what: 'requests' | 'uploadedBytes'): number =>
    (busy[what] / bench.minutes) * minutesOfMonth + base[what] * 30;
  return [
    '| a database of 1 GB | rounds | pgBackRest |',
    '|---|---|---|',
    row('idle: share of a core; requests', ({ idle, without }) => `${shareOf(idle, without.idle)}; ${idle.requests}`),
    row('ten writes a second: share of a core', ({ busy, without }) => shareOf(busy, without.busy)),
    row('peak anonymous memory', ({ busy }) => `${busy.peakMb.toFixed(0)} MB`),
    row('requests; upload a minute', ({ busy }) => {
      return `${(busy.requests / bench.minutes).toFixed(0)}; ${megabytes(busy.uploadedBytes / bench.minutes)}`;
    }),
    row('a base: processor time; requests; upload', ({ base }) => {
      return `${base.processorSeconds.toFixed(0)} s; ${base.requests}; ${megabytes(base.uploadedBytes)}`;
    }),
    row('30 days of that with a daily base: requests; upload', (costs) => {
      const requests = Math.round(ofMonth(costs, 'requests')).toLocaleString('en');
      return `${requests}; ${(ofMonth(costs, 'uploadedBytes') / 1e9).toFixed(0)} GB`;
    }),
    row('a restore to a moment', ({ restore }) => `${restore.seconds.toFixed(0)} s`),
    '',
  ].join('\n');
}

async function measureMonth(ours: OurWay, laptop: Laptop): Promise<string> {
  await ours.type('snapshots', 'setup', '--every', 'off');
  const before = await timeReading(ours);
  await ours.turnOn();
  await addEarlierRounds(ours, laptop);
  const [after, ofMoment] = [await timeReading(ours), await timeReading(ours, '--at', 'latest')];
  const cells = (what: keyof Reading): string => `${before[what].toFixed(1)} s | ${after[what].toFixed(1)} s`;
  return [
    `| | at first | with the ${keptRounds} rounds that a month leaves |`,
    '|---|---|---|',
    `| \`snapshots list\` | ${cells('listSeconds')} |`,
    `| the plan of a restore | ${cells('planSeconds')} |`,
    `| the plan of a restore to a moment | | ${ofMoment.planSeconds.toFixed(1)} s |`,
    '',
  ].join('\n');
}

const fill = `for (let n = 0; n < ${fileCount}; n++) {
  if (n % 100 === 0) fs.mkdirSync('uploads/' + n / 100);
  fs.writeFileSync('uploads/' + Math.floor(n / 100) + '/' + n, require('crypto').randomBytes(1000));
}`;

/** The writes go to a small database and to new files. */
async function measureFiles(bench: Bench, ours: OurWay): Promise<string> {
  const work = (seconds: number) => () =>
    ours.client(
      'sh',
      '-ec',
      `pgbench -n -N -R 10 -T ${seconds} & while kill -0 $! 2>/dev/null; do date > uploads/0/$(date +%s); sleep 5; done`,
    );
  await ours.client('node', '-e', fill);
  await ours.client('pgbench', '--initialize', '--quiet');
  const without = await measure(bench, ours, 'files without a backup', work(bench.minutes * 60));
  const filledMs = Date.now();
  await ours.turnOn();
  const filesOf = async () => (await ours.rounds()).parts.files ?? { everyMs: 0 };
  const isSaved = async (): Promise<boolean> => Date.parse((await filesOf()).savedUntil ?? '') > filledMs;
  await waitFor('the upload of all files', isSaved, { timeoutMs, everyMs: 5_000 });
  const { everyMs } = await filesOf();
  // A shorter measurement could miss the save of the files.
  const cost = await measure(bench, ours, 'files', work(Math.max(bench.minutes * 60, Math.ceil(everyMs / 1_000))));
  return `With ${fileCount.toLocaleString('en')} files and ten writes a second: ${shareOf(cost, without)} of a core, and ${cost.peakMb.toFixed(0)} MB at the peak. Files are saved every ${(everyMs / 1_000).toFixed(0)} s.\n`;
}
