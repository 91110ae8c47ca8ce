/**
 * Runs the last release and this build in one cluster (P11): upgrades and downgrades with the tools of both, and
 * faults while the versions are mixed. The last release creates and starts the cluster.
 */
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { type Build, stamp } from '../support/builds.ts';
import { startDevCluster } from '../support/dev-cluster.ts';
import { isShortRun } from '../support/longer.ts';
import { waitFor } from '../support/wait.ts';
import { expectSeenByBoth, expectShownByBoth } from './support/both.ts';
import { buildOf } from './support/build.ts';
import { lastRelease } from './support/select-releases.ts';
import { type VersionCase, type VersionTest, versionSuite } from './support/suite.ts';

const release = lastRelease();

describe(release.name, () => {
  const version = versionSuite(release);
  /** Declares a case that short runs, such as CI, skip. */
  const longer: VersionTest = isShortRun ? (title) => void it.skip(title) : version;

  it('the old release starts with the files that dev up of this build writes', async () => {
    const { dir, version: old } = await buildOf(release);
    const made = await startDevCluster({ nodes: 1, release: dir });
    try {
      expect((await made.status()).nodes).toMatchObject([{ healthy: true, release: { buildHash: old.buildHash } }]);
    } finally {
      await made.stop();
    }
  });

  version('a crashing build rolls back on a node of each version in a mixed cluster', 'old', async (c) => {
    const mixed = await c.update('old', await c.build(), ['--only', c.follower]);
    await mixed.ends('committed');
    for (const nodeId of [c.follower, c.other]) {
      const update = await c.update('new', await c.build({ behaviour: 'crash' }), ['--only', nodeId]);
      expect((await update.ends('rolled-back')).failure).toMatchObject({ nodeId, kind: 'start' });
    }
    const back = await c.update('old', c.old, ['--only', c.follower]);
    await back.ends('committed');
  });

  longer('onFailure: revert returns the updated nodes to the old release', 'old', async (c) => {
    const update = await c.update('old', await failingOn(c, c.worker), ['--on-failure', 'revert']);
    await update.reaches('committed', c.other);
    await expectSeenByBoth(c);
    await update.ends('reverted');
    expect(new Set(Object.values(await c.runs()))).toEqual(new Set([c.old.version.buildHash]));
    await expectShownByBoth(c, await update.id());
  });

  version('the tools of both versions show an upgrade that the old CLI runs', 'old', async (c) => {
    const update = await c.update('old', await c.build());
    await update.reaches('committed', c.follower);
    await expectSeenByBoth(c);
    await update.ends('committed');
    await expectShownByBoth(c, await update.id());
  });

  longer('each MCP server updates a cluster whose leader runs the other version', 'new', async (c) => {
    const back = await (await c.agent('old')).update(c.old.dir);
    expect(new Set(Object.values(await c.runs()))).toEqual(new Set([c.old.version.buildHash]));
    await expectShownByBoth(c, back);
    const next = await c.build();
    const forward = await (await c.agent('new')).update(next.dir);
    expect(new Set(Object.values(await c.runs()))).toEqual(new Set([next.version.buildHash]));
    await expectShownByBoth(c, forward);
  });

  longer('a downgrade by the old CLI survives a leader killed half-way', 'new', async (c) => {
    const update = await c.update('old', c.old);
    await update.reaches('committed', c.follower);
    c.kill(c.leader);
    await update.ends('committed');
    await expectShownByBoth(c, await update.id());
  });

  longer('an upgrade by the new CLI survives a leader killed half-way', 'old', async (c) => {
    const update = await c.update('new', await c.build());
    await update.reaches('committed', c.follower);
    c.kill(c.leader);
    await update.ends('committed');
    await expectShownByBoth(c, await update.id());
  });

  longer('a worker is upgraded before all voters and downgraded after them', 'old', async (c) => {
    const next = await c.build();
    const first = await c.update('old', next, ['--only', c.worker]);
    await first.ends('committed');
    expect(await viaOf(c)).toBeDefined();
    const others = await c.update('new', next);
    await others.ends('committed');
    await waitFor('a voter to hear the worker', async () => viaOf(c), { timeoutMs: 120_000, everyMs: 500 });
    const back = await c.update('new', c.old);
    await back.ends('committed');
    expect(new Set(Object.values(await c.runs()))).toEqual(new Set([c.old.version.buildHash]));
  });

  longer('a leader of this build updates a straggler that runs the old release', 'old', async (c) => {
    c.powerOff(c.worker);
    await offline(c, c.worker);
    const next = await c.build();
    const update = await c.update('new', next, ['--skip-offline']);
    await update.ends('committed');
    c.powerOn(c.worker);
    await waitFor('the straggler to be updated', async () => (await c.runs())[c.worker] === next.version.buildHash, {
      timeoutMs: 120_000,
      everyMs: 500,
    });
  });

  longer('a key of a newer build in config.yaml stays there through a rollback', 'new', async (c) => {
    const file = join(c.base(c.follower), 'config.yaml');
    appendFileSync(file, 'ofANewerBuild: true\n');
    const crash = await c.update('new', await c.build({ behaviour: 'crash' }), ['--only', c.follower]);
    await crash.ends('rolled-back');
    const good = await c.update('new', await c.build(), ['--only', c.follower]);
    await good.ends('committed');
    expect(readFileSync(join(c.base(c.follower), 'log', 'daemon.log'), 'utf8')).toContain('ofANewerBuild');
    const back = await c.update('new', c.old, ['--only', c.follower]);
    await back.ends('committed');
    writeFileSync(file, readFileSync(file, 'utf8').replace('ofANewerBuild: true\n', ''));
  });
});

/** Returns the voter that the worker is attached to, as this build reports it. */
async function viaOf(c: VersionCase): Promise<string | undefined> {
  return (await c.cluster.new.status()).nodes.find((node) => node.nodeId === c.worker)?.via;
}

async function offline(c: VersionCase, nodeId: string): Promise<void> {
  await waitFor(
    `${nodeId} to be offline`,
    async () => (await c.cluster.new.status()).nodes.find((node) => node.nodeId === nodeId)?.status === 'offline',
    { timeoutMs: 120_000, everyMs: 200 },
  );
}

/** The daemon of one node crashes at start; everywhere else the build is good. */
async function failingOn(c: VersionCase, nodeId: string): Promise<Build> {
  const build = await c.build();
  const index = join(build.dir, 'index.js');
  const where = JSON.stringify(`${c.base(nodeId)}/`);
  const [first = '', ...rest] = readFileSync(index, 'utf8').split('\n');
  const crash = `if (process.argv.includes('daemon') && process.argv.some((word) => word.startsWith(${where}))) { console.error('not on this node'); process.exit(1); }`;
  writeFileSync(index, [first, crash, ...rest].join('\n'));
  appendFileSync(join(build.dir, 'NOTES.txt'), `fails on ${nodeId}\n`);
  return { dir: build.dir, version: await stamp(build.dir) };
}
