import { existsSync, mkdirSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { createSystemdHost } from '../../agent/systemd/host.ts';
import { switchLink } from '../../base/files.ts';
import { readProcess, specOf } from '../../guard/service/files.ts';
import { readServiceRollback } from '../../guard/service/instance.ts';
import { parseQueueRequest } from '../../guard/service/requests/host-request.ts';
import { jobStatus } from '../../guard/service/requests/jobs.ts';
import { applyRequest } from '../../guard/service/requests/requests.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { prepareLaunch, whyNotRunnable } from '../../sandbox/launch.ts';
import { createServiceBase } from '../../services/base-directory.ts';
import { deploymentJob } from '../../services/job.ts';
import { addServiceRelease } from '../../services/testing/service-tree.ts';
import { credentialFile } from '../../systemd/credentials.ts';
import { eventFile } from '../../systemd/events.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { findListener } from '../../systemd/listeners.ts';
import { portClaims, servicePaths } from '../../systemd/service-paths.ts';
import { assignPort } from './assigned-ports.ts';
import { readJobOutput } from './jobs.ts';
import { withQueueGuard } from './queue-guard.ts';
import { createSystemdGuard, formatLimits, prepareStart, withBoundedRefresh } from './unit.ts';

const root = tempDir('systemd-service');
afterAll(() => removeDir(root));

/** A service with one installed release, which systemd has started. */
async function started(name: string, spec: Partial<ServiceSpec> = {}) {
  const host = hostPaths(root);
  const paths = servicePaths(host, name);
  mkdirSync(dirname(paths.base), { recursive: true });
  createServiceBase(paths.base);
  const release = addServiceRelease(paths.base, { name, ...spec });
  switchLink(join(paths.base, 'dist'), `releases/${release}`);
  const calls: string[] = [];
  const unit = { properties: '', onCall: async (_verb: string) => {} };
  const done = async (): Promise<void> => {};
  const guard = createSystemdGuard(
    host,
    paths,
    { verify: done, hash: done, import: done, prune: done, removeAll: done },
    async ([verb = '']) => {
      calls.push(verb);
      await unit.onCall(verb);
      return `MainPID=42 ActiveState=inactive ${unit.properties}`.replaceAll(' ', '\n');
    },
  );
  const prepare = () => prepareStart(guard, () => {});
  await prepare();
  const [incarnation] = readFileSync(eventFile(paths.events, 'plan'), 'utf8').split(' ');
  const write = (file: 'started' | 'ended' | 'held', text: string) =>
    writeFileSync(eventFile(paths.events, file), `${text}\n`);
  write('started', `inv ${incarnation} ${release} 7`);
  const latest = () => createSystemdHost({ paths: host, clock: guard.clock }).process(name);
  return { guard, unit, calls, release, incarnation, prepare, write, latest };
}

it('the daemon sees how a service ended before the guard runs again', async () => {
  const { write, latest } = await started('ends');
  for (const [ended, state, why] of [
    ['earlier itself exit-code exited 1', 'running', ''],
    ['inv itself exit-code exited 3', 'exited', 'exit code 3'],
    ['inv itself oom-kill killed KILL', 'exited', 'out of memory'],
    ['inv by-hand success killed TERM', 'stopped', 'stopped by hand'],
  ] as const) {
    write('ended', ended);
    expect(latest()).toMatchObject({ state, why });
  }
});

it('`service-stop` kills at the end of a shortened stop, and the next process has all its time again', async () => {
  const { guard, prepare, write, release } = await started('shortened', { v: 2, stopMs: 30_000 });
  const plan = (): string => readFileSync(eventFile(guard.paths.events, 'stop'), 'utf8');

  guard.unit.shortenStop?.({ ...(specOf(guard.base, release) as ServiceSpec), stopMs: 18_000 });
  expect(plan()).toBe('TERM 9000 18000\n');

  write('ended', 'inv requested signal killed KILL');
  await prepare();
  expect(plan()).toBe('TERM 15000\n');
});

it('`systemctl start` of a running service is no new start', async () => {
  const { prepare, latest, incarnation } = await started('runs');
  await prepare();
  expect(latest()).toMatchObject({ incarnation, state: 'running' });
});

it('a start without the guard is a new incarnation', async () => {
  const { write, latest, release } = await started('unguarded');
  write('started', `next next ${release} 7`);
  expect(latest()).toMatchObject({ incarnation: 'next', release, state: 'running' });
});

it('unchanged limits need no second reload, and a restart clears the start limit', async () => {
  const { write, prepare, calls, guard } = await started('limited', { limits: { tasks: 20 } });
  write('ended', 'inv itself exit-code exited 1');
  await prepare();
  await guard.unit.restart();
  expect(calls).toEqual(['daemon-reload', 'show', 'reset-failed', 'restart']);
  expect(formatLimits({ stopMs: 30_000, limits: {} })).toBe('');
  expect(formatLimits({ stopMs: 2_000, limits: { cpuPercent: 50 } })).toBe(
    '[Service]\nTimeoutStopSec=2000ms\nCPUQuota=50%\n',
  );
});

it.each([
  ['serves', 3000, 'Before'],
  ['works', null, 'After'],
])('a main process that %s has its place in the order of a shutdown', async (name, port, order) => {
  const { guard } = await started(name, { port, health: { kind: 'process' } });
  const dropIn = readFileSync(join(guard.paths.dropIns, '10-release.conf'), 'utf8');
  expect(dropIn).toContain(`[Unit]\n${order}=claudecluster-workers.target`);
});

it('a fixed port ends an idle claim on it, and is not assigned again', async () => {
  const claim = (): number => assignPort(portClaims(hostPaths(root)), 'other:web.1', { randomId: () => '0' });
  const port = claim();
  await started('fixed', { port });
  expect(claim()).not.toBe(port);
});

it('a rollback before a start clears the start limit for the rollback target', async () => {
  const { guard, write, prepare, calls, latest, release: good } = await started('crashes');
  const release = addServiceRelease(guard.base, { name: 'crashes', version: '2.0.0' });
  const limits = { trialMs: 600_000, healthTimeoutMs: 300_000, bootsMax: 1 };
  await applyRequest(guard, { verb: 'activate', updateId: 'd-crashes-1', epoch: 1, release, ...limits });
  write('ended', 'inv requested success exited 0');
  await prepare();
  write('started', `next ${latest()?.incarnation} ${release} 7`);
  write('ended', 'next itself exit-code exited 1');
  calls.length = 0;
  await prepare();
  expect([latest()?.release, calls]).toEqual([good, ['reset-failed']]);
});

it("the leader's rollback does not restart a rollback target that systemd has started meanwhile", async () => {
  const { guard, unit, write, prepare, calls, latest, release: good } = await started('overlaps');
  const release = addServiceRelease(guard.base, { name: 'overlaps', version: '2.0.0' });
  const ids = { updateId: 'd-overlaps-1', epoch: 1 };
  const limits = { trialMs: 600_000, healthTimeoutMs: 300_000, bootsMax: 1 };
  await applyRequest(guard, { verb: 'activate', release, ...ids, ...limits });
  write('ended', 'inv requested success exited 0');
  await prepare();
  write('started', `next ${latest()?.incarnation} ${release} 7`);
  write('ended', 'next itself exit-code exited 1');
  calls.length = 0;
  unit.onCall = async (verb) => (verb === 'show' && latest()?.release === release ? prepare() : undefined);
  const queue = withQueueGuard(guard, () => {});
  await applyRequest(queue, { verb: 'rollback', ...ids });
  expect([latest()?.release, calls.includes('restart')]).toEqual([good, false]);
});

const overLimit = 'oom-kill killed KILL memory=4096';
it.each([
  ['twice', [overLimit, overLimit], { cause: 'limit', limitBytes: 4096 }],
  ['restarted', [overLimit], { cause: 'limit', limitBytes: 4096 }],
  ['otherwise', [overLimit, 'exit-code exited 1'], undefined],
])('a rollback names the memory limit if that caused the last crash: %s', async (name, exits, outOfMemory) => {
  const { guard, write, prepare, latest } = await started(name);
  const release = addServiceRelease(guard.base, { name, version: '2.0.0' });
  const ids = { updateId: `d-${name}-1`, epoch: 1 };
  const limits = { trialMs: 600_000, healthTimeoutMs: 300_000, bootsMax: 2 };
  await applyRequest(guard, { verb: 'activate', release, ...ids, ...limits });
  write('ended', 'inv requested success exited 0');
  await prepare();
  for (const exit of exits) {
    write('started', `next ${latest()?.incarnation} ${release} 7`);
    write('ended', `next itself ${exit}`);
    await prepare();
  }
  await applyRequest(guard, { verb: 'rollback', ...ids });
  expect(readServiceRollback(guard)?.outOfMemory).toEqual(outOfMemory);
});

it('a requested stop is no crash, even if its time ran out before the exit was recorded', async () => {
  const { guard, unit, prepare } = await started('unrecorded');
  await guard.unit.restart();
  unit.properties = 'MainPID=0';
  await prepare();
  expect(readProcess(guard)?.recentCrashes).toBeUndefined();
});

it('the deadline watcher continues while systemd does not answer, and asks it only once', async () => {
  const { guard } = await started('unanswered');
  let asked = 0;
  const unit = { ...guard.unit, refresh: () => new Promise<void>(() => asked++) };
  const watcher = withBoundedRefresh({ ...guard, unit, clock: { ...guard.clock, sleep: async () => {} } });
  await watcher.unit.refresh?.();
  await watcher.unit.refresh?.();
  expect(asked).toBe(1);
});

it('a held port stays open for the next start, and is freed for a release without `socket`', async () => {
  const health = { kind: 'http', host: '127.0.0.1', port: null, path: '/' } as const;
  const { guard, write, prepare, calls } = await started('held', { socket: true, port: 3000, health });
  expect(calls.splice(0)).toEqual(['stop', 'daemon-reload', 'daemon-reload', 'start']);
  write('held', '3000');
  write('ended', 'inv itself exit-code exited 1');
  await prepare();
  expect(calls).toEqual([]);
  switchLink(join(guard.base, 'dist'), `releases/${addServiceRelease(guard.base, { name: 'held', port: 3000 })}`);
  await prepare();
  expect(calls).toEqual(['stop', 'daemon-reload']);
});

it('secrets override the environment file, and a start without the guard refuses those of another revision', async () => {
  const { guard, write, release } = await started('secret', { env: { A: 'env', B: 'env', C: 'env' } });
  const dir = guard.paths.secrets;
  writeFileSync(join(dir, 'env'), 'B=file\nC=file\n');
  writeFileSync(join(dir, 'secrets'), JSON.stringify({ revision: 'a'.repeat(32), secrets: { C: 'secret' } }));
  const launch = () => prepareLaunch(hostPaths(root), 'secret', { CREDENTIALS_DIRECTORY: dir });
  expect(launch().env).toMatchObject({ A: 'env', B: 'file', C: 'secret' });
  expect(statSync(credentialFile(guard.paths, 'service')).mode & 0o777).toBe(0o600);
  write('started', `next next ${release} 7`);
  expect(launch).toThrow(/were not decrypted/);
});

it.each([
  ['queued', 'Job=7', 'running', /^$/],
  ['ends-slowly', 'ActiveState=deactivating', 'running', /^$/],
  ['starves', 'ActiveState=failed Result=oom-kill MemoryMax=infinity', 'failed', /the host had none left/],
  ['succeeds', 'ActiveState=active', 'succeeded', /^$/],
  ['fails', 'ActiveState=failed ExecMainCode=1 ExecMainStatus=3', 'failed', /exit code 3/],
  ['segfaults', 'ActiveState=failed ExecMainCode=1 ExecMainStatus=139', 'failed', /SIGSEGV/],
  ['interrupted', 'ActiveState=failed ExecMainCode=2 ExecMainStatus=9', 'unknown', /by hand/],
  ['forgotten', 'Result=success ExecMainCode=1 ExecMainStatus=0', 'unknown', /by hand/],
])('the job %s, whose unit has %s, is %s', async (name, properties, state, why) => {
  const { guard, unit, release, calls } = await started(name, { releaseCommand: ['true'] });
  calls.length = 0;
  await applyRequest(guard, {
    verb: 'start-job',
    updateId: 'd-1',
    epoch: 1,
    kind: 'releaseCommand',
    release,
    secrets: '',
  });
  expect(calls).toEqual(['stop', 'reset-failed', 'start']);
  unit.properties = properties;
  expect(await jobStatus(guard, deploymentJob('d-1', 'releaseCommand'))).toMatchObject({
    state,
    why: expect.stringMatching(why),
  });
  expect(existsSync(credentialFile(guard.paths, 'job'))).toBe(state === 'running');
});

it('root ignores the output of another job, and a link in its place', () => {
  const paths = servicePaths(hostPaths(root), 'output');
  const id = deploymentJob('d-1', 'releaseCommand').id;
  mkdirSync(dirname(paths.jobOutput), { recursive: true });
  for (const path of [paths.jobOutput, join(root, 'elsewhere')])
    writeFileSync(path, JSON.stringify({ id, lines: ['one', 2], lineCount: 2 }));
  expect([id, 'other'].map((one) => readJobOutput(paths, one).lines)).toEqual([['one'], []]);
  rmSync(paths.jobOutput);
  symlinkSync(join(root, 'elsewhere'), paths.jobOutput);
  expect(readJobOutput(paths, id).lines).toEqual([]);
});

it.each([
  { verb: 'constructor' },
  { verb: 'import' },
  { verb: 'import', release: '../x' },
  { verb: 'remove', service: 'other' },
  { verb: 'remove', keepData: 'no' },
  { verb: 'hostKey', keepData: true },
  { verb: 'job', updateId: 'd-1', kind: 'run' },
  { verb: 'storeSecrets', sealed: { revision: '../x', secrets: [] } },
  [],
])("a service's queue refuses %j", (request) =>
  expect(parseQueueRequest(JSON.stringify(request))).toBeTypeOf('string'),
);

it('a port belongs to the service only if no other user can answer its checks', () => {
  const row = (address: string, uid: number, state = '0A') =>
    ` 0: ${address} 00000000:0000 ${state} 0:0 0:0 0 ${uid} 0 1\n`;
  const rows = [
    row('0100007F:0001', 7),
    row('0100000A:0001', 8),
    row('0100000A:0002', 7),
    row('0100007F:0002', 8),
    row('00000000:0004', 0),
    row('0100007F:0003', 7, '01'),
  ];
  writeFileSync(join(root, 'tcp'), `  sl  local_address rem_address   st\n${rows.join('')}`);
  expect([1, 2, 3].map((port) => findListener(root, 7, port).owner)).toEqual(['service', 'other', 'nobody']);
  expect(findListener(root, 7, 3).ownPorts).toEqual([1, 2]);
  expect([4, 5, null].map((held) => findListener(root, 7, 4, held).owner)).toEqual(['service', 'other', 'other']);
  expect(findListener(root, 7, 2, 2).owner).toBe('other');
});

it.each([
  ['./app', '#!/bin/sh\n', /^$/],
  ['./app', '#!/bin/sh\r\n', /Windows line endings/],
  ['./app', '#!/home/nobody/.pyenv/python\n', /interpreter.*cannot access \/home/],
  ['app', '', /Write \.\/app/],
  ['no-such-program', '', /not found in PATH/],
])('the launcher explains whether %s with %j can run', (program, text, why) => {
  writeFileSync(join(root, 'app'), text, { mode: 0o755 });
  expect(whyNotRunnable(program, root, '/usr/bin')).toMatch(why);
});
