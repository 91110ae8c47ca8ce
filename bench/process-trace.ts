/** Records which process starts when on this machine. It samples /proc, so it misses most of those below 20 ms. */
import { readFileSync } from 'node:fs';
import { basename } from 'node:path';
import { cpuMs } from '../test/support/processes.ts';
import { nowMs } from '../test/support/wait.ts';

export interface TracedProcess {
  /** The program and its command, without other arguments. */
  name: string;
  isNode: boolean;
  /** Since the start of the trace; 0 for a process that ran before. */
  startMs: number;
  endMs: number;
  cpuMs: number;
  /** The kernel's high-water mark of its resident memory, which also covers the time between two samples. */
  peakBytes: number;
  /** The path of its cgroup (version 2), which names its test host and its systemd unit. */
  cgroup: string;
}

const sampleMs = 20;
const lastPid = (): number => Number(readFileSync('/proc/loadavg', 'utf8').split(' ').at(-1));

function describe(pid: number): Pick<TracedProcess, 'name' | 'isNode'> | null {
  const [program = '', ...args] = readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0');
  if (program === '') return null;
  if (basename(program) !== 'node') return { name: basename(program.split(' ')[0] ?? ''), isNode: false };
  const [script = '', ...words] = args.filter((word) => !word.startsWith('-'));
  const command = words.slice(0, 2).filter((word) => /^[a-z-]+$/.test(word));
  return { name: [basename(script), ...command].join(' '), isNode: true };
}

/**
 * Traces these processes and the descendants that they start; by default every new process. The returned function ends
 * the trace.
 */
export function traceProcesses(roots?: number[]): () => TracedProcess[] {
  const beganMs = nowMs();
  const all = new Map<number, TracedProcess>();
  const usedBefore = new Map(roots?.map((pid) => [pid, cpuMs(pid)]));
  const running = new Set(roots);
  let seenPid = lastPid();
  const isWanted = (pid: number): boolean => {
    const status = readFileSync(`/proc/${pid}/status`, 'utf8');
    const parent = Number(/^PPid:\t(\d+)/m.exec(status)?.[1]);
    // Threads take their ids from the same counter.
    return status.includes(`Tgid:\t${pid}\n`) && (roots === undefined || parent === process.pid || all.has(parent));
  };
  const sample = (pid: number): void => {
    if (!all.has(pid) && !usedBefore.has(pid) && !isWanted(pid)) {
      running.delete(pid);
      return;
    }
    const endMs = nowMs() - beganMs;
    const startMs = usedBefore.has(pid) ? 0 : (all.get(pid)?.startMs ?? endMs);
    const usedMs = cpuMs(pid) - (usedBefore.get(pid) ?? 0);
    const peakBytes = Number(/^VmHWM:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) * 1024;
    const cgroup = /^0::(.*)/m.exec(readFileSync(`/proc/${pid}/cgroup`, 'utf8'))?.[1] ?? '';
    const what = describe(pid);
    if (what !== null) all.set(pid, { ...what, startMs, endMs, cpuMs: usedMs, peakBytes, cgroup });
  };
  const timer = setInterval(() => {
    const newest = lastPid();
    for (let pid = newest < seenPid ? 1 : seenPid + 1; pid <= newest; pid += 1) running.add(pid);
    seenPid = newest;
    for (const pid of running) {
      try {
        sample(pid);
      } catch {
        running.delete(pid); // It has exited.
      }
    }
  }, sampleMs).unref();
  return () => {
    clearInterval(timer);
    return [...all.values()];
  };
}

export function formatTrace(processes: TracedProcess[]): string {
  const column = (ms: number): string => ms.toFixed(0).padStart(7);
  const rows = processes.map(({ startMs, endMs, cpuMs, peakBytes, cgroup, name }) => {
    const host = /host\d+/.exec(cgroup)?.[0] ?? '';
    return `${[startMs, endMs, cpuMs, peakBytes / 1e6].map(column).join('')}  ${`${host} ${name}`.trim()}`;
  });
  return ['  start    end    CPU   peak  (ms, MB)', ...rows].join('\n');
}
