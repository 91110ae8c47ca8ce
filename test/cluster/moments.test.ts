/** Returns to moments of the rounds in `dev up`. Each test continues from the one before. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { createRandom } from '../../sim/world/random.ts';
import { application, type Client, clientOf, eventually } from '../support/applications.ts';
import { dist, spawnCli } from '../support/cli.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { longer } from '../support/longer.ts';
import { guideBlock } from '../support/manual.ts';
import { killHard, processesUsing } from '../support/processes.ts';
import { forgeRepository } from '../support/restic-repository.ts';
import { loseSegment, relabelBases } from '../support/rounds.ts';
import { tempDir } from '../support/temp.ts';

let cluster: DevCluster;
let client: Client;

const dir = tempDir('moments');
const restoreFile = join(dir, 'shop.restore');
const restic = { RESTIC_REPOSITORY: join(dir, 'repository'), RESTIC_PASSWORD: 'swordfish' };
const project = (name: string, version: string) =>
  application('node', version, {
    manifest: { name, domain: `${name}.test`, port: undefined, data: ['uploads'], database: 'postgres' },
  });
const now = (): string => new Date().toISOString();
const run = async (args: string[], code = 0): Promise<string> => {
  const { stdout, stderr } = await client.run(args, code);
  return stdout + stderr;
};
const inside = async (script: string, flags: string[] = [], name = 'shop'): Promise<string> =>
  (await client.run(['run', name, ...flags, '--', 'sh', '-ec', script])).stdout.trim();
/** Returns a time just after its commit. */
const order = async (id: number): Promise<number> =>
  Number(
    await inside(
      `touch uploads/${id}; psql -qc 'INSERT INTO orders OVERRIDING SYSTEM VALUE VALUES (${id})'; date +%s%3N`,
    ),
  );
const printOrders = "echo $CLAUDECLUSTER_VERSION: $(psql -Atc 'SELECT id FROM orders ORDER BY id')";
const orders = (flags: string[] = [], name = 'shop') => inside(printOrders, flags, name);
const restore = (...flags: string[]) => run(['snapshots', 'restore', ...flags, '--yes']);

async function untilCovered(at = now()): Promise<void> {
  await eventually(`a round after ${at}`, async () => {
    const { snapshots } = await client.show('shop');
    expect(snapshots?.hosts[0]?.rounds?.spans.at(-1)?.to ?? '').toSatisfy((to: string) => to >= at);
    return true;
  });
}

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1, startMs: 180_000 });
  client = clientOf(cluster);
  await client.deploy(project('shop', '1.0.0'));
  await inside("psql -c 'CREATE TABLE orders (id int PRIMARY KEY GENERATED ALWAYS AS IDENTITY)'");
  // The key of a forged repository is cheap to derive.
  forgeRepository(restic.RESTIC_REPOSITORY, restic.RESTIC_PASSWORD);
  writeFileSync(
    restoreFile,
    Object.entries(restic)
      .map(([name, value]) => `${name}=${value}\n`)
      .join(''),
    { mode: 0o600 },
  );
  await run(['snapshots', 'setup', 'shop', '--restore-file', restoreFile, '--every', '5s', '--yes']);
  await untilCovered();
}, 600_000);
afterAll(() => cluster?.stop());

it("the guide's `run --at` brings deleted rows back while later orders stay, and `restore --at` returns to that moment", async () => {
  await order(1);
  const at = now();
  await inside("psql -c 'DELETE FROM orders' -c 'INSERT INTO orders OVERRIDING SYSTEM VALUE VALUES (2)'");
  await untilCovered();
  const script = guideBlock('snapshots.md', 'Bring deleted rows back').replace('2027-01-08 14:06', at);
  const command = `claudecluster() { "${process.execPath}" "${join(dist, 'index.js')}" "$@"; }`;
  const env = { ...process.env, CLAUDECLUSTER_CONFIG: cluster.config };
  await promisify(execFile)('sh', ['-ec', `${command}\n${script}`], { cwd: dir, env });
  expect(await orders()).toBe('1.0.0: 1 2');
  await restore('shop', '--at', at);
  expect(await orders()).toBe('1.0.0: 1');
}, 600_000);

longer('the command of `run --at` has its input and exit code, no network, and changes nothing', async () => {
  await untilCovered();
  const script = `cat; tail -n +3 /proc/net/dev | cut -d: -f1 | tr -d ' '; ls uploads/; rm uploads/1
    psql "$DATABASE_URL" -qc 'DROP TABLE orders'; exit 7`;
  const ended = await cluster.cli(['run', 'shop', '--at', 'latest', '--', 'sh', '-ec', script], { stdin: 'typed\n' });
  expect([ended.code, ended.stdout], ended.stderr).toEqual([7, 'typed\nlo\n1\n']);
  expect([await orders(), await inside('ls uploads/')]).toEqual(['1.0.0: 1', '1']);
});

longer(
  'an open `run --at` keeps no snapshot waiting, and a killed client leaves neither a copy nor a process',
  async () => {
    const copies = join(cluster.nodes[0]?.base ?? '', 'service-snapshots/shop/run-at');
    const isClean = (): boolean => readdirSync(copies).length + processesUsing(copies).length === 0;
    const open = () =>
      spawnCli(['run', 'shop', '--at', 'latest', '--', 'sh', '-c', 'echo open; exec sleep 1000'], cluster);
    await eventually('the last copy to be deleted', isClean);
    const running = open();
    await once(running.stdout ?? running, 'data');
    await run(['snapshots', 'save', 'shop']);
    killHard(running.pid);
    await eventually('the end of the command', isClean);
    const preparing = open();
    await once(preparing.stderr ?? preparing, 'data');
    await eventually('the download', () => !isClean());
    killHard(preparing.pid);
    await eventually('the end of the download', isClean);
  },
  600_000,
);

longer('a moment that is not covered is refused with one that works, and the service keeps running', async () => {
  const refusal = await run(['snapshots', 'restore', 'shop', '--at', '3d', '--yes'], 3);
  const [, nearest = ''] = /--at '(.*?)'/.exec(refusal.replace(/\s+/g, ' ')) ?? [];
  expect(await orders(['--at', nearest])).toMatch(/^1\.0\.0:/);
  const plan = await cluster.cli(['snapshots', 'restore', 'shop', '--at', nearest, '--dry-run'], {
    env: { TZ: 'Asia/Tokyo' },
  });
  expect(plan.stdout).toMatch(new RegExp(`moment +${nearest} UTC.*Asia/Tokyo.*database.*files.*ran since`, 's'));
});

longer(
  'ten random moments each have the rows and the release of their time',
  async () => {
    const seed = Number(process.env.MOMENTS_SEED ?? 1);
    const random = createRandom(seed);
    /** From the end of each order until the next command, the service had exactly this state. */
    const record: { from: number; to: number; state: string }[] = [];
    const ids = (await orders()).split(' ').slice(1);
    for (const version of ['1.0.0', '2.0.0']) {
      if (version !== '1.0.0') await client.deploy(project('shop', version));
      await untilCovered();
      for (let count = 0; count < 5; count++) {
        ids.push(String(10 + ids.length));
        const from = await order(Number(ids.at(-1)));
        record.push({ from, to: Date.now(), state: `${version}: ${ids.join(' ')}` });
      }
    }
    await untilCovered();
    for (let count = 0; count < 10; count++) {
      const { from, to, state } = random.pick(record);
      const at = new Date(random.int(from, to)).toISOString();
      await restore('shop', '--at', at);
      const [rows, ...uploads] = (await inside(`${printOrders}; ls uploads/`)).split('\n');
      expect(rows, `${at}, with MOMENTS_SEED=${seed}`).toBe(state);
      expect(uploads).toEqual(expect.arrayContaining(state.split(' ').slice(1)));
    }
  },
  1_200_000,
);

longer(
  'a copy gets the data of a moment, and keeps its own release',
  async () => {
    await client.deploy(project('staging', '9.0.0'));
    await untilCovered();
    const [before, at] = [await orders(), now()];
    await order(30);
    await untilCovered();
    await restore('staging', '--copy-of', 'shop', '--at', at);
    expect(await orders([], 'staging')).toBe(before.replace(/^\S+/, '9.0.0:'));
  },
  600_000,
);

longer(
  'the test replays the last round, and a missing segment fails it',
  async () => {
    await run(['snapshots', 'save', 'shop']);
    await order(31);
    await untilCovered();
    expect(await run(['snapshots', 'test', 'shop'])).toContain('data and last round verified');
    // An idle service adds no round, so the damaged one stays the last.
    const forged = loseSegment(restic);
    expect(await run(['snapshots', 'test', 'shop'], 4)).toContain('the log of PostgreSQL is incomplete');
    expect(await run(['snapshots', 'restore', 'shop', '--at', 'latest', '--yes'], 4)).toContain(
      'its data is unchanged',
    );
    forged.undo();
  },
  600_000,
);

longer(
  'a new server gets the writes up to the last round, or with --at those of a moment',
  async () => {
    const [earlier, at] = [await orders(), now()];
    await order(32);
    await untilCovered();
    const last = await orders();
    await cluster.stop();
    cluster = await startDevCluster({ nodes: 1, startMs: 180_000 });
    client = clientOf(cluster);
    await restore('shop', '--from', restoreFile);
    expect(await orders()).toBe(last);
    await restore('shop', '--from', restoreFile, '--at', at);
    expect(await orders()).toBe(earlier);
  },
  600_000,
);

longer(
  'a host with another major version gets the rows of the snapshot and the files of the last round',
  async () => {
    await run(['snapshots', 'save', 'shop']);
    const saved = await orders();
    const at = new Date(await order(40)).toISOString();
    await untilCovered();
    relabelBases(restic, 9);
    expect(await run(['snapshots', 'restore', 'shop', '--at', at, '--yes'], 3)).toContain('install postgresql-9');
    expect(await run(['run', 'shop', '--at', at, '--', 'true'], 3)).toContain('install postgresql-9');
    expect(await restore('shop', '--at', 'latest')).toContain('Warning: PostgreSQL lacks its writes from');
    expect([await orders(), await inside('ls uploads/40')]).toEqual([saved, 'uploads/40']);
  },
  600_000,
);
