/** A slow server with one core and 1 GB, whose kernel enforces the limits of units. All time limits are the defaults. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { waitFor } from '../support/wait.ts';
import { builds, cpuShare, failedUnits, pausedBuild, services, slowly } from './support/observe.ts';
import { useGuest } from './support/user.ts';

const { guest, type, deploy, get } = useGuest('amd64');
const sh = (script: string): Promise<string> => guest().sh(script);
const forksIn = (output: string): number => Number(/forked (\d+)/.exec(output)?.[1]);

/** Stops the daemon and etcd for 30 s of the guest's clock. That clock lags, so the client must not see over 45 s. */
async function stall(): Promise<void> {
  const pids = '$(cat /sys/fs/cgroup/system.slice/claudecluster.service/cgroup.procs)';
  await sh(`kill -STOP ${pids}`);
  await Promise.race([sh('sleep 30'), sleep(45_000)]);
  await sh(`kill -CONT ${pids}`);
}

it('setup installs a small, slow server with cgroup v2', async () => {
  expect(await sh('stat -f -c %T /sys/fs/cgroup')).toBe('cgroup2fs');
  await type(['setup', 'root@server', '--yes']);
  expect(await failedUnits(guest())).toBe('');
});

it('a build has a limit of tasks and reaches no link-local address, and its release is served over HTTPS', async () => {
  const [linkLocal, ordinary] = ['169.254.77.1:7700', '10.0.2.15:7700'];
  await sh(`ip address add 169.254.77.1/32 dev lo
    systemd-run --socket-property=ListenStream={${linkLocal},${ordinary}} sleep infinity`);
  const build = `perl shop.pl connect ${linkLocal} connect ${ordinary} fork 2100`;
  const output = await deploy('1.0.0', { build, limits: { cpu: '50%', tasks: 100 } });
  expect(await get('/')).toBe('1.0.0');

  expect(output).toContain(`${linkLocal} is blocked`);
  expect(output).toContain(`${ordinary} is open`);
  expect(await get(`/connect/${linkLocal}`)).toBe(`${linkLocal} is open`);
  // The build's own program has some of the tasks.
  const tasksMax = Math.min(2_048, Number(await sh(`cat ${builds}/pids.max`)));
  expect(forksIn(output)).toBeLessThan(tasksMax);
  expect(forksIn(output)).toBeGreaterThan(tasksMax - 50);
});

it('a service gets no more than limits.tasks and limits.cpu', async () => {
  const forks = forksIn(await get('/fork/200'));
  expect(forks).toBeLessThan(100);
  expect(forks).toBeGreaterThan(90);
  await get('/spin/4');
  const share = await cpuShare(guest(), services);
  await get('/rest');
  expect(share).toBeLessThan(0.55);
  expect(await sh(`cat ${services}/*web*.service/cpu.stat`)).toMatch(/^nr_throttled [1-9]/m);
});

it('a stall of the daemon and etcd for 30 s ends neither a build nor a trial, and no unit has failed afterwards', async () => {
  const stallTwice = async (): Promise<void> => {
    const pid = await pausedBuild(guest());
    await stall();
    await sh(`kill -CONT ${pid}`);
    await waitFor('the switch', async () => (await get('/')) === '2.0.0', slowly);
    await sh('test -e /var/lib/claudecluster/services/shop/trial.json');
    await stall();
  };
  await Promise.all([deploy('2.0.0', { build: 'perl shop.pl pause' }), stallTwice()]);
  expect(await get('/')).toBe('2.0.0');
  expect(await failedUnits(guest())).toBe('');
});

it('a release that exceeds limits.memory gets no request, and the report names the limit', async () => {
  const run = ['sh', '-c', 'perl shop.pl take 200 serve; exit 1'];
  const output = await deploy('3.0.0', { run, limits: { memory: '128M' } }, 4);
  expect(output).toContain('out of memory (limit 128 MiB): raise `limits.memory`');
  expect(await get('/')).toBe('2.0.0');
  expect(await failedUnits(guest())).toBe('');
});

it('after a power cut, the server serves its last release and is healthy', async () => {
  await guest().cutPower();
  await guest().boot();
  expect(await waitFor('the page', () => get('/'), slowly)).toBe('2.0.0');
  await waitFor(
    'a healthy service',
    async () => /^shop 2\.0\.0 +healthy, deployment of 3\.0\.0 failed\n +https/.test(await type(['services'])),
    slowly,
  );
  expect(await failedUnits(guest())).toBe('');
});
