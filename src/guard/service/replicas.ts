/**
 * Reads which replicas a host should run, and which it does run (design/instances.md). It changes nothing, so the
 * daemon uses it too.
 *
 * The guard's record of `web` decides for the whole instance, also on a host without `web`: replicas get its release and
 * its secrets, so one start is counted and one rollback moves them all. Each replica has a record of its own from before
 * its first start until it has ended and must not start again.
 */
import { createHash } from 'node:crypto';
import { existsSync, readdirSync } from 'node:fs';
import { dirname } from 'node:path';
import { orElse } from '../../base/files.ts';
import { isPartName } from '../../base/service-names.ts';
import { isText, readFields } from '../../base/strict-fields.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { readAssignment } from '../../services/assignment.ts';
import { processOf } from '../../services/log-sources.ts';
import type { ServiceProcess } from '../../services/service-host.ts';
import { isSlot, type Replica, selectProcesses } from '../../services/spec.ts';
import { type ProcessRecord, readProcess, runFile, specOf } from './files.ts';
import type { InstanceFiles } from './ports.ts';
import { placeOf } from './slots/stored-slots.ts';
import { asOneProcess } from './start/recycling.ts';

export interface SelectedReplica extends Replica {
  /** The record of a start that is up to date has the same values. */
  series: string;
  restartId: string;
}

export interface Selection {
  spec: ServiceSpec | null;
  web: boolean;
  /** The replicas that belong on this host, and those that should run now: none while the instance is stopped. */
  placed: SelectedReplica[];
  wanted: SelectedReplica[];
  /** A restart has been requested for this start of `web`. */
  isWebReplaced?: boolean;
}

export const isReplicaName = (name: string): boolean => processOf(name) !== name && isPartName(processOf(name));

/** @param web the latest start of `web` in this boot. Never throws. */
export function readSelection(files: InstanceFiles, web: ServiceProcess | null): Selection {
  const spec = web?.series === undefined ? null : specOf(files.base, web.release);
  if (web?.series === undefined || spec === null) return { spec: null, web: true, placed: [], wanted: [] };
  const { series } = web;
  const selected = selectProcesses(
    spec,
    orElse(() => readAssignment(files.base), null),
  );
  const restarts = readFields(runFile(files, 'restarts.json'));
  const placed = selected.replicas.map((replica) => {
    const restartId = restarts[replica.name];
    return { ...replica, series, restartId: isText(restartId) ? restartId : '' };
  });
  const isWebReplaced = web.state === 'running' && restarts.web === web.incarnation;
  return { spec, web: selected.web, placed, wanted: web.idle === 'instance' ? [] : placed, isWebReplaced };
}

/** The replicas that have a record, including one that is corrupt or from another boot. Throws errno errors. */
export function recordedReplicas(files: InstanceFiles): string[] {
  const dir = dirname(runFile(files, 'process.json'));
  const names = existsSync(dir) ? readdirSync(dir) : [];
  const recorded = names.flatMap((file) => /^replica-(.+)\.json$/.exec(file)?.[1] ?? []);
  return recorded.filter((name) => isReplicaName(name) && !isSlot(name));
}

/** The latest start of each replica in this boot, by name. Throws errno errors. */
export function readReplicas(files: InstanceFiles): Map<string, ProcessRecord> {
  return new Map(
    recordedReplicas(files).flatMap((name) => {
      const record = readProcess(files, name);
      return record === null ? [] : [[name, record] as const];
    }),
  );
}

export const isCurrent = ({ series, restartId }: SelectedReplica, record: ServiceProcess | null | undefined): boolean =>
  record?.series === series && record.restartId === restartId;

/** Whether an assignment has added or removed `web` since this start. */
export const hasWebMoved = (web: ServiceProcess | null, selection: Selection): boolean =>
  web !== null && web.idle !== 'instance' && (web.idle === 'web') === selection.web;

type Records = ReadonlyMap<string, ServiceProcess>;

/** The replicas of an earlier release, of earlier secrets, or from before a stop. The instance waits for them to end. */
export function outdatedReplicas(web: ServiceProcess, records: Records): [string, ServiceProcess][] {
  return [...records].filter(([, { series, state }]) => series !== web.series && state === 'running');
}

/** The records with each worker that recycles as one process. Those of an earlier series get no successor. */
export function withoutRecycling(web: ServiceProcess, records: Records): Records {
  return new Map([...records].map(([name, one]) => [name, one.series === web.series ? asOneProcess(one) : one]));
}

/** The incarnation of the whole instance. It changes with that of a process, and with each request to restart a replica. */
export function incarnationOf(web: ServiceProcess, { wanted }: Selection, records: Records): string {
  if (wanted.length === 0) return web.incarnation;
  const starts = wanted.map(({ name, restartId }) => `${name} ${restartId} ${records.get(name)?.incarnation}`);
  return createHash('sha256')
    .update([web.incarnation, ...starts].join('\n'))
    .digest('hex')
    .slice(0, 32);
}

/** The record of `web` with the incarnation of the instance. `isComplete`: all that should run does, and nothing older. */
export function readInstanceStart(files: InstanceFiles): (ProcessRecord & { isComplete: boolean }) | null {
  const latest = readProcess(files);
  if (latest === null) return null;
  const web = asOneProcess(latest);
  const runs = web.state === 'running' || web.idle === 'web';
  if (web.series === undefined) return { ...web, isComplete: placeOf(web) !== 'leaving' };
  const selection = readSelection(files, web);
  const records = withoutRecycling(
    web,
    orElse(() => readReplicas(files), new Map<string, ProcessRecord>()),
  );
  const isComplete =
    placeOf(web) !== 'leaving' &&
    !hasWebMoved(web, selection) &&
    outdatedReplicas(web, records).length === 0 &&
    selection.wanted.every(
      (one) => isCurrent(one, records.get(one.name)) && records.get(one.name)?.state === 'running',
    );
  return {
    ...web,
    state: runs ? 'running' : web.state,
    incarnation: incarnationOf(web, selection, records),
    isComplete,
  };
}

/** The replicas that were started on this trial, those with the most crashes first. Never throws. */
export function replicasOnTrial(files: InstanceFiles, trialId: string): [string, ProcessRecord][] {
  if (readProcess(files)?.series === undefined) return [];
  return orElse(() => [...readReplicas(files)], [])
    .filter(([, record]) => record.trialId === trialId)
    .sort(([, one], [, other]) => other.crashes - one.crashes);
}

/**
 * The singletons that may run on this host, or have not ended. Read the assignment first: a start records itself before
 * its last look at the assignment, so it is either listed here or does not happen. Throws errno errors.
 */
export function heldSingletons(files: InstanceFiles, assigned: string[]): string[] {
  const recorded = recordedReplicas(files).filter((name) => {
    const record = readProcess(files, name);
    return record === null || record.singleton === true;
  });
  return [...new Set([...assigned, ...recorded.map(processOf)])];
}
