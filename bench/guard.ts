import { spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { chmodSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { askGuard } from '../src/guard/trial/guard-process.ts';
import { hashTreeSync } from '../src/release/tree-hash.js';
import { bundle, fakeNode } from '../test/cluster/fake-node.ts';
import { nowMs } from '../test/support/wait.ts';
import type { BenchContext, Benchmark } from './harness.ts';

/** About the size of a claudecluster release. */
const releaseBytes = 10_000_000;

/** Measures the delay that the guard adds to every start of the service, including the startup of Node.js. */
export const guard: Benchmark = {
  name: 'guard',
  title: 'the guard on a node on trial: from exec to its answer, and the cost of a rollback',
  runs: 20,
  figures: {
    start: { what: 'guard on a node on trial: from exec to its answer', unit: 'ms' },
    back: { what: 'guard rollback to a 10 MB release: CPU time', unit: 'ms' },
  },
  async open(bench) {
    const guardFile = bundle('../../src/guard/trial/guard-main.ts', bench.dir);
    const node = fakeNode(guardFile);
    bench.defer(() => node.remove());
    node.putOnTrial();
    const measureRollback = prepareRollback(bench, guardFile);
    return async () => {
      const beganMs = nowMs();
      const answer = await askGuard(guardFile, node.base, 'check', 5_000);
      const tookMs = nowMs() - beganMs;
      if (typeof answer === 'string') throw new Error(`the guard did not answer: ${answer}`);
      return { start: tookMs, back: measureRollback() };
    };
  },
};

/** Rolls back a fresh expired trial, which includes verifying the known-good release. Returns processor ms. */
function prepareRollback(bench: Pick<BenchContext, 'dir'>, guardFile: string): () => number {
  const meter = join(bench.dir, 'meter.cjs');
  writeFileSync(
    meter,
    "process.on('exit', () => { const { user, system } = process.cpuUsage(); console.error((user + system) / 1000); });",
  );
  const [good, bad] = ['good', 'bad'].map((name) => makeRelease(join(bench.dir, name))) as [string, string];
  let round = 0;
  return () => {
    round += 1;
    const base = join(bench.dir, `back-${round}`);
    for (const name of ['releases', 'run', 'data', 'log']) mkdirSync(join(base, name), { recursive: true });
    for (const [hash, from] of [
      [good, 'good'],
      [bad, 'bad'],
    ] as const) {
      symlinkSync(join(bench.dir, from), join(base, 'releases', hash));
    }
    symlinkSync(`releases/${bad}`, join(base, 'dist'));
    symlinkSync(`releases/${good}`, join(base, 'dist.bak'));
    // An unreadable trial is rolled back immediately, regardless of its deadlines.
    writeFileSync(join(base, 'trial.json'), '{');
    const args = ['--require', meter, guardFile, 'check', '--base', base];
    // A node starts its guard without NODE_* variables (design/releases.md). NODE_EXTRA_CA_CERTS would double the cost.
    const { stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8', env: {} });
    const { release, damaged, action } = JSON.parse(stdout) as Record<string, unknown>;
    if (action !== 'rolled-back' || release !== good || damaged !== null)
      throw new Error(`the guard did not roll back: ${stdout}`);
    return Number(stderr);
  };
}

function makeRelease(dir: string): string {
  mkdirSync(dir);
  for (const [name, bytes] of [
    ['index.js', releaseBytes],
    ['guard.js', 50_000],
  ] as const) {
    writeFileSync(join(dir, name), randomBytes(bytes));
    chmodSync(join(dir, name), 0o644);
  }
  const { hash } = hashTreeSync(dir);
  writeFileSync(join(dir, 'version.json'), JSON.stringify({ buildHash: hash }));
  return hash;
}
