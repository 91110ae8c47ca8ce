/**
 * Tracks the processes of a service without a control group. A process belongs to it if it has the service's mark in
 * its environment, shares the session of the main process, or descends from such a process.
 */

import { type ProcessIdentity, statFields } from '../base/boot.ts';
import { namesIn, quietly, readOrEmpty } from '../base/files.ts';
import { sumBy } from '../base/sum.ts';
import type { Clock } from '../ports/clock.ts';
import type { OutOfMemory, ServiceLimits } from '../ports/services.ts';
import { killedForMemory } from './out-of-memory.ts';
import { childrenStopMs } from './spec.ts';

export const markVariable = 'CLAUDECLUSTER_INSTANCE';

export interface ProcessRow {
  pid: number;
  parent: number;
  session: number;
  startTime: string;
  mark: string;
}

export interface Family {
  mark: string;
  main: ProcessIdentity | null;
  /** Members that were found earlier. They stay members when their parent exits. */
  known: ProcessRow[];
}

/** Lists the live processes. Only the environments of this user's processes are readable. */
export function scanProcesses(): ProcessRow[] {
  const pids = namesIn('/proc')
    .map(Number)
    .filter((pid) => pid > 1 && pid !== process.pid);
  return pids.flatMap((pid) => {
    const fields = statFields(pid);
    if (fields === null || fields[0] === 'Z' || fields[0] === 'X' || fields[3] === '0') return [];
    const entry = readOrEmpty(`/proc/${pid}/environ`)
      ?.split('\0')
      .find((one) => one.startsWith(`${markVariable}=`));
    const mark = entry?.slice(markVariable.length + 1) ?? '';
    return [{ pid, parent: Number(fields[1]), session: Number(fields[3]), startTime: fields[19] ?? '', mark }];
  });
}

export function membersOf({ mark, main, known }: Family, table: ProcessRow[]): ProcessRow[] {
  const reused = table.some((row) => row.pid === main?.pid && row.startTime !== main.startTime);
  const earlier = new Map(known.map((row) => [row.pid, row.startTime]));
  const members = new Set(
    table.filter(
      (row) => row.mark === mark || (!reused && row.session === main?.pid) || earlier.get(row.pid) === row.startTime,
    ),
  );
  for (const member of members) for (const row of table) if (row.parent === member.pid) members.add(row);
  return [...members];
}

const killWaitMs = 3_000;

/**
 * Sends SIGTERM, and SIGKILL after `graceMs()`, which may shrink meanwhile. With `first`, the main process gets that
 * signal instead, and the others get theirs when it has exited or after `childrenStopMs`. Returns how many processes it
 * found.
 */
export async function endFamily(
  family: Family,
  graceMs: () => number,
  clock: Clock,
  first?: NodeJS.Signals,
): Promise<number> {
  const sinceMs = clock.nowMs();
  let left = membersOf(family, scanProcesses());
  const found = left.length;
  const main =
    first && left.find(({ pid, startTime }) => pid === family.main?.pid && startTime === family.main.startTime);
  if (main && graceMs() > 0) signalAll([main], first);
  let othersWait = graceMs() > 0;
  let killedAtMs = Number.POSITIVE_INFINITY;
  for (
    let pauseMs = 10;
    left.length > 0 && clock.nowMs() - killedAtMs < killWaitMs;
    pauseMs = Math.min(2 * pauseMs, 200)
  ) {
    const others = left.filter(({ pid }) => pid !== main?.pid);
    if (othersWait && (others.length === left.length || clock.nowMs() - sinceMs >= childrenStopMs(graceMs()))) {
      signalAll(others, 'SIGTERM');
      othersWait = false;
    }
    if (clock.nowMs() - sinceMs >= graceMs()) {
      signalAll(left, 'SIGKILL');
      killedAtMs = Math.min(killedAtMs, clock.nowMs());
    }
    await clock.sleep(pauseMs);
    left = membersOf({ ...family, known: left }, scanProcesses());
  }
  return found;
}

function signalAll(rows: ProcessRow[], signal: NodeJS.Signals): void {
  for (const { pid } of rows) quietly(() => process.kill(pid, signal));
}

/** What the processes use together. Mapped files do not count: the kernel can drop them. */
export function usageOf(members: { pid: number }[]): { usedBytes: number; threads: number } {
  const statuses = members.map(({ pid }) => readOrEmpty(`/proc/${pid}/status`) ?? '').join('');
  const sum = (field: RegExp): number => sumBy(statuses.matchAll(field), (match) => Number(match[1]));
  const usedBytes = 1024 * (sum(/^(?:RssAnon|RssShmem|VmSwap):\s*(\d+)/gm) || sum(/^VmRSS:\s*(\d+)/gm));
  return { usedBytes, threads: sum(/^Threads:\s*(\d+)/gm) };
}

/** Like `usageOf`, for processes that all map the same shared memory, as those of PostgreSQL do. It counts once. */
export function sharedUsageBytes(pids: number[]): number {
  const sharedOf = (pid: number): number =>
    1024 * Number(/^RssShmem:\s*(\d+)/m.exec(readOrEmpty(`/proc/${pid}/status`) ?? '')?.[1] ?? 0);
  const shared = pids.map(sharedOf);
  const own = pids.map((pid, at) => Math.max(0, usageOf([{ pid }]).usedBytes - (shared[at] ?? 0)));
  return own.reduce((sum, bytes) => sum + bytes, Math.max(0, ...shared));
}

/** Reads the kernel's count from the `memory.events` of a control group, or by default that of the whole machine. */
export const countMemoryKills = (file = '/proc/vmstat'): number =>
  Number(/^oom_kill (\d+)/m.exec(readOrEmpty(file) ?? '')?.[1] ?? 0);

export type ExceededLimit = { why: string; outOfMemory?: OutOfMemory };

/** Returns which limit the processes exceed together, or null. */
export function exceededLimit(members: ProcessRow[], { memoryBytes, tasks }: ServiceLimits): ExceededLimit | null {
  const { usedBytes, threads } = usageOf(members);
  if (memoryBytes !== undefined && usedBytes > memoryBytes)
    return killedForMemory({ cause: 'limit', limitBytes: memoryBytes });
  return tasks !== undefined && threads > tasks ? { why: `too many processes and threads (limit ${tasks})` } : null;
}
