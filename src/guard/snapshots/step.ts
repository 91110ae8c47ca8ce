/** Runs one step of a task. The conductor checks every result of a step before it uses one. */
import { lstatSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { type Fields, isRecord, isText } from '../../base/strict-fields.ts';
import { ClusterError } from '../../errors.ts';
import { readDiskSpace } from '../../release/disk-space.ts';
import {
  roleOfStep,
  type StepInput,
  type StepName,
  type Steps,
  type StepWatch,
} from '../../services/snapshots/steps.ts';
import { damaged } from './meta.ts';
import type { ConductorDeps } from './ports.ts';

/** One task while it runs. */
export interface Conductor extends ConductorDeps, StepWatch {
  id: string;
  /** It does not exist at first. */
  work: string;
  /** Keeps these values out of the task's texts. */
  hide(values: string[]): void;
  mask(text: string): string;
}

const activities: Record<StepName, string> = {
  open: 'opening the repository',
  list: 'listing snapshots',
  read: 'reading the snapshot',
  'read-parts': 'reading the rounds',
  upload: 'uploading',
  prune: 'removing old snapshots',
  collect: 'copying databases',
  'upload-round': 'uploading',
  thin: 'removing old rounds',
  download: 'downloading',
  dump: 'copying databases',
  unpack: 'checking databases',
  replay: 'replaying the log of PostgreSQL',
  command: 'starting the copy',
  start: 'starting the copy',
  rehearse: 'loading the copy',
  measure: 'measuring the data',
  programs: 'checking the host',
  send: 'sending',
  receive: 'waiting for the source',
};

export async function step<Name extends StepName>(
  run: Conductor,
  name: Name,
  order: Steps[Name]['order'],
  dirs: StepInput<Name>['dirs'],
  ready?: Promise<void>,
): Promise<Fields> {
  const { signal, onProgress } = run;
  signal.throwIfAborted();
  onProgress({ step: activities[name] });
  const result = await run
    .runStep({ step: name, order, dirs }, { signal, onProgress }, ready)
    .catch((thrown: unknown) => {
      if (thrown instanceof ClusterError && roleOfStep[name] !== 'restic')
        thrown.detail.next = withOutput(run, thrown.detail.next ?? 'try again', thrown.detail.evidence);
      throw thrown;
    });
  return checked(name, result, isRecord);
}

/** Adds to `text` where the application's output is. */
export function withOutput({ keepOutput, mask }: Conductor, text: string, lines: unknown): string {
  if (keepOutput === undefined || !isTexts(lines) || lines.length === 0) return text;
  return `${text}; for its output, see ${keepOutput(lines.slice(-30).map(mask))}`;
}

export function checked<T>(name: StepName, value: unknown, check: (value: unknown) => value is T): T {
  if (check(value)) return value;
  throw new ClusterError('internal', `the step "${name}" returned an invalid result`);
}

export const isTexts = (value: unknown): value is string[] =>
  Array.isArray(value) && value.every((one) => isText(one, 8192));

export const notesOf = ({ mask }: Conductor, { notes }: Fields): string[] =>
  isTexts(notes) ? notes.slice(0, 20).map(mask) : [];

export function workDir({ work }: Conductor, name: string): string {
  mkdirSync(join(work, name), { recursive: true, mode: 0o700 });
  return join(work, name);
}

/** Returns a part of the copy. A step may have put a link in its place. */
export function partOf(run: Conductor, copy: string, part: 'state' | 'release'): string {
  if (lstatSync(join(copy, part), { throwIfNoEntry: false })?.isDirectory()) return join(copy, part);
  throw damaged(run, `${part}/`);
}

export function lackOfSpace({ service }: ConductorDeps, seen: string): ClusterError {
  const next = `free up disk space on the host; \`claudecluster snapshots discard ${service}\` deletes the data that restores have replaced`;
  return new ClusterError('disk', 'not enough disk space', { seen, next });
}

/** The free space above the reserve. */
export async function spareBytesOf({ store, reserveBytes: wanted }: Conductor): Promise<number> {
  const { freeBytes, reserveBytes } = await readDiskSpace(store, wanted);
  return Math.max(0, freeBytes - reserveBytes);
}
