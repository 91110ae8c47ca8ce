/** The units of replicas, with the package's template and a stand-in for systemctl. */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it } from 'vitest';
import { repoRoot } from '../../../test/support/cli.ts';
import { tempDir } from '../../../test/support/temp.ts';
import { createSystemdHost } from '../../agent/systemd/host.ts';
import { switchLink } from '../../base/files.ts';
import { readProcess } from '../../guard/service/files.ts';
import { applyRequest } from '../../guard/service/requests/requests.ts';
import { startBeside } from '../../guard/service/slots/slot-requests.ts';
import { afterExit } from '../../guard/service/start/exit.ts';
import type { ProcessSpec } from '../../ports/services.ts';
import { createServiceBase } from '../../services/base-directory.ts';
import { addServiceRelease } from '../../services/testing/service-tree.ts';
import { credentialFile } from '../../systemd/credentials.ts';
import { eventFile } from '../../systemd/events.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { checkUnit, eventsOf, replicaUnit, servicePaths } from '../../systemd/service-paths.ts';
import { unitFile } from './derived-unit.ts';
import { prepareReplicaStart, withReplicas } from './replicas.ts';
import { createSystemdGuard, decidingMark, noReleaseWork, prepareStart } from './unit.ts';

const template = join(repoRoot, 'packaging/files/systemd/claudecluster-service@.service');
const worker: ProcessSpec = {
  run: ['work'],
  count: 1,
  env: {},
  health: { kind: 'process' },
  limits: {},
  stopMs: 9_000,
};

function setUp() {
  const root = tempDir('replica-units');
  const paths = servicePaths(hostPaths(root), 'shop');
  const override = join(root, 'claudecluster-service@shop.service.d/override.conf');
  for (const path of [paths.base, paths.dropIns, override]) mkdirSync(dirname(path), { recursive: true });
  writeFileSync(override, '[Service]\nExecStart=\nExecStart=/bin/web \\\n  --flag\nReadWritePaths=/srv\n');
  createServiceBase(paths.base);
  const install = (changes: Partial<ProcessSpec> = {}): void => {
    const spec = { v: 2, limits: { tasks: 77 }, processes: { worker: { ...worker, ...changes } } } as const;
    switchLink(join(paths.base, 'dist'), `releases/${addServiceRelease(paths.base, spec)}`);
  };
  install();
  const systemd = {
    state: 'inactive',
    refuses: '',
    calls: [] as string[],
    meanwhile: (_verb: string): unknown => null,
  };
  const guard = withReplicas(
    createSystemdGuard(hostPaths(root), paths, noReleaseWork, async ([verb = '']) => {
      systemd.calls.push(verb);
      await systemd.meanwhile(verb);
      if (verb === systemd.refuses) throw new Error('timed out');
      const dropIns = `${join(paths.dropIns, '10-release.conf')} ${override}`;
      return `ActiveState=${systemd.state}\nFragmentPath=${template}\nDropInPaths=${dropIns}\n`;
    }),
  );
  return {
    guard,
    systemd,
    install,
    host: createSystemdHost({ paths: hostPaths(root), clock: guard.clock }),
    startWeb: () => prepareStart(guard, () => {}),
    startWorker: () => prepareReplicaStart(guard, 'worker.1', () => {}),
    markStarted(replica?: string): void {
      const { incarnation, release } = readProcess(guard, replica) ?? {};
      writeFileSync(eventFile(eventsOf(paths, replica), 'started'), `i1 ${incarnation} ${release} 7`);
    },
    hasPlan: (replica?: string) => existsSync(eventFile(eventsOf(paths, replica), 'plan')),
    unit: () => readFileSync(unitFile(paths, replicaUnit('shop', 'worker.1')), 'utf8').split('\n'),
  };
}

it("a replica's unit has the sandbox and the operator's settings, but not the commands and limits of web", async () => {
  const { startWeb, unit } = setUp();
  await startWeb();
  const sandbox =
    readFileSync(template, 'utf8')
      .replace(/.*(?=DynamicUser)/s, '')
      .replace(/^.*layers\.web.*/gm, '')
      .match(/^\w+=.*/gm) ?? [];
  expect(unit()).toEqual(expect.arrayContaining([...sandbox, 'ReadWritePaths=/srv', 'TimeoutStopSec=9000ms']));
  expect(unit()).toContain('After=claudecluster-workers.target');
  expect(unit().filter((line) => /^ExecStart=|--flag|=77|start@|layers|secrets:\//.test(line))).toEqual([
    'Wants=claudecluster-start@shop:worker.1.service',
    'After=claudecluster-start@shop:worker.1.service',
    'ExecStart=/usr/lib/claudecluster/service-launch %i',
    expect.stringMatching(/^LoadCredential=secrets:.*shop\/worker\.1$/),
  ]);
});

it('a replica stops with its old settings, and systemd reloads only when they change', async () => {
  const { startWeb, startWorker, install, unit, systemd } = setUp();
  await startWeb();
  systemd.calls = [];
  await startWorker();
  expect(systemd.calls).not.toContain('daemon-reload');
  install({ stopMs: 2_000 });
  await startWeb();
  expect(unit()).toContain('TimeoutStopSec=9000ms');
  systemd.calls = [];
  await startWorker();
  expect(unit()).toContain('TimeoutStopSec=2000ms');
  expect(systemd.calls).toContain('daemon-reload');
});

it('the guard of a replica that still stops records nothing, and plans no start', async () => {
  const { startWeb, startWorker, systemd, guard, hasPlan } = setUp();
  await startWeb();
  systemd.state = 'deactivating';
  await startWorker();
  expect([readProcess(guard, 'worker.1'), hasPlan('worker.1')]).toEqual([null, false]);
});

it('web gets no plan until systemd has accepted the restart of the replicas', async () => {
  const { startWeb, systemd, hasPlan } = setUp();
  systemd.refuses = 'restart';
  await expect(startWeb()).rejects.toThrow('timed out');
  expect(hasPlan()).toBe(false);
  systemd.refuses = '';
  await startWeb();
  expect(hasPlan()).toBe(true);
});

it('a slot gets a port that stays and a check of its own, and the daemon sees its crash before the guard does', async () => {
  const { guard, host } = setUp();
  const { paths } = guard;
  const release = addServiceRelease(paths.base, {
    v: 2,
    domain: ['shop.test'],
    port: null,
    health: { kind: 'exec', argv: ['check'] },
  });
  const verified = { ...guard, releases: { ...guard.releases, verify: async () => {}, hash: async () => {} } };
  await startBeside(verified, { verb: 'start-beside', updateId: 'd1', epoch: 1, release, bootsMax: 3 });
  const start = async (): Promise<unknown> => {
    await prepareReplicaStart(guard, 'web.2', () => {});
    return JSON.parse(readFileSync(credentialFile(paths, 'web.2'), 'utf8')).port;
  };
  const port = await start();
  expect(host.beside?.('shop')).toMatchObject({ slot: 'web.2', state: 'running', port, crashes: 0 });
  const check = readFileSync(unitFile(paths, checkUnit('shop', 'web.2')), 'utf8');
  expect(check.match(/^LoadCredential=secrets:.*/gm)).toEqual([
    `LoadCredential=secrets:${credentialFile(paths, 'web.2')}`,
  ]);

  const events = eventsOf(paths, 'web.2');
  writeFileSync(eventFile(events, 'started'), `i1 ${host.beside?.('shop')?.incarnation} ${release} 7`);
  writeFileSync(eventFile(events, 'ended'), 'i1 itself exit-code exited 1');
  expect(host.beside?.('shop')).toMatchObject({ state: 'exited', why: 'exit code 1', crashes: 1 });
  expect([await start(), host.beside?.('shop')?.crashes]).toEqual([port, 1]);
  expect(port).toBeGreaterThanOrEqual(11_000);
});

type SetUp = ReturnType<typeof setUp>;
const fenced = { updateId: 'd1', epoch: 1 };

it.each<[string, (all: SetUp) => Promise<void>]>([
  [
    'another release',
    ({ install, startWeb }) => {
      install({ stopMs: 2_000 });
      return startWeb();
    },
  ],
  ['a restart', ({ guard }) => applyRequest(guard, { verb: 'restart', process: 'worker', ...fenced })],
  ['a start', ({ guard }) => applyRequest(guard, { verb: 'start', ...fenced })],
])('a crashed replica that systemd starts during the request for %s is not restarted again', async (_, request) => {
  const all = setUp();
  const { guard, systemd, startWeb, startWorker } = all;
  await startWeb();
  await startWorker();
  all.markStarted();
  afterExit(guard, { how: 'itself', exitCode: 1, signal: null }, 'worker.1');
  systemd.calls = [];
  systemd.meanwhile = (verb) => verb === 'reset-failed' && startWorker();
  await request(all);
  expect(readProcess(guard, 'worker.1')).toMatchObject({ state: 'running', release: readProcess(guard)?.release });
  expect(systemd.calls).not.toContain('restart');
});

it('the daemon knows that systemd has yet to start a replica that the guard has recorded', async () => {
  const { host, startWeb, startWorker, markStarted } = setUp();
  await startWeb();
  await startWorker();
  expect(host.isStartingOrEnding?.('shop', 'worker.1')).toBe(true);
  markStarted('worker.1');
  expect(host.isStartingOrEnding?.('shop', 'worker.1')).toBe(false);
});

it('a start that a hanging queue has only recorded is repeated', async () => {
  const { guard, systemd, startWeb } = setUp();
  await startWeb();
  writeFileSync(decidingMark(guard.paths, 'worker.1'), '');
  systemd.calls = [];
  const hurried = withReplicas({ ...guard, clock: { ...guard.clock, sleep: async () => {} } });
  await hurried.unit.restartReplicas?.(['worker.1'], () => []);
  expect(systemd.calls).toContain('restart');
});
