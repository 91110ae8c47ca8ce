/** Reads what a guest's kernel and systemd know. */
import { waitFor } from '../../support/wait.ts';
import type { Guest } from './guest.ts';

export const slowly = { timeoutMs: 300_000, everyMs: 2_000 };

export const services = '/sys/fs/cgroup/system.slice/system-claudecluster*service.slice';
export const builds = '/sys/fs/cgroup/claudecluster_builds.slice';

export const failedUnits = ({ sh }: Guest): Promise<string> => sh('systemctl --failed --no-legend');

/** Returns how much the kernel has read again since the boot, after it had evicted it from the page cache. */
export const rereadMib = async ({ sh }: Guest): Promise<number> =>
  Number(await sh("sed -n 's/^workingset_refault_file //p' /proc/vmstat")) / 256;

/** Returns the pid of the build's `shop.pl pause`. */
export const pausedBuild = ({ sh }: Guest): Promise<string> =>
  waitFor('the build to pause', () => sh('pgrep -x -r T paused'), slowly);

/** Returns the share of the core that a control group uses in the next 10 s, by the guest's own accounts. */
export async function cpuShare({ sh }: Guest, group: string): Promise<number> {
  const sample = `read -r _ used < ${group}/cpu.stat; read -r now _ < /proc/uptime; echo $used $now`;
  const samples = await sh(`${sample}; sleep 10; ${sample}`);
  const [usedBefore = 0, before = 0, used = 0, now = 0] = samples.split(/\s/).map(Number);
  const share = (used - usedBefore) / 1e6 / (now - before);
  console.log(`${group} uses ${Math.round(share * 100)}% of the core`);
  return share;
}
