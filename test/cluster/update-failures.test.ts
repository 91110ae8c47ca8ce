/**
 * Failed updates with real processes. In every case each node ends on a complete, known release, all voters are
 * healthy, and the record explains the failure. All cases share one cluster, because each must leave it healthy.
 */
import { randomBytes } from 'node:crypto';
import { appendFileSync, chmodSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { UpdateRecord } from '../../src/cluster/update/record.ts';
import { type BuildOptions, makeBuild, stamp } from '../support/builds.ts';
import { type CliResult, dist } from '../support/cli.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { type FaultyRsync, faultyRsync } from '../support/faulty-rsync.ts';
import { patience } from '../support/patience.ts';
import { removeDir, tempDir } from '../support/temp.ts';
import { waitFor } from '../support/wait.ts';

const within = (seconds: number): string => `${seconds * patience}s`;
/** Short timeouts that still pass the timing check of preflight. */
const quick = [
  ...['--health-timeout', within(12), '--stabilize-timeout', within(15)],
  ...['--trial', within(40), '--rollback-timeout', within(60)],
];

let scratch: string;
let cluster: DevCluster;
let rsync: FaultyRsync;
let good: string;
let builds = 0;

beforeAll(async () => {
  scratch = tempDir('failures');
  rsync = faultyRsync(scratch);
  process.env.PATH = `${rsync.bin}:${process.env.PATH}`;
  cluster = await startDevCluster();
  good = JSON.parse(readFileSync(join(dist, 'version.json'), 'utf8')).buildHash;
});

afterAll(async () => {
  await cluster?.stop();
  removeDir(scratch);
});

const build = (options: Pick<BuildOptions, 'behaviour'> = {}): ReturnType<typeof makeBuild> => {
  builds += 1;
  return makeBuild({
    to: join(scratch, `build-${builds}`),
    note: `build ${builds} ${randomBytes(8).toString('hex')}`,
    ...options,
  });
};

const update = (dir: string, ...flags: string[]): Promise<CliResult> =>
  cluster.cli(['update', dir, '--json', '--yes', ...quick, ...flags]);

const outcomeOf = (result: CliResult): { outcome: string; updateId: string } =>
  result.json.at(-1) as { outcome: string; updateId: string };

/** Expects every node to be healthy on the given release, with no trial and no update. */
async function expectHealthy(hashes: Record<string, string>): Promise<void> {
  const status = await waitFor(
    'every node to be healthy',
    async () => {
      const now = await cluster.status();
      return now.nodes.every((node) => node.healthy && node.status === 'active') ? now : null;
    },
    { timeoutMs: 20_000 },
  );
  expect(status.cluster).toMatchObject({ voters: 3, healthyVoters: 3 });
  expect(status.update).toBeNull();
  for (const node of status.nodes) {
    expect(node.trial).toBeNull();
    expect({ [node.nodeId]: node.release?.buildHash }).toEqual({ [node.nodeId]: hashes[node.nodeId] });
  }
}

const allGood = (): Record<string, string> => Object.fromEntries(cluster.nodes.map(({ nodeId }) => [nodeId, good]));

async function quarantined(hash: string): Promise<boolean> {
  const rows = (await cluster.cli(['releases', 'list', '--json'])).json.at(-1) as {
    buildHash: string;
    quarantine: unknown;
  }[];
  return rows.some((row) => row.buildHash === hash && row.quarantine !== null);
}

async function recordOf(result: CliResult): Promise<UpdateRecord> {
  return cluster.record(outcomeOf(result).updateId);
}

describe('a failed transfer', () => {
  const isNotBlamed = async (fault: 'fails' | 'cut' | 'corrupt', kind: string): Promise<void> => {
    const { dir } = await build();
    // New, incompressible data ensures that the cut happens in the middle of the transfer.
    writeFileSync(join(dir, 'ballast.bin'), randomBytes(4_000_000));
    chmodSync(join(dir, 'ballast.bin'), 0o644);
    const version = await stamp(dir);
    const before = (await cluster.status()).nodes.map((node) => node.incarnation);
    rsync.set(fault);
    const result = await update(dir);
    rsync.set(null);
    expect(outcomeOf(result).outcome).toBe('failed');
    expect(result.code).toBe(4);
    const record = await recordOf(result);
    expect(record.failure).toMatchObject({ kind });
    expect(record.failure?.next).not.toBe('');
    expect(await quarantined(version.buildHash)).toBe(false);
    expect((await cluster.status()).nodes.map((node) => node.incarnation)).toEqual(before);
    await expectHealthy(allGood());
  };
  const why = 'no node is touched, and the build is not blamed';
  it(`rsync fails: ${why}`, () => isNotBlamed('fails', 'fetch'));
  it(`rsync is killed half-way: ${why}`, () => isNotBlamed('cut', 'fetch'));
  it(`the tree that arrives is corrupt: ${why}`, () => isNotBlamed('corrupt', 'verify'));
});

describe('a bad build', () => {
  it('fails its own self-test: refused where it was staged, no node touched, quarantined', async () => {
    const { dir, version } = await build({ behaviour: 'self-test-fails' });
    const result = await update(dir);
    expect([outcomeOf(result).outcome, result.code]).toEqual(['failed', 4]);
    expect((await recordOf(result)).failure).toMatchObject({ kind: 'self-test' });
    expect(await quarantined(version.buildHash)).toBe(true);
    await expectHealthy(allGood());
  });

  it('crashes at start: the node rolls back automatically; a second attempt is refused', async () => {
    const { dir, version } = await build({ behaviour: 'crash' });
    const result = await update(dir);
    expect([outcomeOf(result).outcome, result.code]).toEqual(['rolled-back', 4]);
    const record = await recordOf(result);
    expect(record.failure).toMatchObject({ kind: 'start' });
    expect(record.failure?.evidence.length).toBeGreaterThan(0);
    expect(record.tasks.filter((task) => task.phase === 'rolled-back')).toHaveLength(1);
    expect(await quarantined(version.buildHash)).toBe(true);
    await expectHealthy(allGood());
    const again = await update(dir);
    expect([outcomeOf(again).outcome, again.code]).toEqual(['refused', 3]);
    expect(again.stdout).toContain('quarantined');
  });

  it('starts and never gets healthy: the health deadline ends it', async () => {
    const { dir, version } = await build({ behaviour: 'hang' });
    const result = await update(dir);
    expect([outcomeOf(result).outcome, result.code]).toEqual(['rolled-back', 4]);
    const kind = (await recordOf(result)).failure?.kind;
    expect(['start', 'health']).toContain(kind);
    expect(await quarantined(version.buildHash)).toBe(true);
    await expectHealthy(allGood());
  });

  it('gets healthy and dies before it is stable: not one node is committed', async () => {
    const { dir, version } = await build({ behaviour: 'dies-after=1500' });
    const result = await update(dir);
    expect([outcomeOf(result).outcome, result.code]).toEqual(['rolled-back', 4]);
    const record = await recordOf(result);
    expect(record.failure).toMatchObject({ kind: 'stability' });
    expect(record.tasks.some((task) => task.phase === 'committed')).toBe(false);
    expect(await quarantined(version.buildHash)).toBe(true);
    await expectHealthy(allGood());
  });

  it('fails on the leader: the leader rolls back automatically, and the other nodes keep the new release', async () => {
    const { leader } = (await cluster.status()).cluster;
    const { dir } = await build();
    failOnlyOn(dir, `/${leader}/`);
    const version = await stamp(dir);
    const result = await update(dir);
    expect([outcomeOf(result).outcome, result.code]).toEqual(['rolled-back', 4]);
    const record = await recordOf(result);
    expect(record.failure).toMatchObject({ nodeId: leader, kind: 'start' });
    expect(await quarantined(version.buildHash)).toBe(true);
    const expected = Object.fromEntries(
      cluster.nodes.map(({ nodeId }) => [nodeId, nodeId === leader ? good : version.buildHash]),
    );
    await expectHealthy(expected);
  });
});

/** The daemon of a node whose configuration has `where` in its path crashes at start. */
function failOnlyOn(dir: string, where: string): void {
  const index = join(dir, 'index.js');
  const guard = `if (process.argv.includes('daemon') && process.argv.some((word) => word.includes(${JSON.stringify(where)}))) { console.error('not on this node'); process.exit(1); }`;
  const text = readFileSync(index, 'utf8');
  const [first = '', ...rest] = text.split('\n');
  writeFileSync(index, [first, guard, ...rest].join('\n'));
  appendFileSync(join(dir, 'NOTES.txt'), `fails on ${where}\n`);
}
