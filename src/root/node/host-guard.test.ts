import { createHash } from 'node:crypto';
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeEach, expect, it } from 'vitest';
import { storeRelease } from '../../../test/support/minimal-releases.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { systemClock } from '../../adapters/system-clock.ts';
import { readBootId } from '../../base/boot.ts';
import { createDisk, type DiskHook, switchLink } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { writeHolders } from '../../guard/trial/holders-file.ts';
import type { Trial } from '../../guard/trial/trial-file.ts';
import type { RootLog } from '../../systemd/program-ports.ts';
import {
  afterExit,
  beforeStart,
  type HostGuardDeps,
  onDaemonExit,
  openUpdate,
  pauseBeforeRestart,
  watchTrial,
} from './host-guard.ts';

const dirs: string[] = [];
let base = '';
let run = '';
beforeEach(() => {
  const dir = tempDir('host-guard');
  dirs.push(dir);
  [base, run] = [join(dir, 'base'), join(dir, 'run')];
  mkdirSync(base);
});
afterAll(() => dirs.forEach(removeDir));

const deps = (before?: DiskHook): HostGuardDeps => ({
  base,
  own: join(base, 'node'),
  run,
  owner: { uid: process.getuid?.() ?? 0, gid: process.getgid?.() ?? 0 },
  disk: createDisk(before),
  clock: { ...systemClock, sleep: () => Promise.resolve() },
  log: () => undefined,
  restart: () => Promise.resolve(),
});
const switchTo = (release: string): void => switchLink(nodePaths(base).dist, join('releases', release));
const twoReleases = (): Promise<[string, string]> =>
  Promise.all([
    storeRelease(base, join(base, 'scratch-1'), { 'what.txt': 'bad' }),
    storeRelease(base, join(base, 'scratch-2'), { 'what.txt': 'good' }),
  ]);
const order = (): string => readFileSync(join(run, 'start.env'), 'utf8');

it('the guard updates the release to start even on a full disk', async () => {
  const [bad, good] = await twoReleases();
  switchTo(bad);
  beforeStart(deps());
  expect(order()).toContain(bad);
  switchTo(good);
  const full: DiskHook = (change, path) => {
    if (change === 'create' && path.startsWith(base)) throw Object.assign(new Error('full'), { code: 'ENOSPC' });
  };
  beforeStart(deps(full));
  expect(order()).toContain(good);
});

it('a release starts on the Node.js that it names, or else on the default', async () => {
  const node = 'e'.repeat(64);
  const names = { 'runtime.json': JSON.stringify({ [`${process.platform}-${process.arch}`]: node }) };
  switchTo(await storeRelease(base, join(base, 'scratch-1'), names));
  beforeStart(deps());
  expect(order()).toContain(`CLAUDECLUSTER_RUNTIME="${join(base, 'runtimes', node, 'node')}"\n`);
  switchTo(await storeRelease(base, join(base, 'scratch-2')));
  beforeStart(deps());
  expect(order()).not.toContain('CLAUDECLUSTER_RUNTIME');
});

it('a damaged Node.js binary is not started repeatedly', async () => {
  const node = createHash('sha256').update('good').digest('hex');
  const names = { 'runtime.json': JSON.stringify({ [`${process.platform}-${process.arch}`]: node }) };
  switchTo(await storeRelease(base, join(base, 'scratch-1'), names));
  const program = join(base, 'runtimes', node, 'node');
  mkdirSync(dirname(program), { recursive: true });
  const startAfter = (exitCode: string, content: string): boolean => {
    writeFileSync(program, content);
    afterExit(deps(), { EXIT_CODE: 'exited', EXIT_STATUS: exitCode });
    beforeStart(deps());
    return order().includes(program);
  };
  beforeStart(deps());
  expect(startAfter('0', 'good')).toBe(true);
  expect(startAfter('1', 'good')).toBe(true);
  expect(startAfter('1', 'spoiled')).toBe(false);
  expect(startAfter('1', 'good')).toBe(true);
});

it('a guard that died after a rollback retries the restart until it succeeds', async () => {
  const [bad, good] = await twoReleases();
  switchTo(bad);
  beforeStart(deps());
  switchTo(good);
  let asked = 0;
  const restart = async (): Promise<void> => {
    asked += 1;
    if (asked === 1) throw new Error('systemd is busy');
    beforeStart(deps());
  };
  await watchTrial({ ...deps(), restart });
  expect([asked, order().includes(good)]).toEqual([2, true]);
  await watchTrial({ ...deps(), restart });
  expect(asked).toBe(2);
});

it("the guard's log names the open update, even if the guard just ended its trial", async () => {
  const [bad, good] = await twoReleases();
  switchTo(bad);
  symlinkSync(join('releases', good), nodePaths(base).distBak);
  const limits = { healthTimeoutMs: 1, trialMs: 1, bootsMax: 3 };
  const of = { id: 't1', service: 's', updateId: 'u-7', release: bad, knownGood: good, epoch: 4 };
  const trial: Trial = { v: 1, ...of, bootId: readBootId(), startedAtMs: 0, ...limits, armedAt: 'x' };
  writeFileSync(nodePaths(base).trial, JSON.stringify(trial));
  const logged: Parameters<RootLog>[] = [];
  const log: RootLog = (...line) => void logged.push(line);
  const restart = async (): Promise<void> => void beforeStart(deps());
  await watchTrial({ ...deps(), log, restart });
  expect(logged).toEqual([[expect.stringContaining('rolled-back: '), { updateId: 'u-7', epoch: 4 }]]);
  expect(openUpdate(base)).toEqual({});
  writeFileSync(nodePaths(base).trial, 'half a tri');
  expect(openUpdate(base)).toEqual({});
});

it('a host with no release to start names a node that has the release', async () => {
  const hash = 'a'.repeat(64);
  switchTo(hash);
  mkdirSync(join(base, 'node'));
  writeHolders(join(base, 'node'), [{ nodeId: 'n2', address: 'host-2:7420', release: hash }]);
  expect(beforeStart(deps()).notes.join()).toContain(`copy releases/${hash} here from n2 (host-2:7420)`);
});

it('a daemon that crashes restarts after a pause, except on trial', async () => {
  const pauses: number[] = [];
  const clock = { ...systemClock, sleep: async (ms: number) => void pauses.push(ms) };
  await pauseBeforeRestart({ base, clock });
  writeFileSync(nodePaths(base).trial, '{}');
  await pauseBeforeRestart({ base, clock });
  expect(pauses).toEqual([450]);
});

it('the guard on trial notices an exit of the daemon without polling', async () => {
  mkdirSync(nodePaths(base).run);
  let exits = 0;
  onDaemonExit(base, () => {
    exits += 1;
  });
  afterExit(deps(), { EXIT_CODE: 'exited', EXIT_STATUS: '1' });
  await expect.poll(() => exits).toBe(1);
  expect(() => onDaemonExit(join(base, 'missing'), () => undefined)).not.toThrow();
});
