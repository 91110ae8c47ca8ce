/**
 * Keeps a service from running without data that it has had on this host (design/instances.md). Each start, job, run and
 * save asks `checkData`, which also updates the known directories, and tells the daemon in `missing-data.json`.
 */
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { orElse, quietly } from '../../../base/files.ts';
import { isWithin } from '../../../base/paths.ts';
import { isText, readFields } from '../../../base/strict-fields.ts';
import { ClusterError } from '../../../errors.ts';
import { type MissingData, missingPathsMax } from '../../../ports/conditions.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import { dataRoot } from '../../../services/data.ts';
import { isSameSource } from '../../../services/data-faults.ts';
import { type Engine, engines, enginesOf, hasFiles, isKept, postgres, rootOf } from '../../../services/databases.ts';
import {
  describeMissing,
  type KnownDirectory,
  knownDataFile,
  ownFilesPath,
  readKnownData,
  remedyOfMissing,
  writeKnownData,
} from '../../../services/known-data.ts';
import type { ExternalCause } from '../../../services/messages.ts';
import type { ServiceProcess } from '../../../services/service-host.ts';
import { readProcess, runFile, specOf, writeRunFile } from '../files.ts';
import type { InstanceFiles, ServiceGuardDeps } from '../ports.ts';
import { type DataPlace, type Surveyed, surveyData } from './data-survey.ts';
import { readStartMounts } from './start-mounts.ts';
import { releaseOfData } from './unstarted.ts';

export type DataDeps = InstanceFiles & Pick<ServiceGuardDeps, 'service' | 'clock' | 'disk'> & Partial<DataPlace>;
type Missing = Surveyed & { is: 'missing' };

interface Inspection {
  /** What the host must remember. */
  known: KnownDirectory[];
  missing: Missing[];
}

const nothing: Inspection = { known: [], missing: [] };
const heldPrefix = 'its data is missing: ';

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

/** Every release may use the files in the state directory. */
const isUsed = ({ directory: { path } }: Missing, named: string[]): boolean =>
  path === ownFilesPath || named.includes(path);

/** Then it was not deleted on purpose. */
const awaitsItsVolume = ({ directory, awaited }: Missing): boolean =>
  awaited !== undefined && awaited === directory.mount?.path;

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

function inspect(deps: DataDeps, state: string): Inspection {
  const { base, clock } = deps;
  const before = readKnownData(knownDataFile(base));
  const { release } = releaseOfData(base);
  const used = pathsOf(base, release);
  // A first deployment that fails leaves nothing worth an alarm.
  const unnamed = release === emptyRelease ? [] : [...engines.map((engine) => rootOf(engine, '')), ownFilesPath];
  const added = [...new Set([...used, ...unnamed])].filter((path) => !before.some((one) => one.path === path));
  const wallMs = Date.parse(clock.wallIso());
  const candidates = [...before, ...added.map((path) => ({ path }))];
  const all = surveyData({ ...deps, state }, candidates, wallMs, (path) => orElse(() => usesFormer(deps, path), false));
  // PostgreSQL's directory gets its name when it is complete, so an empty one from before the first record has lost its files.
  const hasLostPostgres = !existsSync(knownDataFile(base)) && hasFiles(postgres, state);
  const wasThere = (path: string): boolean =>
    !added.includes(path) || (hasLostPostgres && path === rootOf(postgres, ''));
  const lost = all.filter((one): one is Missing => one.is === 'missing' && wasThere(one.directory.path));
  // Users delete what the release no longer names. A removal installs the empty release before its last save.
  const isInDoubt = release === emptyRelease || lost.some((one) => isUsed(one, used));
  const missing = lost.filter((one) => isInDoubt || awaitsItsVolume(one));
  const known = all
    .filter((one) => one.is === 'present' || missing.some((other) => other === one))
    .map(({ directory }) => directory);
  return { known, missing };
}

/** A fault of this check must not stop a service, so it then finds nothing. */
function tryInspecting(deps: DataDeps): Inspection | null {
  const { state } = deps;
  return state === undefined ? null : orElse(() => inspect(deps, state), null);
}

function missingFor({ base, state = '' }: DataDeps, { missing }: Inspection, release: string): MissingData | null {
  if (missing.length === 0 || release === emptyRelease) return null;
  const named = pathsOf(base, release);
  const kept = engines.filter((engine) => isKept(engine, base)).map((engine) => rootOf(engine, ''));
  const isReached = ({ directory: { path } }: Missing): boolean =>
    kept.includes(path) || named.some((other) => isWithin(other, path) || isWithin(path, other));
  const needed = missing.filter((one) => isUsed(one, named) || (isReached(one) && awaitsItsVolume(one)));
  if (needed.length === 0) return null;
  const mount = needed.find(({ awaited }) => awaited !== undefined)?.awaited;
  const paths = needed.slice(0, missingPathsMax).map(({ directory }) => join(state, directory.path));
  const cover = needed.find((one) => one.cover !== undefined)?.cover;
  const cause = needed.find((one) => one.cause !== undefined)?.cause;
  return {
    paths,
    ...(mount !== undefined && { mount }),
    ...(cover !== undefined && { cover }),
    ...(cause && { cause }),
  };
}

/** Returns what the release lacks, or null. It writes nothing, and never throws. */
export const findMissingData = (deps: DataDeps, release: string): MissingData | null =>
  missingFor(deps, tryInspecting(deps) ?? nothing, release);

function record(deps: DataDeps): Inspection {
  const inspection = tryInspecting(deps);
  if (inspection === null) return nothing;
  const file = knownDataFile(deps.base);
  if (!isDeepStrictEqual(inspection.known, readKnownData(file)))
    quietly(() => writeKnownData(file, inspection.known, deps.disk));
  const found = missingFor(deps, inspection, releaseOfData(deps.base).release);
  if (found === null) quietly(() => rmSync(runFile(deps, 'missing-data.json'), { force: true }));
  else if (!isDeepStrictEqual(found, summariseMissingData(deps).missingData))
    writeRunFile(deps, 'missing-data.json', { ...found, bootId: deps.bootId });
  return inspection;
}

/** Records what exists and what is missing. Never throws. */
export const rememberData = (deps: DataDeps): void => quietly(() => record(deps));

/** Like `rememberData`. Returns what the release lacks, or null. */
export const checkData = (deps: DataDeps, release: string): MissingData | null =>
  orElse(() => missingFor(deps, record(deps), release), null);

/** Like `rememberData`. A database that has vanished must not start, because it would be created again. */
export const isDatabaseMissing = (deps: DataDeps, engine: Engine): boolean =>
  orElse(() => record(deps), nothing).missing.some(({ directory }) => directory.path === rootOf(engine, ''));

/** A leader of 0.9.0 rejects a report with a new code, so it has the one for an intervention on the host. */
export const missingDataCause = (service: string, missing: MissingData): ExternalCause => ({
  code: 'by-hand',
  seen: heldPrefix + describeMissing(missing),
  next: remedyOfMissing(service, missing),
});

/** Like `checkData`. Returns why no process of the release may start, with the remedies, or ''. */
export function whyHeld(deps: DataDeps, release: string): string {
  const missing = checkData(deps, release);
  if (missing === null) return '';
  const { seen, next } = missingDataCause(deps.service, missing);
  return `${seen}; next: ${next}`.slice(0, 500);
}

/** Whether the guard has refused this start for missing data. */
export const isHeld = (start: ServiceProcess | null | undefined): boolean =>
  start?.state === 'stopped' && start.why.startsWith(heldPrefix);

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
  const { known, missing } = tryInspecting(deps) ?? nothing;
  if (missing.length === 0) return;
  const present = known.filter((one) => !missing.some(({ directory }) => directory === one));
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
