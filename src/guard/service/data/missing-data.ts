/**
 * Keeps a service from running without data that it has had on this host (design/instances.md). Each start, job, run and
 * save asks `checkData`. It gathers the facts, decides, and then `record` updates the known directories and tells the
 * daemon in `missing-data.json`.
 * - data-survey.ts finds out whether each directory is on the disk
 * - decide-data.ts says which of the absent ones count as missing, and whether a release may run without them
 */

import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { orElse, quietly } from '../../../base/files.ts';
import { shorten } from '../../../base/shorten.ts';
import { isText, readFields } from '../../../base/strict-fields.ts';
import { ClusterError } from '../../../errors.ts';
import type { MissingData } from '../../../ports/conditions.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import { describeMissingData } from '../../../services/blame/words.ts';
import { dataRoot } from '../../../services/data.ts';
import { isSameSource } from '../../../services/data-faults.ts';
import { type Engine, engines, enginesOf, hasFiles, isKept, postgres, rootOf } from '../../../services/databases.ts';
import {
  describeMissing,
  knownDataFile,
  ownFilesPath,
  readKnownData,
  remedyOfMissing,
  writeKnownData,
} from '../../../services/known-data.ts';
import type { ServiceProcess } from '../../../services/service-host.ts';
import { readProcess, runFile, specOf, writeRunFile } from '../files.ts';
import type { InstanceFiles, ServiceGuardDeps } from '../ports.ts';
import { type DataPlace, surveyData } from './data-survey.ts';
import {
  type DataFacts,
  type DirectoryDecision,
  decideDirectories,
  decideRelease,
  type ReleaseFacts,
} from './decide-data.ts';
import { readStartMounts } from './start-mounts.ts';
import { releaseOfData } from './unstarted.ts';

export type DataDeps = InstanceFiles & Pick<ServiceGuardDeps, 'service' | 'clock' | 'disk'> & Partial<DataPlace>;

/** Records what exists and what is missing. Never throws. */
export const rememberData = (deps: DataDeps): void => quietly(() => inspectAndRecord(deps));

/** Like `rememberData`. Returns what the release lacks, or null. */
export const checkData = (deps: DataDeps, release: string): MissingData | null =>
  orElse(() => missingFor(deps, inspectAndRecord(deps), release), null);

/** Returns what the release lacks, or null. It writes nothing, and never throws. */
export const findMissingData = (deps: DataDeps, release: string): MissingData | null =>
  missingFor(deps, inspect(deps) ?? [], release);

/** Returns a decision for each directory. A fault of this check must not stop a service, so it then returns null. */
function inspect(deps: DataDeps): DirectoryDecision[] | null {
  const { state } = deps;
  if (state === undefined) return null;
  return orElse(() => decideDirectories(gatherDataFacts(deps, state)), null);
}

function inspectAndRecord(deps: DataDeps): DirectoryDecision[] {
  const decisions = inspect(deps);
  if (decisions === null) return [];
  record(deps, decisions);
  return decisions;
}

/** Surveys the known directories, and those that a release may have created since they were recorded. */
function gatherDataFacts(deps: DataDeps, state: string): DataFacts {
  const { base, clock } = deps;
  const known = readKnownData(knownDataFile(base));
  const recorded = known.map(({ path }) => path);
  const { release } = releaseOfData(base);
  const hasRelease = release !== emptyRelease;
  const named = pathsOf(base, release);

  // A first deployment that fails leaves nothing worth an alarm.
  const unnamed = hasRelease ? [...engines.map((engine) => rootOf(engine, '')), ownFilesPath] : [];
  const added = [...new Set([...named, ...unnamed])].filter((path) => !recorded.includes(path));
  const directories = [...known, ...added.map((path) => ({ path }))];
  const wallMs = Date.parse(clock.wallIso());
  const surveyed = surveyData({ ...deps, state }, directories, wallMs, (path) =>
    orElse(() => usesFormer(deps, path), false),
  );

  // PostgreSQL's directory gets its name when it is complete, so an empty one from before the first record has lost its files.
  const hadPostgres = !existsSync(knownDataFile(base)) && hasFiles(postgres, state);
  const hasHad = hadPostgres ? [...recorded, rootOf(postgres, '')] : recorded;
  return { surveyed, hasHad, hasRelease, named };
}

/** The directories that the manifest of a release names, relative to the state directory. */
function pathsOf(base: string, release: string): string[] {
  const spec = specOf(base, release);
  const data = (spec?.data ?? []).map((path) => join(dataRoot(''), path));
  return [...enginesOf(spec).map((engine) => rootOf(engine, '')), ...data];
}

/** Whether the release names a directory that is not known yet. A start creates it after its check. Never throws. */
export function hasUnknownData(base: string, release: string): boolean {
  const known = readKnownData(knownDataFile(base)).map(({ path }) => path);
  return pathsOf(base, release).some((path) => !known.includes(path));
}

/** The start of `web` that runs now, or null. */
export function runningWeb(deps: DataDeps): ServiceProcess | null {
  const web = readProcess(deps);
  return web?.state === 'running' && deps.isRunning?.(web) ? web : null;
}

/** Asked for a path that has lost its mount. A directory that was mounted on itself has stayed the same. */
function usesFormer(deps: DataDeps, path: string): boolean {
  const web = runningWeb(deps);
  if (web === null || deps.mountTable === undefined) return false;
  const atStart = readStartMounts(deps, web.incarnation);
  return atStart === null || !isSameSource(atStart, readFileSync(deps.mountTable, 'utf8'), path);
}

function missingFor(deps: DataDeps, decisions: DirectoryDecision[], release: string): MissingData | null {
  // Nearly every start ends here, and need not read the manifest again.
  if (!decisions.some(({ kind }) => kind === 'missing')) return null;
  const decision = decideRelease(decisions, gatherReleaseFacts(deps, release));
  return decision.kind === 'held' ? decision.missing : null;
}

function gatherReleaseFacts({ base, state = '' }: DataDeps, release: string): ReleaseFacts {
  const kept = engines.filter((engine) => isKept(engine, base)).map((engine) => rootOf(engine, ''));
  return { state, isEmpty: release === emptyRelease, named: pathsOf(base, release), kept };
}

/** Writes each of the two files only if it changes. */
function record(deps: DataDeps, decisions: DirectoryDecision[]): void {
  const file = knownDataFile(deps.base);
  const known = decisions.flatMap((one) => (one.kind === 'present' || one.kind === 'missing' ? one.directory : []));
  if (!isDeepStrictEqual(known, readKnownData(file))) quietly(() => writeKnownData(file, known, deps.disk));

  const found = missingFor(deps, decisions, releaseOfData(deps.base).release);
  if (found === null) quietly(() => rmSync(runFile(deps, 'missing-data.json'), { force: true }));
  else if (!isDeepStrictEqual(found, summariseMissingData(deps).missingData))
    writeRunFile(deps, 'missing-data.json', { ...found, bootId: deps.bootId });
}

/** Like `rememberData`. A database that has vanished must not start, because it would be created again. */
export function isDatabaseMissing(deps: DataDeps, engine: Engine): boolean {
  const decisions = orElse(() => inspectAndRecord(deps), []);
  return decisions.some((one) => one.kind === 'missing' && one.directory.path === rootOf(engine, ''));
}

/** Like `checkData`. Returns why no process of the release may start, with the remedies, or ''. */
export function whyHeld(deps: DataDeps, release: string): string {
  const missing = checkData(deps, release);
  if (missing === null) return '';
  return shorten(`${describeMissingData(missing)}; next: ${remedyOfMissing(deps.service, missing)}`, 500);
}

/** Whether the guard has refused this start for missing data. */
export const isHeld = (start: ServiceProcess | null | undefined): boolean =>
  start?.state === 'stopped' && start.whyCode === 'missing-data';

/** Like `checkData`. Throws ClusterError 'refused' if the release lacks data. */
export function requireData(deps: DataDeps, release: string): void {
  const missing = checkData(deps, release);
  if (missing === null) return;
  throw new ClusterError('refused', `the data of ${deps.service} is missing: ${describeMissing(missing)}`, {
    seen: 'this host has had that data',
    next: remedyOfMissing(deps.service, missing),
  });
}

/** Forgets the missing directories, so that the next start creates them. Throws errno errors. */
export function acceptEmptyData(deps: DataDeps): void {
  const decisions = inspect(deps) ?? [];
  if (!decisions.some(({ kind }) => kind === 'missing')) return;
  const present = decisions.flatMap((one) => (one.kind === 'present' ? one.directory : []));
  writeKnownData(knownDataFile(deps.base), present, deps.disk);
}

/** What the latest check has found in this boot. Never throws. */
export function summariseMissingData(files: InstanceFiles): { missingData?: MissingData } {
  const { bootId, paths, mount, cover, cause } = readFields(runFile(files, 'missing-data.json'));
  if (bootId !== files.bootId || !Array.isArray(paths)) return {};
  return {
    missingData: {
      paths: paths.map(String),
      ...(isText(mount, 4096) && { mount }),
      ...(isText(cover, 4096) && { cover }),
      ...((cause === 'unmounted' || cause === 'blank') && { cause }),
    },
  };
}
