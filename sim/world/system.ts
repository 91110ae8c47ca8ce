/** The operating system that src/ sees instead of the real one. */
import { closeAll, type FsTarget } from './fs-shim.ts';
import { forgetTexts } from './texts.ts';
import type { Host } from './types.ts';

type Boot = Pick<Host, 'bootId' | 'procs'>;

/** Call it before each run. `hostNow` returns the host of the process that acts. */
export function installSystem(disks: Omit<FsTarget, 'proc' | 'procNames'>, hostNow: () => Boot | undefined): void {
  closeAll();
  forgetTexts();
  let ticks = 0n;
  globalThis.simFs = {
    ...disks,
    proc: (path) => procFile(hostNow(), path),
    procNames: () => [...(hostNow()?.procs.keys() ?? [])].map(String),
  };
  globalThis.simPid = 1;
  globalThis.simHrtime = () => {
    ticks += 1n;
    return ticks;
  };
  globalThis.simStat = (pid) => {
    const proc = hostNow()?.procs.get(pid);
    return proc === undefined || proc.dead ? null : { state: 'S', group: pid, session: pid, startTime: String(pid) };
  };
  globalThis.simWait = () => 'timed-out';
  globalThis.simKill = (pid) => {
    const proc = hostNow()?.procs.get(pid);
    if (proc === undefined || proc.dead) throw Object.assign(new Error('ESRCH'), { code: 'ESRCH' });
    return true;
  };
}

const zeros = ' 0'.repeat(16);

function procFile(host: Boot | undefined, path: string): string | null {
  if (host === undefined) return null;
  if (path === '/proc/sys/kernel/random/boot_id') return host.bootId;
  if (!path.endsWith('/stat')) return null;
  const pid = Number(path.slice('/proc/'.length, -'/stat'.length));
  const proc = host.procs.get(pid);
  if (proc === undefined || proc.dead) return null;
  return `${pid} (${proc.name}) S 1 ${pid}${zeros} ${pid} 0`;
}
