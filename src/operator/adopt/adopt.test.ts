import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, expect, it, vi } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { createSystemdHost } from '../../agent/systemd/host.ts';
import { createDisk, readTextOrNull, switchLink } from '../../base/files.ts';
import { applyRequest } from '../../guard/service/requests/requests.ts';
import { markTakenPort } from '../../guard/service/start/start-plan.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { committedFile } from '../../release/committed.ts';
import { checkProcess, createHostCopyCheck } from '../../root/adopted/bypass.ts';
import { followUnit } from '../../root/adopted/follow.ts';
import { admitRequest, prepareAdoptedStart, withAdoption } from '../../root/adopted/guard.ts';
import { entriesOf, viewOf } from '../../root/adopted/view.ts';
import { createSystemdGuard, noReleaseWork } from '../../root/service/unit.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import { addServiceRelease } from '../../services/testing/service-tree.ts';
import { type AdoptionRecord, dropInOf, readAdoption, recordFile } from '../../systemd/adoption-record.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { createHostDisk, rootClock } from '../../systemd/program-ports.ts';
import { servicePaths } from '../../systemd/service-paths.ts';
import { type AdoptDeps, adopt } from './adopt.ts';
import { type AdoptOptions, planAdoption } from './plan-adoption.ts';
import { backupsOf, planReturn, releaseToHost } from './release-to-host.ts';
import { applyChange } from './restore-code.ts';

// The unit's user can read its code, and has no processes on this machine.
vi.mock('../../systemd/unit-processes.ts', () => ({
  accountOf: ({ User }: { User: string }) => ({
    uid: User === 'root' ? 0 : 4_242,
    groups: [{ gid: process.getgid?.(), name: 'shop' }],
  }),
  writtenFiles: () => [],
  socketsAround: () => [],
  programWithCapabilities: () => '',
}));

const scratch = realpathSync(tempDir('adopt'));
afterAll(() => removeDir(scratch));

const original = {
  'package.json': '{"version":"1.0.0"}',
  'server.js': 'one',
  'old/a.js': 'a',
  config: 'file',
  'public/uploads/a': 'data',
};
const next = { 'server.js': 'two', 'config/b.js': 'b', 'public/uploads/a': 'sample' };
const restored = { ...next, 'public/uploads/a': 'data' };

function write(dir: string, files: Record<string, string>): void {
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(dir, path)), { recursive: true });
    writeFileSync(join(dir, path), text);
    chmodSync(dirname(join(dir, path)), 0o755);
    chmodSync(join(dir, path), 0o644);
  }
}

function read(dir: string): Record<string, string> {
  const files = [...entriesOf(dir)].filter(({ kind }) => kind === 'file');
  return Object.fromEntries(files.map(({ path }) => [path, readFileSync(join(dir, path), 'utf8')]));
}

/** A host with a running unit. Its systemd loads the drop-in at a reload. */
function createHost() {
  const root = mkdtempSync(join(scratch, 'host-'));
  const [host, code] = [hostPaths(root), join(root, 'shop')];
  const paths = servicePaths(host, 'shop');
  const dropIn = dropInOf(host, 'shop.service');
  for (const dir of [dirname(paths.base), host.own, host.run]) mkdirSync(dir, { recursive: true });
  write(code, original);
  write(dirname(host.nodeConfig), { 'config.yaml': 'diskReserveBytes: 0\n' });
  const unit: Record<string, string> = {
    Id: 'shop.service',
    LoadState: 'loaded',
    User: 'shop',
    WorkingDirectory: code,
    SubState: 'running',
    InvocationID: 'first',
    MainPID: '7',
    Result: 'success',
    ExecStartEx: '{ path=/usr/bin/node ; argv[]=node server.js ; flags= ; pid=7 ; code=(null) ; status=0/0 }',
  };
  const calls: string[] = [];
  const steps = { left: Number.POSITIVE_INFINITY };
  const step = (): void => {
    steps.left -= 1;
    if (steps.left < 0) throw new Error('interrupted');
  };
  let loaded = '';
  const systemctl = async (args: string[]): Promise<string> => {
    if (args[0] === 'show')
      return (
        loaded +
        Object.entries(unit)
          .map((pair) => pair.join('='))
          .join('\n')
      );
    step();
    calls.push(args.join(' '));
    if (args[0] === 'daemon-reload') loaded = readTextOrNull(dropIn) ?? '';
    return '';
  };
  const disk = { ...createHostDisk(), rename: createDisk(step).rename, fsyncDir: () => {} };
  const deps: AdoptDeps = { host, clock: rootClock, disk, systemctl, run: step };
  const plan = (options: Partial<AdoptOptions> = {}) =>
    planAdoption(host, systemctl, { unit: 'shop', keep: ['public/uploads'], ...options });
  const guard = () =>
    withAdoption(createSystemdGuard(host, paths, { ...noReleaseWork, verify: async () => {} }, systemctl));
  const add = (files: Record<string, string> = next, spec: Partial<ServiceSpec> = { unit: 'shop.service', run: [] }) =>
    addServiceRelease(paths.base, spec, files);
  return {
    ...{ root, code, paths, dropIn, unit, calls, steps, deps, plan, guard, add },
    daemon: createSystemdHost({ paths: host, clock: rootClock }),
    adopt: async () => adopt(deps, await plan()),
    admit: (release: string) => admitRequest(guard(), activation(release)),
    commit: () => switchLink(join(paths.base, 'dist'), `releases/${add()}`),
    record: () => readAdoption(paths.base) as AdoptionRecord,
  };
}

const activation = (release: string) =>
  ({
    verb: 'activate',
    release,
    updateId: 'd-1',
    epoch: 1,
    trialMs: 600_000,
    healthTimeoutMs: 300_000,
    bootsMax: 3,
  }) as const;

async function adopted() {
  const host = createHost();
  await host.adopt();
  return host;
}

const wasInterrupted = (work: Promise<unknown>): Promise<boolean> =>
  work.then(
    () => false,
    (thrown: Error) => (thrown.message === 'interrupted' ? true : Promise.reject(thrown)),
  );

it.each([
  ['git pull --ff-only', '', true],
  ['git pull', 'ignore-failure', false],
  ['git --version', '', false],
])('a unit with the start step `%s` and the flags "%s" is refused: %s', async (argv, flags, isRefused) => {
  const host = createHost();
  host.unit.ExecStartPreEx = `{ path=/usr/bin/git ; argv[]=${argv} ; flags=${flags} ; pid=6 ; code=exited ; status=0/0 }`;
  const seen = await host.plan().then(
    () => '',
    ({ detail }) => detail.seen,
  );
  expect(seen).toEqual(isRefused ? expect.stringContaining('needs .git') : '');
});

it('an adoption and a return that are interrupted at any step complete when they are repeated', async () => {
  for (let left = 0, interrupted = true; interrupted; left += 1) {
    const host = createHost();
    const { steps, deps, daemon, code, dropIn } = host;
    steps.left = left;
    interrupted = await wasInterrupted(host.adopt());
    expect(daemon.names().filter((name) => !daemon.adoption?.(name))).toEqual([]);
    steps.left = Number.POSITIVE_INFINITY;
    await host.adopt();
    expect(daemon.process('shop')).toMatchObject({ state: 'running', release: host.record().original });
    expect(checkProcess(host.paths, host.record(), await followUnit(host.guard()))).toBeNull();
    expect([host.record().phase, read(code)]).toEqual(['adopted', original]);

    host.commit();
    host.unit.InvocationID = 'second';
    steps.left = left;
    interrupted = (await wasInterrupted(releaseToHost(deps, 'shop'))) || interrupted;
    if (!existsSync(dropIn)) expect(read(code)).toEqual(restored);
    steps.left = Number.POSITIVE_INFINITY;
    await releaseToHost(deps, 'shop');
    expect([read(code), existsSync(dirname(dropIn)), readdirSync(dirname(host.paths.base))]).toEqual([
      restored,
      false,
      [],
    ]);
    expect(Object.values(read(backupsOf(deps.host)))).toEqual(expect.arrayContaining(['one', 'a', 'file']));
    expect(host.calls.join()).not.toContain('shop.service');
  }
}, 120_000);

it('a return continues after any file, and leaves files that the host has added', async () => {
  const { code, deps, paths, commit } = await adopted();
  commit();
  write(code, { 'old/notes.txt': 'mine' });
  const firstChange = () => planReturn(deps.host, 'shop')?.changes.find(({ path }) => path !== 'old');
  for (let change = firstChange(); change !== undefined; change = firstChange())
    applyChange(change, join(paths.base, 'dist'));
  await releaseToHost(deps, 'shop');
  expect(read(code)).toEqual({ ...restored, 'old/notes.txt': 'mine' });
});

it('neither an adoption nor a return follows a link that has replaced a directory of the code', async () => {
  const [early, late] = [createHost(), await adopted()];
  const plan = await early.plan();
  for (const { root, code } of [early, late]) {
    renameSync(join(code, 'old'), join(root, 'elsewhere'));
    symlinkSync(join(root, 'elsewhere'), join(code, 'old'));
  }
  await expect(adopt(early.deps, plan)).rejects.toThrow('has become a link');
  late.commit();
  await releaseToHost(late.deps, 'shop');
  expect(read(join(late.root, 'elsewhere'))).toEqual({ 'a.js': 'a' });
});

it('a return refuses a damaged release, and the unit stays adopted', async () => {
  const { code, deps, paths, commit, record } = await adopted();
  commit();
  writeFileSync(join(paths.base, 'dist/server.js'), 'damaged');
  await expect(releaseToHost(deps, 'shop')).rejects.toMatchObject({ code: 'verify-failed' });
  expect([record().phase, read(code)]).toEqual(['adopted', original]);
});

it.each<[Record<string, string>, Partial<AdoptOptions>, string]>([
  [{ User: 'root' }, {}, '--as-root'],
  [{ Type: 'oneshot' }, {}, 'oneshot'],
  [{ LoadState: 'masked' }, {}, 'masked'],
  [{ NeedDaemonReload: 'yes' }, {}, 'daemon-reload'],
  [{ Id: '1password.service' }, {}, '--name'],
  [{}, { unit: 'shop.socket' }, 'invalid unit name'],
  [{}, { unit: 'shop@.service' }, 'invalid unit name'],
  [{}, { code: '/usr/bin' }, 'not the code of one application'],
  [{}, { keep: ['../other'] }, 'is not inside'],
])('an adoption of %j with %j is refused: %s', async (settings, options, text) => {
  const { unit, plan } = createHost();
  Object.assign(unit, settings);
  expect(await plan(options).then(() => '', JSON.stringify)).toContain(text);
});

it('an adoption of a unit with RootDirectory= refuses data inside its code', async () => {
  const { unit, plan, root } = createHost();
  Object.assign(unit, { RootDirectory: root, WorkingDirectory: '/shop' });
  await expect(plan()).rejects.toMatchObject({
    detail: { seen: expect.stringContaining('public/uploads cannot stay') },
  });
});

it('root activates only a release that fits its own record and the unit as it is now', async () => {
  const { admit, add, unit, paths, code } = await adopted();
  const release = add();
  await admit(release);
  expect(read(join(viewOf(paths.base, release), 'code'))).toEqual({ 'server.js': 'two', 'config/b.js': 'b' });
  await expect(admit(add(next, {}))).rejects.toThrow('not for shop.service');
  await expect(admit(add(next, { unit: 'other.service', run: [] }))).rejects.toThrow('not for shop.service');
  await expect(admit(add({ public: 'a file' }))).rejects.toThrow('public is not a directory');
  await expect(admit(emptyRelease)).rejects.toThrow("host's own");
  unit.WorkingDirectory = '/srv/other';
  await expect(admit(release)).rejects.toThrow('now starts /srv/other');
  Object.assign(unit, { WorkingDirectory: code, User: 'root' });
  await expect(admit(release)).rejects.toThrow("root's rights");
  rmSync(recordFile(paths.base));
  await expect(admit(release)).rejects.toThrow('has not adopted');
});

it('the watcher starts a crashed trial again, but not one that was stopped by hand, and a return waits for it', async () => {
  for (const byHand of [false, true]) {
    const { guard, add, unit, calls, daemon, deps } = await adopted();
    await applyRequest(guard(), activation(add()));
    unit.SubState = 'dead';
    await prepareAdoptedStart(guard(), () => {});
    Object.assign(unit, { InvocationID: 'second', SubState: 'failed', ExecMainCode: '3', ExecMainStatus: '11' });
    await followUnit(guard(), () => byHand);
    await guard().unit.refresh?.();
    expect(daemon.process('shop')?.why).toBe(byHand ? 'stopped by hand' : 'killed by SIGSEGV');
    expect(calls.includes('start --no-block shop.service')).toBe(!byHand);
    await expect(releaseToHost(deps, 'shop')).rejects.toMatchObject({ code: 'trial-busy' });
  }
});

it("a start without the guard and a change of the host's copy are found", async () => {
  const { guard, unit, paths, record, code } = await adopted();
  unit.InvocationID = 'second';
  expect(checkProcess(paths, record(), await followUnit(guard()))?.seen).toContain('without the guard');
  utimesSync(join(paths.base, committedFile), 1, 1);
  expect(createHostCopyCheck(paths, record())()).toBeNull();
  write(code, { 'old/a.js': 'b' });
  expect(createHostCopyCheck(paths, record())()?.seen).toContain('old/a.js');
});

it('a service with a damaged record still counts as adopted, and only operators change it', async () => {
  const { paths, daemon } = await adopted();
  writeFileSync(recordFile(paths.base), '{"v":1');
  expect(daemon.adoption?.('shop')).toMatchObject({ asRoot: true, bypassed: expect.stringContaining('damaged') });
});

it('a host that returns a service takes no site for it, which would outlive the service in the proxy', async () => {
  const { deps, guard } = await adopted();
  const admitSite = () => admitRequest(guard(), { verb: 'site' } as never).then(() => 'admitted', String);
  expect(await admitSite()).toBe('admitted');
  const answers: Promise<string>[] = [];

  // The first program runs before the site ends, and the leader sends a site again as soon as a host lacks it.
  await releaseToHost({ ...deps, run: () => void answers.push(admitSite()) }, 'shop');

  expect(await answers[0]).toContain('is being returned to the host');
});

it('a taken port does not mark the start of an adopted unit, which would run and never get a route', async () => {
  const { deps, paths } = await adopted();
  const packaged = createSystemdGuard(deps.host, paths, noReleaseWork, deps.systemctl);
  packaged.unit.isPortTaken = () => true;
  const start = { spec: { domain: 'shop.test' } as never, port: 3000 };

  expect(markTakenPort(packaged, start)).toEqual({ isPortTaken: true });
  expect(markTakenPort(withAdoption(packaged), start)).toEqual({});
});
