/** Identifies this boot and its processes through /proc. The guard imports it, so it uses only Node.js builtins. */
import { readdirSync, readFileSync } from 'node:fs';
import { uptime } from 'node:os';

/**
 * The id of this boot, or '' if /proc does not provide it (all boots then look the same). In a container, a sandboxed
 * unit would see the machine's id, so systemd passes the container's id (`%b`, without dashes).
 */
export function readBootId(): string {
  const [, ...parts] = /^(\w{8})(\w{4})(\w{4})(\w{4})(\w{12})$/.exec(process.env.CLAUDECLUSTER_BOOT_ID ?? '') ?? [];
  if (parts.length > 0) return parts.join('-');
  try {
    return readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim();
  } catch {
    return '';
  }
}

/** CLOCK_MONOTONIC in whole milliseconds: the same clock as the Clock port's, for programs that have no ports. */
export function monotonicMs(): number {
  return Number(process.hrtime.bigint() / 1_000_000n);
}

/** Distinguishes a process from a later one with the same pid. */
export interface ProcessIdentity {
  pid: number;
  /** Field 22 of /proc/PID/stat: clock ticks after boot. */
  startTime: string;
  bootId: string;
}

/** Selected fields of /proc/PID/stat. */
export interface Stat {
  /** One letter. Z is a zombie and X is dead. */
  state: string;
  group: number;
  /** Process id of the leader of its session. */
  session: number;
  startTime: string;
}

/**
 * The fields of /proc/PID/stat from the third (state) on, or null if there is no such process. The command name may
 * contain spaces and parentheses, so parsing starts at the last `)`.
 */
export function statFields(pid: number): string[] | null {
  try {
    const text = readFileSync(`/proc/${pid}/stat`, 'utf8');
    return text.slice(text.lastIndexOf(')') + 2).split(' ');
  } catch {
    return null;
  }
}

/** Reads /proc/PID/stat. Returns null if there is no such process. */
export function readStat(pid: number): Stat | null {
  const fields = statFields(pid);
  if (fields === null) return null;
  const [state, , group, session] = fields;
  const startTime = fields[19];
  if (state === undefined || group === undefined || startTime === undefined) return null;
  return { state, group: Number(group), session: Number(session), startTime };
}

/** The unit of times in /proc. */
export const tickMs = 10;

/** When a process started, by the wall clock. For one that has ended, it is the time of the kernel's boot. */
export function startWallMs(pid: number): number {
  return Date.now() - uptime() * 1_000 + Number(readStat(pid)?.startTime ?? 0) * tickMs;
}

/** The identity of a pid, or null if there is no such process or it is a zombie. */
export function identify(pid: number): ProcessIdentity | null {
  const stat = readStat(pid);
  if (stat === null || stat.state === 'Z' || stat.state === 'X') return null;
  return { pid, startTime: stat.startTime, bootId: readBootId() };
}

/** Whether this process is still running. A later process with the same pid does not count. */
export function isSameProcess(identity: ProcessIdentity): boolean {
  const now = identify(identity.pid);
  return now !== null && now.startTime === identity.startTime && now.bootId === identity.bootId;
}

/** A parsed JSON value as a ProcessIdentity, or null. */
export function asIdentity(value: unknown): ProcessIdentity | null {
  if (typeof value !== 'object' || value === null) return null;
  const { pid, startTime, bootId } = value as Record<string, unknown>;
  if (typeof pid !== 'number' || !Number.isSafeInteger(pid) || pid < 1) return null;
  if (typeof startTime !== 'string' || typeof bootId !== 'string') return null;
  return { pid, startTime, bootId };
}

/**
 * The live members of the process group that `leader` led. Processes older than the leader belong to another group with
 * the same id and are skipped.
 */
export function groupMembers(leader: ProcessIdentity): number[] {
  // Group 0 belongs to the kernel or the container runtime, and group 1 to init.
  if (leader.pid < 2 || leader.bootId !== readBootId()) return [];
  const nowLeader = identify(leader.pid);
  if (nowLeader !== null && nowLeader.startTime !== leader.startTime) return [];
  const members: number[] = [];
  for (const name of readdirSync('/proc')) {
    if (!/^\d+$/.test(name)) continue;
    const stat = readStat(Number(name));
    if (stat === null || stat.group !== leader.pid || stat.state === 'Z' || stat.state === 'X') continue;
    if (BigInt(stat.startTime) >= BigInt(leader.startTime)) members.push(Number(name));
  }
  return members;
}
