import { mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { createSystemdHost } from '../../agent/systemd/host.ts';
import { switchLink } from '../../base/files.ts';
import { applyRequest } from '../../guard/service/requests/requests.ts';
import { runStatus } from '../../guard/service/requests/runs.ts';
import { createServiceBase } from '../../services/base-directory.ts';
import { addServiceRelease } from '../../services/testing/service-tree.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { servicePaths } from '../../systemd/service-paths.ts';
import { recordEndedRuns, withRuns } from './runs.ts';
import { createSystemdGuard, noReleaseWork } from './unit.ts';

const id = '0123456789abcdef';
const unit = `claudecluster-run-${id}@shop.service`;
const template = new URL('../../../packaging/files/systemd/claudecluster-service@.service', import.meta.url).pathname;

/** A host that has been asked to start one run. The test plays systemd. */
async function startRun(fragment = template) {
  const root = tempDir('systemd-runs');
  onTestFinished(() => removeDir(root));
  const host = hostPaths(root);
  const paths = servicePaths(host, 'shop');
  for (const dir of [dirname(paths.base), dirname(paths.dropIns)]) mkdirSync(dir, { recursive: true });
  createServiceBase(paths.base);
  const schedule = { cleanup: { at: '@daily', run: ['clean', '--all'], timeoutMs: 5_000 } };
  const release = addServiceRelease(paths.base, { v: 2, schedule, limits: { memoryBytes: 1 << 28 } });
  switchLink(join(paths.base, 'dist'), `releases/${release}`);
  const systemd = { state: 'active' };
  const systemctl = async (): Promise<string> => `FragmentPath=${fragment}\nActiveState=${systemd.state}`;
  const guard = withRuns(createSystemdGuard(host, paths, noReleaseWork, systemctl));
  await applyRequest(guard, { verb: 'start-run', id, schedule: 'cleanup', timeoutMs: 5_000 });
  return {
    root,
    guard,
    systemd,
    daemon: createSystemdHost({ paths: host, clock: guard.clock }),
    files: () => readdirSync(join(root, 'run'), { recursive: true }).filter((path) => path.includes(id)),
    end: (status: string) => writeFileSync(join(paths.events, `run-${id}.ended`), `${status}\n`),
  };
}

it("the unit of a run has the service's user and limits and the timeout, and no argument of the command", async () => {
  const { root } = await startRun();
  const text = readFileSync(join(root, 'run/systemd/system', unit), 'utf8');
  expect(text.split('\n')).toEqual(
    expect.arrayContaining(['User=ccs-%i', 'MemoryMax=268435456', 'RuntimeMaxSec=5000ms', 'TimeoutStopSec=10000ms']),
  );
  expect(text).not.toMatch(/--all|^Restart=/m);
});

it('the daemon sees a run that lasts without a request to root', async () => {
  const { root, daemon } = await startRun();
  mkdirSync(join(root, 'run/systemd/units'));
  symlinkSync('id', join(root, `run/systemd/units/invocation:${unit}`));
  expect(await daemon.run('shop', id)).toEqual({ state: 'running', why: '' });
});

it.each([
  ['success exited 0', 'succeeded', ''],
  ['timeout exited 0', 'succeeded', ''],
  ['exit-code exited 3', 'failed', 'exit code 3'],
  ['exit-code exited 139', 'failed', 'killed by SIGSEGV'],
  ['success exited 226', 'failed', 'exit code 226'],
  ['timeout killed KILL', 'failed', 'timed out'],
  ['oom-kill killed KILL memory=268435456', 'failed', 'out of memory (limit 256 MiB): raise `limits.memory`'],
  ['oom-kill killed KILL', 'failed', 'out of memory'],
  ['resources - -', 'failed', 'systemd could not start it (resources)'],
  ['success killed TERM', 'unknown', 'it was stopped by hand or by a shutdown of the host'],
])('a run that systemd ends with "%s" is recorded as %s, and leaves no file', async (status, state, why) => {
  const { guard, daemon, files, end } = await startRun();
  end(status);
  await recordEndedRuns(guard);
  expect(await daemon.run('shop', id)).toMatchObject({ state, why });
  expect(files()).toEqual([]);
});

it('a run whose unit has vanished is unknown, and one that got no unit is known not to have started', async () => {
  const lost = await startRun();
  lost.systemd.state = 'inactive';
  expect(await runStatus(lost.guard, id)).toEqual({ state: 'unknown', why: 'it ended without a recorded result' });
  const masked = await startRun('/dev/null');
  expect(await runStatus(masked.guard, id)).toMatchObject({ state: 'failed', notStarted: true });
  expect([...lost.files(), ...masked.files()]).toEqual([]);
});

it('a one-off command that exceeds its memory keeps the words that released daemons expect', async () => {
  const { guard, daemon } = await startRun();
  const other = 'e'.repeat(16);
  await applyRequest(guard, { verb: 'start-one-off', id: other });
  writeFileSync(join(guard.paths.events, `run-${other}.ended`), 'oom-kill killed KILL memory=4096\n');
  await recordEndedRuns(guard);
  expect(await daemon.run('shop', other)).toMatchObject({ why: 'out of memory', outOfMemory: { limitBytes: 4096 } });
});
