/**
 * CPU priorities on a host: the etcd member comes first, and the preparation of an update last. Linux keeps a nice
 * value for each thread and, with autogroups, one for each session. Nothing here throws: without permission or without
 * /proc, priorities stay unchanged.
 */
import { readdirSync, writeFileSync } from 'node:fs';
import { setPriority } from 'node:os';
import { readStat } from './boot.ts';

/** The highest priority, because a member that waits for CPU delays every write in the cluster. Needs root. */
const memberNice = -10;
/** For node commands, transfers and self-tests, which must not slow down etcd and the daemon. */
export const nodeCommandNice = 10;

/** Sets the nice value of all threads of a process, and of its session if it leads one. Later threads inherit it. */
export function setNice(pid: number, nice: number): void {
  try {
    for (const thread of readdirSync(`/proc/${pid}/task`)) setPriority(Number(thread), nice);
    if (readStat(pid)?.session === pid) writeFileSync(`/proc/${pid}/autogroup`, String(nice));
  } catch {
    // Not allowed, no such file, or the process is gone.
  }
}

/** Raises the priority of this daemon's etcd member, and of their session if the daemon leads it. */
export function prioritizeMember(pid: number): void {
  setNice(pid, memberNice);
  try {
    if (readStat(pid)?.session === process.pid) writeFileSync('/proc/self/autogroup', String(memberNice));
  } catch {
    // As above.
  }
}
