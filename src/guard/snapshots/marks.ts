/**
 * The marks of tasks. As with a run, the queue writes the mark before the start. From then on only the conductor writes
 * it, until it has the result or the conductor is lost.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { isBuildHash } from '../../base/build-hash.ts';
import { type Disk, quietly, writeJsonAtomic } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { isCount, isRecord, readFields } from '../../base/strict-fields.ts';
import { asClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { TaskProgress, TaskStatus } from '../../ports/snapshots.ts';
import { runDirOf } from '../service/files.ts';
import type { InstanceFiles } from '../service/ports.ts';
import { createMarkStore } from '../service/requests/marks.ts';

type Writer = InstanceFiles & { disk: Disk; clock: Clock };

type Kind = 'spare' | 'durable';
/** A second run of these does no harm, so they also work on a full disk. Their large results displace no other mark. */
const repeatable: unknown[] = [
  'open',
  'list',
  'describe',
  'compare-secrets',
  'discard',
  'discard-database',
  'rehearse',
  'survey',
  'run-at',
];
/** The conductor reports twice a second. After this silence, only its runner knows whether it still runs. */
const silenceMs = 10_000;

const dirOf = (files: InstanceFiles, kind: Kind): string =>
  join(kind === 'durable' ? nodePaths(files.base).data : runDirOf(files), 'snapshot-tasks');
const progressFile = (files: InstanceFiles, id: string): string => join(dirOf(files, 'spare'), `${id}.progress`);

const marks = createMarkStore<Kind>({
  kept: { spare: 30, durable: 100 },
  dirOf,
  hasResult: ({ fields }) => Boolean(fields.status),
  spare: 'spare',
});

export const { read: readMark, unfinished: unfinishedTasks } = marks;

/** The releases that must stay, because a task reads or imports them. Throws errno errors. */
export const releasesOfTasks = (files: InstanceFiles): string[] =>
  unfinishedTasks(files).flatMap(({ fields: { release } }) => (isBuildHash(release) ? release : []));

/** Adds fields to a mark, which becomes the newest one. Throws errno errors. */
export function writeMark(deps: Writer, id: string, added: Record<string, unknown>, write = marks.write): void {
  const { serial: _serial, ...fields } = { ...readMark(deps, id)?.fields, ...added };
  write(deps, repeatable.includes(fields.does) ? 'spare' : 'durable', id, fields);
}

/** Records how a task ended. Only the first call has an effect. Never throws. */
export function afterTask(deps: Writer, id: string, status: TaskStatus): void {
  if (!readMark(deps, id)?.fields.status) writeMark(deps, id, { status }, marks.finish);
  quietly(() => rmSync(progressFile(deps, id)));
}

export function failureOf(thrown: unknown, mask = (text: string): string => text): TaskStatus {
  const { message, detail } = asClusterError(thrown);
  const why = detail.seen && !message.includes(detail.seen) ? `${message}: ${detail.seen}` : message;
  return { state: 'failed', why: mask(why).slice(0, 1000), next: mask(detail.next ?? 'try again').slice(0, 1000) };
}

/** Never throws. */
export function writeProgress(deps: Writer, id: string, progress: TaskProgress): void {
  quietly(() => {
    deps.disk.mkdir(dirOf(deps, 'spare'));
    writeJsonAtomic(progressFile(deps, id), { atMs: Math.round(deps.clock.nowMs()), progress }, deps.disk);
  });
}

/** Returns null if only the queue can tell. It reads a few files, so the daemon may call it often. Never throws. */
export function readTaskStatus(files: InstanceFiles, id: string, nowMs: number): TaskStatus | null {
  const { atMs, progress } = readFields(progressFile(files, id));
  const fields = readMark(files, id)?.fields;
  if (fields === undefined) return { state: 'none' };
  if (isRecord(fields.status)) return fields.status as TaskStatus;
  const isAlive = fields.bootId === files.bootId && isCount(atMs) && nowMs - atMs < silenceMs;
  return isAlive ? { state: 'running', progress: progress as TaskProgress } : null;
}
