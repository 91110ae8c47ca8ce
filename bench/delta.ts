import { cpSync, lstatSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { nodePaths } from '../src/base/paths.ts';
import { type Build, stamp } from '../test/support/builds.ts';
import type { DevNode } from '../test/support/dev-cluster.ts';
import { type Benchmark, benchCluster } from './harness.ts';
import { buildWithPayload } from './payload.ts';
import { mustUpdate } from './updates.ts';

const files = 2000;
const fileBytes = 100_000;
const payloadBytes = files * fileBytes;

/** A release of 200 MB of which one small file changes. */
export const delta: Benchmark = {
  name: 'delta',
  title: 'a release of 200 MB in 2,000 files, of which one small file changed',
  runs: 3,
  figures: {
    moved: { what: 'bytes transferred per node, relative to the release size', unit: '%' },
    shared: {
      what: 'files of a release that share an inode with the previous release',
      unit: '%',
    },
    // Counts the blocks that each file reports. File systems that clone (xfs, btrfs) share those blocks.
    disk: { what: 'disk space per additional release, relative to its size, without file cloning', unit: '%' },
  },
  async open(bench) {
    const cluster = await benchCluster(bench, 1000);
    let before = await buildWithPayload(join(bench.dir, 'big'), { files, fileBytes });
    await mustUpdate(cluster, before, bench.signal);
    return async (n) => {
      const after = await changeOneFile(before, join(bench.dir, `big-${n}`), n);
      const record = await mustUpdate(cluster, after, bench.signal);
      const moved = Math.max(...record.tasks.map((task) => task.bytesTransferred));
      const shared = Math.max(...cluster.nodes.map((node) => sharedPercent(node, before, after)));
      const disk = Math.max(...cluster.nodes.map((node) => diskPercent(node, before, after)));
      before = after;
      return { moved: (moved / payloadBytes) * 100, shared, disk };
    };
  },
};

async function changeOneFile(build: Build, dir: string, n: number): Promise<Build> {
  cpSync(build.dir, dir, { recursive: true });
  rmSync(join(dir, 'changed.txt'), { force: true }); // read-only, as all files of a build
  writeFileSync(join(dir, 'changed.txt'), `change number ${n}\n`);
  return { dir, version: await stamp(dir) };
}

/** The payload's files in a release on a node's disk. */
function payloadOn(node: DevNode, build: Build): { inode: number; bytesOnDisk: number }[] {
  const dir = join(nodePaths(node.base).releases, build.version.buildHash, 'payload');
  return readdirSync(dir).map((name) => {
    const { ino, blocks } = lstatSync(join(dir, name));
    return { inode: ino, bytesOnDisk: blocks * 512 };
  });
}

function sharedPercent(node: DevNode, before: Build, after: Build): number {
  const there = new Set(payloadOn(node, before).map(({ inode }) => inode));
  const all = payloadOn(node, after);
  return (all.filter(({ inode }) => there.has(inode)).length / all.length) * 100;
}

/** Returns the disk usage of files not shared with the previous release, as a percentage of the payload. */
function diskPercent(node: DevNode, before: Build, after: Build): number {
  const there = new Set(payloadOn(node, before).map(({ inode }) => inode));
  const own = payloadOn(node, after).filter(({ inode }) => !there.has(inode));
  return (own.reduce((sum, { bytesOnDisk }) => sum + bytesOnDisk, 0) / payloadBytes) * 100;
}
