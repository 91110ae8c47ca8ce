/** The two ways to back the same database up continuously: rounds, and pgBackRest on Debian's own PostgreSQL. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { HostRounds } from '../../../src/deploy/snapshots/api.ts';
import type { Host } from '../../../test/hosts/support/host.ts';
import type { Laptop } from '../../../test/hosts/support/laptop.ts';
import type { Bucket } from '../../../test/support/s3.ts';
import { waitFor } from '../../../test/support/wait.ts';
import { sampleMemory } from '../unit-memory.ts';
import type { Measured, Meter } from './meter.ts';

export interface Way extends Measured {
  /** Runs a client of PostgreSQL. */
  client(...argv: string[]): Promise<unknown>;
  /** Resolves when the first base is restorable. */
  turnOn(): Promise<void>;
  /** Resolves when the database of that time accepts connections. */
  restore(at: Date): Promise<void>;
}

export interface OurWay extends Way {
  /** Runs claudecluster on the laptop, and returns its standard output. */
  type(...words: string[]): Promise<string>;
  rounds(): Promise<HostRounds>;
}

export const timeoutMs = 1_200_000;

const manifest = 'name: shop\nrun: sleep infinity\ndatabase: postgres\ndata: [uploads]\nsoak: 1s\n';

interface Place {
  laptop: Laptop;
  bucket: Bucket;
  /** The bucket as restic names it. */
  url: string;
  verbose: boolean;
}

/** The host becomes a cluster with 1 GB of memory, and has its own directory on the laptop. */
export async function startRounds(host: Host, { laptop, bucket, url, verbose }: Place): Promise<OurWay> {
  const cwd = `${host.name}/shop`;
  mkdirSync(join(laptop.home, cwd), { recursive: true });
  writeFileSync(join(laptop.home, cwd, 'claudecluster.yaml'), manifest);
  host.limitMemory(1_024);
  await laptop.own();
  const type = async (...words: string[]): Promise<string> => {
    const options = { cwd, env: { ...bucket.env, XDG_CONFIG_HOME: `/home/ann/${host.name}/config` }, timeoutMs };
    const { code, stdout, stderr } = await laptop.run(['claudecluster', ...words], options);
    if ((verbose && !words.includes('--json')) || code !== 0)
      console.log(`${host.name} $ claudecluster ${words.join(' ')}\n${stderr}${stdout}`);
    if (code !== 0) throw new Error(`${words[0]} ended with exit code ${code}`);
    return stdout;
  };
  const rounds = async (): Promise<HostRounds> =>
    JSON.parse(await type('snapshots', 'status', 'shop', '--json')).snapshots.hosts[0].rounds;
  await host.ok(['systemctl', 'disable', '--now', 'postgresql']);
  await type('setup', `root@${host.name}`, '--yes');
  await type('deploy', '--yes');
  const repository = `${url}/${host.name}`;
  // The daily snapshot must fall into no measurement.
  const at = `0 ${(new Date().getUTCHours() + 12) % 24} * * *`;
  await type(
    'snapshots',
    'setup',
    '--repository',
    repository,
    '--restore-file',
    '../shop.restore',
    '--every',
    'off',
    '--at',
    at,
  );
  await type('snapshots', 'save');
  return {
    host,
    door: 'plain',
    processes: () => sampleMemory(host, /\/claudecluster-(round|snapshot|step)[^/]*\.service$/),
    type,
    rounds,
    client: (...argv) => type('run', 'shop', '--', ...argv),
    async turnOn() {
      const began = new Date().toISOString();
      await type('snapshots', 'setup', '--every', '1m');
      const isCovered = async (): Promise<boolean> => (await rounds()).spans.some(({ to }) => to > began);
      await waitFor('the first round', isCovered, { timeoutMs, everyMs: 5_000 });
    },
    restore: async (time) => void (await type('snapshots', 'restore', 'shop', '--at', time.toISOString(), '--yes')),
  };
}

/** It has its defaults, with encryption like ours. PostgreSQL hands it a segment every minute. */
export async function startPgBackRest(host: Host, bucket: Bucket, meter: Meter): Promise<Way> {
  // Outside a unit, a command would not count in the host's processor time.
  const inUnit = ['systemd-run', '--uid=postgres', '--wait', '--pipe', '--quiet', '--collect', '--'];
  const asPostgres = (...argv: string[]) => host.ok([...inUnit, ...argv], { timeoutMs });
  const psql = (...commands: string[]) =>
    host.ok(['runuser', '-u', 'postgres', '--', 'psql', '-At', ...commands.flatMap((one) => ['-c', one])]);
  const pgbackrest = (...args: string[]) => asPostgres('pgbackrest', '--stanza=main', ...args);
  const systemctl = (verb: string) => host.ok(['systemctl', verb, `postgresql@${major}-main`], { timeoutMs });
  const directory = (await psql('SHOW data_directory')).trim();
  const major = directory.split('/').at(-2);
  const settings = {
    type: 's3',
    path: '/pgbackrest',
    's3-bucket': 'bucket',
    's3-endpoint': meter.address,
    's3-region': 'us-east-1',
    's3-uri-style': 'path',
    's3-key': bucket.env.AWS_ACCESS_KEY_ID,
    's3-key-secret': bucket.env.AWS_SECRET_ACCESS_KEY,
    'storage-port': meter.ports.secure,
    'storage-verify-tls': 'n',
    'cipher-type': 'aes-256-cbc',
    'cipher-pass': 'only-a-benchmark',
    'retention-full': 7,
  };
  const lines = Object.entries(settings).map(([name, value]) => `repo1-${name}=${value}\n`);
  writeFileSync(join(host.root, 'etc/pgbackrest.conf'), `[global]\n${lines.join('')}[main]\npg1-path=${directory}\n`);
  return {
    host,
    door: 'secure',
    processes: () =>
      sampleMemory(host, /\/postgresql@[^/]*\.service$/).filter(({ program }) => program === 'pgbackrest'),
    client: asPostgres,
    async turnOn() {
      await psql(
        'ALTER SYSTEM SET archive_mode = on',
        'ALTER SYSTEM SET archive_timeout = 60',
        "ALTER SYSTEM SET archive_command = 'pgbackrest --stanza=main archive-push %p'",
      );
      await systemctl('restart');
      await pgbackrest('stanza-create');
      await pgbackrest('--type=full', '--start-fast', 'backup');
    },
    async restore(at) {
      const target = `--target=${at.toISOString().replace('T', ' ').replace('Z', '+00')}`;
      await systemctl('stop');
      await asPostgres('find', directory, '-mindepth', '1', '-delete');
      await pgbackrest('--type=time', target, '--target-action=promote', 'restore');
      await systemctl('start');
      await waitFor('its recovery', async () => (await psql('SELECT pg_is_in_recovery()')) === 'f\n', { timeoutMs });
    },
  };
}
