/** What every save, a snapshot or a round, reads and checks of an instance. */
import { ClusterError } from '../../errors.ts';
import type { ImageSettings } from '../../ports/images.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import type { SnapshotContents } from '../../ports/snapshots.ts';
import { imageSettingsOf } from '../../release/image-settings.ts';
import type { ReleaseList } from '../../release/list.ts';
import { readServiceVersion, readSpec, readStoredSpec } from '../../release/service-tree.ts';
import { releasePath } from '../../release/store.ts';
import { findDataFault, remedyOfReplaced } from '../../services/data-faults.ts';
import { readEnvFile } from '../../services/env-file.ts';
import type { Variables } from '../../services/environment.ts';
import { knownDataFile, readKnownData } from '../../services/known-data.ts';
import { requireData, runningWeb } from '../service/data/missing-data.ts';
import { readStartMounts } from '../service/data/start-mounts.ts';
import { openByPurpose } from '../service/start/registry-logins.ts';
import { excludedPaths } from './excluded.ts';
import type { Conductor } from './step.ts';

/** Throws ClusterError 'refused' if data is missing, and like `requireSameData`. */
export function requireCurrentData(run: Conductor, release: string): void {
  requireData(run, release);
  requireSameData(run);
}

/** Throws ClusterError 'refused' if the running service writes to another copy than the one that a save would read. */
export function requireSameData(run: Conductor): void {
  const web = runningWeb(run);
  const tables = run.mountTables?.();
  if (web === null || !tables?.host) return;
  const atStart = readStartMounts(run, web.incarnation) ?? tables.host;
  const fault = findDataFault(tables, readKnownData(knownDataFile(run.base)), atStart);
  if (fault?.kind !== 'replaced') return;
  const seen = `${fault.path} was mounted, unmounted or renamed`;
  const next = remedyOfReplaced(run.service);
  throw new ClusterError('refused', `the data of ${run.service} was replaced while it runs`, { seen, next });
}

export interface SavedSecrets {
  /** Those that the service's programs get. */
  secrets: Variables;
  /** With the logins of registries. */
  saved: Variables;
  names: Pick<SnapshotContents, 'secrets' | 'variables' | 'logins'>;
}

/** It hides their values. Throws ClusterError and errno errors. */
export function openSavedSecrets(run: Conductor, revision: string): SavedSecrets {
  const { secrets, logins } = openByPurpose(run, revision);
  const variables = readEnvFile(run.envFile).values;
  // Short values of the file are settings, and masking them would garble the texts.
  run.hide([...Object.values(secrets), ...Object.values(variables).filter(({ length }) => length >= 8)]);
  const saved = { ...secrets, ...logins };
  const names = { secrets: Object.keys(saved), variables: Object.keys(variables), logins: Object.keys(logins) };
  return { secrets, saved, names };
}

export interface SavedRelease {
  dir: string;
  spec: ServiceSpec | null;
  image: ImageSettings | undefined;
  /** The spec, with the excluded paths as the state directory has them. */
  dumping: ServiceSpec | null;
}

/** Throws ClusterError and errno errors. */
export function readSavedRelease(base: string, hash: string): SavedRelease {
  const dir = releasePath(base, hash);
  const spec = readSpec(dir);
  const image = imageSettingsOf(spec, dir);
  const dumping = spec && { ...spec, snapshots: { ...spec.snapshots, exclude: excludedPaths(spec, image) } };
  return { dir, spec, image, dumping };
}

/** Throws ClusterError and errno errors. */
export function describeRelease(dir: string, files: ReleaseList | null): SnapshotContents['release'] {
  const virtualenv = files?.entries.some(({ path }) => /(^|\/)pyvenv\.cfg$/.test(path));
  const spec = readStoredSpec(dir);
  return spec && { version: readServiceVersion(dir), spec, ...(virtualenv && { virtualenv }) };
}
