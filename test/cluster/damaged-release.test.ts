/**
 * Releases that do not match their hash, on a real cluster (P7): a build that modifies its own files, and known-good
 * releases that are damaged during a trial. All cases share one cluster, because each must leave it healthy.
 */
import { appendFileSync, chmodSync, lstatSync, readFileSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { endProbation } from '../../src/guard/trial/probation-lifecycle.ts';
import { readDamage } from '../../src/guard/trial/release-integrity.ts';
import { readInstalled, readLastRollback, readTrial } from '../../src/guard/trial/trial-view.ts';
import { committedFile, committedHere } from '../../src/release/committed.ts';
import { verifyRelease } from '../../src/release/verify.ts';
import { type BuildOptions, makeBuild, readVersion } from '../support/builds.ts';
import { type CliResult, dist } from '../support/cli.ts';
import { type DevCluster, type DevNode, startDevCluster } from '../support/dev-cluster.ts';
import { removeDir, tempDir } from '../support/temp.ts';
import { waitFor } from '../support/wait.ts';

/** Short timeouts that still pass the timing check of preflight. */
const quick = ['--health-timeout', '12s', '--stabilize-timeout', '15s', '--trial', '40s', '--rollback-timeout', '60s'];

let scratch: string;
let cluster: DevCluster;
let builds = 0;
beforeAll(async () => {
  scratch = tempDir('damaged');
  cluster = await startDevCluster();
});
afterAll(async () => {
  await cluster?.stop();
  removeDir(scratch);
});

const build = (behaviour?: BuildOptions['behaviour']): ReturnType<typeof makeBuild> => {
  builds += 1;
  const to = join(scratch, `build-${builds}`);
  return makeBuild({ to, note: `build ${builds}`, ...(behaviour === undefined ? {} : { behaviour }) });
};
const update = (dir: string, ...flags: string[]): Promise<CliResult> =>
  cluster.cli(['update', dir, '--json', '--yes', ...quick, ...flags]);
const outcomeOf = (result: CliResult): string => (result.json.at(-1) as { outcome: string }).outcome;
const follower = async (): Promise<DevNode> => {
  const { leader } = (await cluster.status()).cluster;
  return cluster.nodes.find((node) => node.nodeId !== leader) as DevNode;
};
const file = (node: DevNode, hash: string, name: string): string => join(node.base, 'releases', hash, name);
const modifyInPlace = (path: string, change: () => void): void => {
  const mode = lstatSync(path).mode & 0o7777;
  chmodSync(path, 0o644);
  change();
  chmodSync(path, mode);
};

/** Waits until every node is healthy and reports no damage, then verifies each running release. */
async function allHealthy(): Promise<void> {
  await waitFor(
    'every node to be healthy',
    async () => {
      const { nodes, update: running } = await cluster.status();
      const calm = running === null && nodes.every((one) => one.healthy && one.status === 'active' && !one.trial);
      return calm && cluster.nodes.every(({ base }) => readDamage(base).length === 0);
    },
    { timeoutMs: 90_000 },
  ).catch((cause: unknown) => {
    throw new Error(cluster.logs(), { cause });
  });
  for (const { base } of cluster.nodes) await verifyRelease(base, readInstalled(base) ?? '');
}

/**
 * Damages a follower's known-good release as soon as the build is on trial there. Returns the node after the update
 * ends.
 */
async function damageDuringTrial(dir: string, damage: (node: DevNode, knownGood: string) => void): Promise<DevNode> {
  const node = await follower();
  const ends = update(dir, '--only', node.nodeId);
  const knownGood = await waitFor('the trial', () => readTrial(node.base)?.knownGood ?? null, {
    timeoutMs: 60_000,
    everyMs: 5,
  });
  damage(node, knownGood);
  expect(['rolled-back', 'failed']).toContain(outcomeOf(await ends));
  return node;
}

describe('a build that truncates guard.js beside it and exits', () => {
  it('is rolled back, and the known-good release stays intact', async () => {
    const good = readVersion(dist).buildHash;
    const { dir } = await build('spoils-guard');
    const result = await update(dir);
    expect([outcomeOf(result), result.code]).toEqual(['rolled-back', 4]);
    await allHealthy();
    for (const { base } of cluster.nodes) {
      expect(readInstalled(base)).toBe(good);
      await verifyRelease(base, good);
    }
  });
});

describe('a known-good release that is damaged during a trial', () => {
  it('runs marked as damaged if no other release was committed, and is repaired automatically', async () => {
    const good = readVersion(dist).buildHash;
    const { dir } = await build('crash');
    const node = await damageDuringTrial(dir, (on, knownGood) => {
      // A trailing byte changes the hash but not the behaviour.
      modifyInPlace(file(on, knownGood, 'index.js'), () => appendFileSync(file(on, knownGood, 'index.js'), '\n'));
    });
    expect(readLastRollback(node.base)?.why).toContain('runs anyway');
    await allHealthy();
    expect(readInstalled(node.base)).toBe(good);
  });

  it('is replaced by another committed release, then repaired, and the node is updated to it again', async () => {
    const before = readVersion(dist).buildHash;
    const second = await build();
    expect(outcomeOf(await update(second.dir))).toBe('committed');
    const after = second.version.buildHash;
    for (const { base } of cluster.nodes) {
      expect(committedHere(base), readFileSync(join(base, committedFile), 'utf8')).toEqual([after, before]);
    }
    const { dir } = await build('crash');
    const node = await damageDuringTrial(dir, (on, knownGood) => {
      modifyInPlace(file(on, knownGood, 'guard.js'), () => truncateSync(file(on, knownGood, 'guard.js')));
    });
    expect(readLastRollback(node.base)).toMatchObject({ knownGood: before });
    expect(readLastRollback(node.base)?.why).toContain(`releases/${after} is damaged`);
    await waitFor('the node to be updated', () => readInstalled(node.base) === after && readTrial(node.base) === null, {
      timeoutMs: 90_000,
    });
    await allHealthy();
  });
});

describe('a committed release with a damaged entry point', () => {
  it('is replaced by the previous release, then repaired, and the node is updated to it again', async () => {
    const node = await follower();
    const [damaged = '', before = ''] = committedHere(node.base);
    expect(readInstalled(node.base)).toBe(damaged);
    // End the probation early, because it would otherwise count the failed starts.
    endProbation(node.base);
    modifyInPlace(file(node, damaged, 'index.js'), () => truncateSync(file(node, damaged, 'index.js')));
    const { pid } = JSON.parse(readFileSync(join(node.base, 'run/daemon.json'), 'utf8')) as { pid: number };
    process.kill(pid, 'SIGKILL');
    const seen: string[] = [];
    await waitFor(
      'the node to roll back and be updated again',
      () => {
        const now = readInstalled(node.base) ?? '';
        if (seen.at(-1) !== now) seen.push(now);
        return seen.length >= 3 && now === damaged && readTrial(node.base) === null;
      },
      { timeoutMs: 75_000, everyMs: 20 },
    ).catch((cause: unknown) => {
      throw new Error(`${node.nodeId} ran ${seen.join(', then ')}\n${cluster.logs()}`, { cause });
    });
    expect(seen).toEqual([damaged, before, damaged]);
    expect(readLastRollback(node.base)?.release).not.toBe(damaged);
    await allHealthy();
  });
});
