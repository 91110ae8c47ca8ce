import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, vi } from 'vitest';
import { createHost } from '../../../../test/support/service-guard.ts';
import { deploymentJob } from '../../../services/job.ts';
import { addServiceRelease } from '../../../services/testing/service-tree.ts';
import type { JobPlan } from '../ports.ts';
import type { ServiceExit } from '../start/exit.ts';
import { afterJob, jobStatus } from './jobs.ts';
import { applyRequest } from './requests.ts';

const kind = 'releaseCommand';
const firstId = deploymentJob('d-2', kind).id;

async function withJobs() {
  const host = await createHost();
  const { deps, world } = host;
  const release = addServiceRelease(host.base, { releaseCommand: ['migrate'] });
  const secrets = host.store('db-password');
  const running = new Set<string>();
  const launch = vi.fn(async ({ id }: JobPlan) => void running.add(id));
  const end = (how: ServiceExit['how'] = 'itself', exitCode = 0): void => {
    afterJob(deps, firstId, { how, exitCode, signal: null });
    running.clear();
  };
  deps.unit.jobs = {
    start: launch,
    stop: async () => end('requested'),
    isRunning: async (id) => running.has(id),
    output: () => ({ lines: world.log, lineCount: world.log.length }),
  };
  return {
    ...host,
    release,
    running,
    launch,
    end,
    run: (updateId = 'd-2', changes = {}) =>
      applyRequest(deps, { verb: 'start-job', updateId, epoch: 1, kind, release, secrets, ...changes }),
    stop: (updateId = 'd-2') => applyRequest(deps, { verb: 'stop-job', updateId, epoch: 1, kind }),
    status: (updateId = 'd-2') => jobStatus(deps, deploymentJob(updateId, kind)),
  };
}
type Host = Awaited<ReturnType<typeof withJobs>>;

it.each<[string, string, (host: Host) => unknown]>([
  ['running', 'it has not ended', () => {}],
  ['succeeded', 'it exited with code 0', (host) => host.end()],
  ['succeeded', 'it ended on a full disk', (host) => Object.assign(host.world, { full: true }) && host.end()],
  ['failed', 'its first recorded exit code is 1', (host) => [1, 0].map((code) => host.end('itself', code))],
  ['failed', 'it exited with code 0 after a stop', (host) => host.stop()],
  ['unknown', 'it exited with code 0 in a shutdown', (host) => host.end('by-hand')],
  ['unknown', 'the host lost power', (host) => Object.assign(host.deps, { bootId: 'boot-2' }) && host.running.clear()],
  [
    'unknown',
    'its mark is corrupt',
    (host) => {
      host.end();
      writeFileSync(join(host.base, `data/jobs/${firstId}.json`), '');
    },
  ],
])('a job is reported as %s, and never starts again, if %s', async (state, _, happen) => {
  const host = await withJobs();
  host.world.log = Array(80).fill(`db-password${'.'.repeat(900)}`);
  await host.run();
  await happen(host);
  await host.run();
  expect(await host.status()).toMatchObject({ state, lines: Array(50).fill(`***${'.'.repeat(497)}`), lineCount: 80 });
  expect(host.launch.mock.calls).toMatchObject([[{ argv: ['migrate'], secrets: { TOKEN: 'db-password' } }]]);
});

it('a job does not start without its mark, or again after a start that may have happened', async () => {
  const host = await withJobs();
  host.world.full = true;
  await expect(host.run()).rejects.toMatchObject({ code: 'disk' });
  expect(await host.status()).toMatchObject({ state: 'none' });
  host.world.full = false;
  host.launch.mockRejectedValueOnce(new Error('no response'));
  await expect(host.run()).rejects.toThrow('no response');
  await host.run();
  expect(await host.status()).toMatchObject({ state: 'unknown' });
  expect(host.launch).toHaveBeenCalledTimes(1);
});

it('a job fails without a start if it was stopped first, or lacks its command, secrets or a variable', async () => {
  const host = await withJobs();
  await host.stop('stopped');
  await host.run('stopped');
  await host.run('releaseCommand', { release: host.v2 });
  await host.run('secrets', { secrets: 'f'.repeat(16) });
  host.world.facts.missing = ['TOKEN', 'REGION'];
  await host.run('REGION');
  for (const cause of ['stopped', 'releaseCommand', 'secrets', 'REGION'])
    expect(await host.status(cause)).toMatchObject({ state: 'failed', why: expect.stringContaining(cause) });
  expect(host.launch).not.toHaveBeenCalled();
});

it('a running job keeps its release and its mark, and delays the next job', async () => {
  const host = await withJobs();
  await host.run();
  await applyRequest(host.deps, { verb: 'import', release: host.v2 });
  expect(host.prune).toHaveBeenLastCalledWith(expect.arrayContaining([host.release]));
  for (let count = 0; count < 42; count++) await host.stop(`other-${count}`);
  expect(readdirSync(join(host.base, 'data/jobs'))).toHaveLength(41);
  await expect(host.run('d-3')).rejects.toMatchObject({ code: 'unavailable' });
  host.end();
  await host.run('d-3');
  expect(host.launch).toHaveBeenCalledTimes(2);
});
