/** A service without limits, or a build, takes all that a server with one core and 1 GB has. */
import { expect, it } from 'vitest';
import { builds, cpuShare, failedUnits, pausedBuild, rereadMib } from './support/observe.ts';
import { useGuest } from './support/user.ts';

const { guest, type, deploy, get } = useGuest('amd64');
const sh = (script: string): Promise<string> => guest().sh(script);
const ownProcesses = (): Promise<string> =>
  sh('systemctl show --value -p MainPID claudecluster claudecluster-proxy; pgrep -x etcd');

it('no unit has failed right after the second deployment to a new server', async () => {
  await type(['setup', 'root@server', '--yes']);
  await deploy('1.0.0');
  await deploy('2.0.0');
  expect(await failedUnits(guest())).toBe('');
  expect(await get('/')).toBe('2.0.0');
});

it('a build leaves the processor to a busy service, and ends at its own limit of memory', async () => {
  const compete = async (): Promise<number> => {
    const pid = await pausedBuild(guest());
    await get('/spin/1');
    const share = await cpuShare(guest(), builds);
    await get('/rest');
    await sh(`kill -CONT ${pid}`);
    return share;
  };
  const build = 'perl shop.pl spin 16 pause - rest - take 1000';
  const [output, share] = await Promise.all([deploy('3.0.0', { build }, 3), compete()]);
  expect(share).toBeGreaterThan(0);
  expect(share).toBeLessThan(0.15);
  expect(output).toMatch(/the build ran out of memory.*at most \d+ MiB.*buildMemory/s);
  expect(await failedUnits(guest())).toBe('');
});

// This follows a build, because the weight of the builds' slice changes how the kernel schedules all other units.
it('rollback works while a service without limits takes all CPU', async () => {
  await get('/spin/64');
  await type(['rollback', 'shop', '--yes']);
  expect(await get('/')).toBe('1.0.0');
});

it('rollback works while a service takes all memory, and the kernel spares the daemon, etcd and the proxy', async () => {
  const before = await ownProcesses();
  // The worst case: root's helper has room for its heap but not for its code, and none of that code is in memory.
  await sh('sync; echo 3 > /proc/sys/vm/drop_caches');
  const reread = await rereadMib(guest());
  expect(await get('/fill/35')).toBe('full');
  await type(['rollback', 'shop', '--yes']);
  // A helper whose code the kernel may evict rereads about 300 MiB a second, and does not finish.
  expect((await rereadMib(guest())) - reread).toBeLessThan(2_000);
  expect(await get('/')).toBe('2.0.0');
  expect(await ownProcesses()).toBe(before);
  expect(await sh('dmesg')).toMatch(/global_oom.*@shop\.service,task=perl/);
});
