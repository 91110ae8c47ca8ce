/** `npm run bench:hosts -- --snapshots` measures saving and restoring a service's files, beside restic alone. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import type { Host } from '../../test/hosts/support/host.ts';
import { type Laptop, startWithLaptop } from '../../test/hosts/support/laptop.ts';
import { type Bucket, startBucket } from '../../test/support/s3.ts';
import { removeDir } from '../../test/support/temp.ts';
import { median } from '../harness.ts';
import { type Comparison, measuredOn } from './comparison.ts';
import { sampleMemory } from './unit-memory.ts';

const help = `Usage: npm run bench:hosts -- --snapshots [--sizes GB,GB] [--runs N] [--verbose]

  --sizes GB,GB   the sizes of the service's files (default 0.3,3)
  --runs N        report the median of this many runs (default 3)
  --verbose       print the output of the commands, each run, and the host's journal

The host runs Debian 13, unless HOSTS_DEBIAN=12. It needs micromamba, and four times the largest size on the disk.
Exit codes: 0 measured · 1 measurement failed · 2 usage
`;

const timeoutMs = 1_200_000;
const state = '/var/lib/private/claudecluster-services/files';
const port = 3000;
const manifest = `name: files\nrun: node server.js\nport: ${port}\nhealth: /\n`;
/** It tells since when it listens. */
const server = `let since;
require('node:http').createServer((_, reply) => reply.end(since)).listen(process.env.PORT, () => (since = String(Date.now())));`;

/** Like uploads, they do not compress. Each 10 MB are one file of 5 MB and fifty of 100 kB. */
const fill = `const dir = process.env.STATE_DIRECTORY + '/uploads';
fs.rmSync(dir, { recursive: true, force: true });
for (let n = 0; n < process.argv[1] * 100; n++) {
  fs.mkdirSync(dir + '/' + n, { recursive: true });
  for (let i = 0; i <= 50; i++) fs.writeFileSync([dir, n, i].join('/'), require('crypto').randomBytes(i ? 1e5 : 5e6));
}`;

interface Bench {
  host: Host;
  bucket: Bucket;
  /** Runs claudecluster on the laptop. */
  type(...words: string[]): Promise<void>;
}

interface Cost {
  /** On the wall clock, which the host shares. */
  beganAtMs: number;
  seconds: number;
  ownMb: number;
  resticMb: number;
}

type Run = Record<'save' | 'saveAgain' | 'restore' | 'serving' | 'backup' | 'backupAgain' | 'download' | 'start', Cost>;

export const snapshots: Comparison = {
  help,
  parse(args) {
    const [flag, text] = [{ type: 'boolean' }, { type: 'string' }] as const;
    const { values } = parseArgs({ args, options: { sizes: text, runs: text, verbose: flag } });
    const [sizes, count] = [(values.sizes ?? '0.3,3').split(',').map(Number), Number(values.runs ?? 3)];
    if (![...sizes, count].every((value) => value > 0)) throw new Error('--sizes and --runs take positive numbers');
    return async (packages, defer) => {
      const { fleet, laptop } = await startWithLaptop(1, { packages });
      defer(() => fleet.stop());
      const bucket = await startBucket(fleet);
      defer(bucket.stop);
      const bench = await deploy(fleet.hosts[0] as Host, laptop, bucket, values.verbose);
      const columns = sizes.map((size) => ({ size, runs: [] as Run[] }));
      for (const { size, runs } of columns) {
        await bench.type('run', 'files', '--', 'node', '-e', fill, String(size));
        while (runs.length < count) runs.push(await measure(bench, `${size}-${runs.length}`));
        if (values.verbose) for (const run of runs) console.table(run);
      }
      if (values.verbose) console.log(await bench.host.ok(['journalctl', '--merge', '-n400', '-oshort-precise']));
      const version = (await bench.host.ok(['restic', 'version'])).split(' ')[1];
      console.log(
        `${asTable(columns)}\n\n${count > 1 ? `Medians of ${count} runs` : 'One run'} with restic ${version}. ${measuredOn()}`,
      );
    };
  },
};

async function deploy(host: Host, laptop: Laptop, bucket: Bucket, verbose = false): Promise<Bench> {
  mkdirSync(join(laptop.home, 'files'));
  writeFileSync(join(laptop.home, 'files/claudecluster.yaml'), manifest);
  writeFileSync(join(laptop.home, 'files/server.js'), server);
  await laptop.own();
  const type = async (...words: string[]): Promise<void> => {
    const { code, stdout, stderr } = await laptop.run(['claudecluster', ...words], {
      cwd: 'files',
      env: bucket.env,
      timeoutMs,
    });
    if (verbose || code !== 0) console.log(`$ claudecluster ${words.join(' ')}\n${stderr}${stdout}`);
    if (code !== 0) throw new Error(`${words[0]} ended with exit code ${code}`);
  };
  await type('setup', `root@${host.name}`, '--yes');
  await type('deploy', '--yes');
  return { host, bucket, type };
}

/** Both begin with an empty repository, and a restore ends with its files on the disk. */
async function measure({ host, bucket, type }: Bench, name: string): Promise<Run> {
  const variables = {
    ...bucket.env,
    RESTIC_REPOSITORY: `${bucket.url}/alone-${name}`,
    RESTIC_PASSWORD: 'only a benchmark',
  };
  const env = ['env', 'HOME=/root', ...Object.entries(variables).map((pair) => pair.join('='))];
  const shell = (script: string) => () => host.ok([...env, 'sh', '-ec', script], { timeoutMs });
  const ours =
    (verb: string, ...words: string[]) =>
    () =>
      type('snapshots', verb, 'files', '--yes', ...words);
  const [alone, url] = [shell(`cd ${state}; restic backup --quiet .`), `http://127.0.0.1:${port}/`];

  await shell('restic init')();
  const backup = await costOf(host, alone);
  const backupAgain = await costOf(host, alone);
  const download = await costOf(host, shell('restic restore --quiet latest --target /var/copy; sync -f /var/copy'));
  const start = await costOf(
    host,
    shell(`systemctl restart claudecluster-service@files; until curl -fs ${url}; do sleep 0.02; done`),
  );
  await shell('rm -r /var/copy')();
  removeDir(join(bucket.dir, `alone-${name}`));

  await ours('setup', '--repository', `${bucket.url}/${name}`, '--restore-file', `../${name}.restore`)();
  const save = await costOf(host, ours('save'));
  const saveAgain = await costOf(host, ours('save'));
  const restore = await costOf(host, ours('restore'));
  const serving = { ...restore, seconds: (Number(await host.ok(['curl', '-fs', url])) - restore.beganAtMs) / 1000 };
  for (const verb of ['discard', 'off']) await ours(verb)();
  removeDir(join(bucket.dir, name));
  return { save, saveAgain, restore, serving, backup, backupAgain, download, start };
}

async function costOf(host: Host, work: () => Promise<unknown>): Promise<Cost> {
  await host.ok(['sync', '-f', '/var'], { timeoutMs });
  const peak = { ownMb: 0, resticMb: 0 };
  const timer = setInterval(() => {
    const now = { ownMb: 0, resticMb: 0 };
    for (const { program, mb } of sampleMemory(host)) now[program === 'restic' ? 'resticMb' : 'ownMb'] += mb;
    for (const whose of ['ownMb', 'resticMb'] as const) peak[whose] = Math.max(peak[whose], now[whose]);
  }, 250);
  const [beganMs, beganAtMs] = [performance.now(), Date.now()];
  await work().finally(() => clearInterval(timer));
  return { beganAtMs, seconds: (performance.now() - beganMs) / 1000, ...peak };
}

function asTable(columns: { size: number; runs: Run[] }[]): string {
  type Figure = (run: Run) => number;
  const row = (what: string, cell: (of: (figure: Figure) => number) => string): string =>
    `| ${what} | ${columns.map(({ runs }) => cell((figure) => median(runs.map(figure)))).join(' | ')} |`;
  const times = (what: string, ours: keyof Run, ...theirs: (keyof Run)[]): string =>
    row(what, (of) => {
      const own = of((run) => run[ours].seconds);
      const other = of((run) => theirs.reduce((sum, part) => sum + run[part].seconds, 0));
      return `${own.toFixed(1)} s; ${other.toFixed(1)} s (${(own / other).toFixed(2)} x)`;
    });
  const memory = (what: string, whose: 'ownMb' | 'resticMb'): string =>
    row(what, (of) => `${of(({ save, restore }) => Math.max(save[whose], restore[whose])).toFixed(0)} MB`);
  return [
    `| | ${columns.map(({ size }) => `${size} GB`).join(' | ')} |`,
    `|---${'|---'.repeat(columns.length)}|`,
    times('first `snapshots save`; `restic backup`', 'save', 'backup'),
    times('the same with unchanged files', 'saveAgain', 'backupAgain'),
    times(
      '`snapshots restore` until the application listens; `restic restore`, `sync` and a restart',
      'serving',
      'download',
      'start',
    ),
    times('the whole command, which then checks health for 10 s (`soak`); the same', 'restore', 'download', 'start'),
    memory('peak anonymous memory of claudecluster and etcd', 'ownMb'),
    memory('peak anonymous memory of the restic that they start', 'resticMb'),
  ].join('\n');
}
