/** What the machines of the site use: processor time from their cgroups, and the peak memory of their processes. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Host } from '../../../test/hosts/support/host.ts';
import { nowMs, waitFor } from '../../../test/support/wait.ts';
import { type TracedProcess, traceProcesses } from '../../process-trace.ts';

/** The processor time of all processes that have ever run in this cgroup, s. */
export const secondsOf = (cgroup: string): number =>
  Number(/^usage_usec (\d+)/.exec(readFileSync(join(cgroup, 'cpu.stat'), 'utf8'))?.[1]) / 1e6;

/** The processor time of all processes that have ever run on these machines, s. */
export const cpuSeconds = (machines: Host[]): number =>
  machines.reduce((total, { cgroup }) => total + secondsOf(cgroup), 0);

/** Waits until the machines have used less than a quarter of a core for `forMs`, so that background work has ended. */
export async function untilIdle(machines: Host[], forMs = 1_000): Promise<void> {
  const samples: { atMs: number; seconds: number }[] = [];
  const isIdle = (): boolean => {
    const now = { atMs: nowMs(), seconds: cpuSeconds(machines) };
    samples.push(now);
    const earlier = samples.findLast(({ atMs }) => now.atMs - atMs >= forMs);
    return earlier !== undefined && 1_000 * (now.seconds - earlier.seconds) < (now.atMs - earlier.atMs) / 4;
  };
  await waitFor('the machines to be idle', isIdle, { timeoutMs: 180_000, everyMs: 50 });
}

/** The instances of a template unit count in its slice, which outlives them. */
function secondsByUnit({ cgroup }: Host): Map<string, number> {
  const system = join(cgroup, 'payload/system.slice');
  const all = new Map([['systemd', secondsOf(join(cgroup, 'payload/init.scope'))]]);
  for (const unit of readdirSync(system).filter((name) => /\.(service|slice)$/.test(name))) {
    const name = unit.replace(/^system-(.*)\.slice$/, '$1@').replaceAll('\\x2d', '-');
    try {
      all.set(name, secondsOf(join(system, unit)));
    } catch {
      // The unit has just ended.
    }
  }
  return all.set('all', secondsOf(cgroup));
}

/** The returned function formats the processor time since this call, by machine and unit. */
export function countByUnit(machines: Host[]): () => string {
  const before = machines.map(secondsByUnit);
  return () => {
    const after = machines.map(secondsByUnit);
    const rows = [...new Set(after.flatMap((units) => [...units.keys()]))]
      .map((unit) => {
        const used = after.map((units, at) => Math.max(0, (units.get(unit) ?? 0) - (before[at]?.get(unit) ?? 0)));
        return { unit, used, total: used.reduce((sum, one) => sum + one) };
      })
      .filter(({ total }) => total >= 0.02)
      .sort((one, other) => other.total - one.total)
      .map(({ unit, used, total }) => `${[...used, total].map((s) => s.toFixed(2).padStart(7)).join('')}  ${unit}`);
    return [`${machines.map(({ name }) => name.padStart(7)).join('')}    sum  (CPU, s)`, ...rows].join('\n');
  };
}

/** Traces all processes of the machines. The peak memory of those that already run counts from now. */
export function traceMachines(machines: Host[]): () => TracedProcess[] {
  const running = machines.flatMap(({ cgroup }) =>
    readdirSync(cgroup, { recursive: true, encoding: 'utf8' })
      .filter((path) => path.endsWith('cgroup.procs'))
      .flatMap((path) => readFileSync(join(cgroup, path), 'utf8').match(/\d+/g) ?? [])
      .map(Number),
  );
  for (const pid of running) {
    try {
      writeFileSync(`/proc/${pid}/clear_refs`, '5');
    } catch {
      // It has exited.
    }
  }
  return traceProcesses(running);
}
