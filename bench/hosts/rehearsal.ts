/** `npm run bench:hosts -- --rehearsal` measures the rehearsal of a migration, beside the same work with plain tools. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { clientVariables, superuser } from '../../src/services/postgres.ts';
import { offerPackages } from '../../test/hosts/support/debian-archive.ts';
import type { Host } from '../../test/hosts/support/host.ts';
import { type Laptop, startWithLaptop } from '../../test/hosts/support/laptop.ts';
import { median } from '../harness.ts';
import { type Comparison, measuredOn } from './comparison.ts';

const help = `Usage: npm run bench:hosts -- --rehearsal [--sizes MB,MB] [--runs N] [--verbose]

  --sizes MB,MB   the sizes of the service's PostgreSQL database (default 50,500)
  --runs N        report the median of this many runs (default 3)
  --verbose       print the output of the commands, and each run

The host runs Debian 13, unless HOSTS_DEBIAN=12.
Exit codes: 0 measured · 1 measurement failed · 2 usage
`;

const timeoutMs = 1_200_000;
const manifest = 'name: shop\nrun: node server.js\nport: 3000\nhealth: /\nsoak: 1s\ndatabase: postgres\n';
/** A start and a migration that cost little make our own share as large as it gets. */
const server = `require('node:http').createServer((_, reply) => reply.end()).listen(process.env.PORT);`;
const migration = 'ALTER TABLE orders ADD paid boolean; CREATE INDEX ON orders (created)';

const schema = `CREATE TABLE orders (id bigserial PRIMARY KEY, mail text, created timestamptz, note text);
  CREATE INDEX ON orders (mail)`;
const growTo = (megabytes: number): string => `DO $$ BEGIN
  WHILE pg_database_size(current_database()) < ${megabytes}e6 LOOP
    INSERT INTO orders (mail, created, note)
      SELECT left(md5(random()::text), 12) || '@example.com', clock_timestamp(), repeat(md5(random()::text), 6)
      FROM generate_series(1, 10000);
  END LOOP; END $$`;

/** It loads into the running server, and neither compresses the dump nor analyzes the copy. */
const plainScript = `start() {
    PORT=3001 /usr/lib/claudecluster/node -e "$1" &
    until curl -fs http://127.0.0.1:3001/; do sleep 0.02; done
    kill $!; wait
  }
  pg_dump -Fc -Z0 --no-sync -f /var/tmp/dump
  createdb copy; pg_restore -d copy /var/tmp/dump
  start "$1"; psql -d copy -c "$2"; start "$1"; start "$1"`;

/** In seconds. */
type Run = Record<'plain' | 'rehearsed' | 'skipped', number>;
/** Runs claudecluster on the laptop, and returns its output. */
type Type = (...words: string[]) => Promise<string>;

export const rehearsal: Comparison = {
  help,
  parse(args) {
    const [flag, text] = [{ type: 'boolean' }, { type: 'string' }] as const;
    const { values } = parseArgs({ args, options: { sizes: text, runs: text, verbose: flag } });
    const [sizes, count] = [(values.sizes ?? '50,500').split(',').map(Number), Number(values.runs ?? 3)];
    if (![...sizes, count].every((value) => value > 0)) throw new Error('--sizes and --runs take positive numbers');
    return async (packages, defer) => {
      const { fleet, laptop } = await startWithLaptop(1, { packages, privateNetworks: true });
      defer(() => fleet.stop());
      const host = fleet.hosts[0] as Host;
      const type = await deploy(host, laptop, values.verbose);
      const columns = sizes.sort((a, b) => a - b).map((size) => ({ size, runs: [] as Run[] }));
      for (const { size, runs } of columns) {
        await shell(host, 'psql -c "$1" -c "VACUUM ANALYZE" -c CHECKPOINT', growTo(size));
        while (runs.length < count) runs.push(await measure(host, type));
        if (values.verbose) console.table(runs);
      }
      const version = (await shell(host, 'psql -Atc "SHOW server_version"')).split(' ')[0];
      console.log(
        `${asTable(columns)}\n\n${count > 1 ? `Medians of ${count} runs` : 'One run'} with PostgreSQL ${version}. ${measuredOn()}`,
      );
    };
  },
};

/** Runs a script on the host, as the superuser of the service's database. */
function shell(host: Host, script: string, ...args: string[]): Promise<string> {
  const variables = Object.entries(clientVariables('/var/lib/private/claudecluster-services/shop', superuser));
  return host.ok(['env', ...variables.map((pair) => pair.join('=')), 'sh', '-ec', script, 'sh', ...args], {
    timeoutMs,
  });
}

/** Deploys the first release, and leaves the second in the project. */
async function deploy(host: Host, laptop: Laptop, verbose = false): Promise<Type> {
  const write = (name: string, text: string): void => writeFileSync(join(laptop.home, 'shop', name), text);
  const type: Type = async (...words) => {
    const { code, stdout, stderr } = await laptop.run(['claudecluster', ...words], { cwd: 'shop', timeoutMs });
    if (verbose || code !== 0) console.log(`$ claudecluster ${words.join(' ')}\n${stderr}${stdout}`);
    if (code !== 0) throw new Error(`${words[0]} ended with exit code ${code}`);
    return stdout;
  };
  await offerPackages(host, ['postgresql']);
  mkdirSync(join(laptop.home, 'shop'));
  write('claudecluster.yaml', `${manifest}releaseCommand: sh migrate.sh\nrehearse: true\n`);
  write('server.js', server);
  write('migrate.sh', `psql "$DATABASE_URL" -c '${schema}'`);
  await type('setup', `root@${host.name}`, '--yes');
  await type('deploy', '--yes');
  write('migrate.sh', `psql "$DATABASE_URL" -c '${migration}'`);
  // No run includes the upload.
  await type('deploy', '--dry-run', '--skip-rehearsal');
  return type;
}

async function measure(host: Host, type: Type): Promise<Run> {
  const secondsOf = async (work: () => Promise<unknown>): Promise<number> => {
    await shell(host, 'sync -f /var');
    const beganMs = performance.now();
    await work();
    return (performance.now() - beganMs) / 1000;
  };
  const plain = await secondsOf(() => shell(host, plainScript, server, migration));
  await shell(host, 'dropdb copy; rm /var/tmp/dump');
  const rehearsed = await secondsOf(async () => {
    if (!(await type('deploy', '--dry-run')).includes('Rehearsed on a copy')) throw new Error('nothing was rehearsed');
  });
  return { plain, rehearsed, skipped: await secondsOf(() => type('deploy', '--dry-run', '--skip-rehearsal')) };
}

function asTable(columns: { size: number; runs: Run[] }[]): string {
  const row = (what: string, figure: (run: Run) => number): string => {
    const cells = columns.map(({ runs }) => {
      const seconds = median(runs.map(figure));
      return `${seconds.toFixed(1)} s (${(seconds / median(runs.map((run) => run.plain))).toFixed(2)} x)`;
    });
    return `| ${what} | ${cells.join(' | ')} |`;
  };
  return [
    `| | ${columns.map(({ size }) => `${size} MB`).join(' | ')} |`,
    `|---${'|---'.repeat(columns.length)}|`,
    row('`pg_dump`, `pg_restore`, the migration and three starts', (run) => run.plain),
    row('the time that the rehearsal adds to `deploy --dry-run`', (run) => run.rehearsed - run.skipped),
    row('the whole command', (run) => run.rehearsed),
  ].join('\n');
}
