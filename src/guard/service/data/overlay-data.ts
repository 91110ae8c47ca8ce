/** What the guard decides about the overlays of a service after their start (design/overlays.md). */
import { existsSync } from 'node:fs';
import { join, posix } from 'node:path';
import { isWithin } from '../../../base/paths.ts';
import { readFields } from '../../../base/strict-fields.ts';
import { webProcess } from '../../../ports/services.ts';
import { discard } from '../../../release/trash.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import { dataRoot } from '../../../services/data.ts';
import { findCarries } from '../../../services/overlays/carry.ts';
import { type KeptPath, listKept, readInherited, writeInherited } from '../../../services/overlays/kept-paths.ts';
import { hasLocks } from '../../../services/overlays/locks.ts';
import {
  asideOf,
  changeFate,
  isJob,
  isThrownAway,
  listOverlays,
  type Overlay,
  overlaysOf,
} from '../../../services/overlays/store.ts';
import { createCoverFinder, surveyOverlay } from '../../../services/overlays/survey.ts';
import { overlaysInUse } from '../../../services/overlays/views.ts';
import type { HealthyStart } from '../../../services/service-host.ts';
import { readCopiedOverlays } from '../../../services/writable-move.ts';
import { openTrial, readInstalled } from '../../trial/trial-view.ts';
import { readRevisions, runFile, writeRunFile } from '../files.ts';
import type { InstanceFiles, ServiceGuardDeps } from '../ports.ts';
import { isOnDisk } from '../releases/damage.ts';

/** The data in one directory of an overlay. Paths are absolute in the image. */
export interface DataDirectory {
  dir: string;
  /** The directory to list under `data`. Absent if none can have these files. */
  cover?: string;
  workdir: string;
  count: number;
  hasDatabase: boolean;
  /** In another overlay, one of its files would hide that of the image. */
  replacesCode: boolean;
}

export interface OverlayData {
  directories: DataDirectory[];
  /** The directories of `data` that the installed release has from a later one. Snapshots have those. */
  inherited: Pick<DataDirectory, 'dir' | 'workdir'>[];
  /** The running `web` has locks in its overlay, which a restart beside it would share. */
  hasLocks?: true;
}

const directoriesMax = 200;

const lasting = (base: string): Overlay[] => listOverlays(base).filter((one) => !isThrownAway(one));
const committedRelease = (base: string): string => openTrial(base)?.knownGood ?? readInstalled(base) ?? emptyRelease;
const inUseOf = ({ overlayViews }: ServiceGuardDeps): Set<string> =>
  overlayViews === undefined ? new Set() : overlaysInUse(overlayViews);

/** From this time on, what the processes of that start write is data. Throws errno errors. */
export function recordHealthy({ base }: ServiceGuardDeps, { release, secrets, onlyWeb, wallMs }: HealthyStart): void {
  for (const overlay of lasting(base)) {
    const { start, fate, owner } = overlay;
    const isMeant = overlay.release === release && overlay.secrets === secrets && (!onlyWeb || owner === webProcess);
    const isNews = start.startedMs <= wallMs && (fate.healthyMs ?? -1) < start.startedMs;
    if (isMeant && isNews && !isJob(overlay)) changeFate(overlay, { healthyMs: wallMs });
  }
}

/** Call it before the trial of `release`. Throws errno errors. */
export function markGivenUp({ base }: ServiceGuardDeps, release: string, isGivenUp: boolean): void {
  for (const overlay of lasting(base)) {
    if (isGivenUp && overlay.release !== release) changeFate(overlay, { isGivenUp });
    // An earlier deployment with that option may have failed.
    else if (overlay.fate.isGivenUp && [release, readInstalled(base)].includes(overlay.release))
      changeFate(overlay, { isGivenUp: false });
  }
}

/** Records what the committed release means for all overlays. It does nothing during a trial. Throws errno errors. */
export function settleOverlays({ base, disk, clock }: ServiceGuardDeps): void {
  const [all, release] = [lasting(base), readInstalled(base)];
  if (all.length === 0 || release === null || openTrial(base) !== null) return;
  const copied = readCopiedOverlays(base, release);
  const inherited: Record<string, KeptPath[]> = {};
  for (const overlay of all) {
    const { start, fate, id } = overlay;
    if (overlay.release !== release) {
      const disposable = listKept(base, release, 'writable', start.workdir);
      const places = [...disposable, ...copied.filter((move) => move.overlay === id)].map(({ place }) => place);
      if (places.length > 0) changeFate(overlay, { released: [...new Set([...(fate.released ?? []), ...places])] });
    } else if (overlay.secrets === readRevisions(base).committed && !fate.isCommitted) {
      changeFate(overlay, { isCommitted: true, healthyMs: fate.healthyMs ?? Date.parse(clock.wallIso()) });
    }
    if (isOnDisk(base, overlay.release)) inherited[overlay.release] ??= inheritedBy(base, overlay, release);
  }
  writeInherited(base, inherited, disk);
}

function inheritedBy(base: string, { release, start: { workdir } }: Overlay, committed: string): KeptPath[] {
  const own = (['data', 'writable'] as const).flatMap((field) => listKept(base, release, field, workdir));
  const taken = [...own];
  for (const kept of [...listKept(base, committed, 'data', workdir), ...readInherited(base, release)])
    if (!taken.some(({ place }) => isWithin(place, kept.place) || isWithin(kept.place, place))) taken.push(kept);
  return taken.slice(own.length);
}

/** Runs the data check on every overlay, and stores its result for the daemon. Throws errno errors. */
export function surveyOverlays(deps: ServiceGuardDeps): void {
  const { base, state } = deps;
  const release = committedRelease(base);
  const all = lasting(base).filter((one) => !one.fate.isGivenUp || one.release === release);
  const { workdir = '/' } = all.find((one) => one.release === release)?.start ?? {};
  const inUse = inUseOf(deps);
  const ofWeb = all.filter(({ id, owner }) => owner === webProcess && inUse.has(id));
  const found: OverlayData = {
    directories: all.flatMap((overlay) => findDirectories(base, overlay)),
    inherited: readInherited(base, release)
      .filter(({ path }) => state !== undefined && existsSync(join(dataRoot(state), path)))
      .map(({ place }) => ({ dir: place, workdir })),
    ...(ofWeb.some((overlay) => hasLocks(base, overlay)) && { hasLocks: true }),
  };
  if (JSON.stringify(found) !== JSON.stringify(readOverlayData(deps))) writeRunFile(deps, 'overlay-data.json', found);
}

function findDirectories(base: string, overlay: Overlay): DataDirectory[] {
  const { data } = surveyOverlay(base, overlay);
  const findCover = createCoverFinder(base, overlay);
  const byParent = Map.groupBy(data, ({ path }) => posix.dirname(path));
  const groups =
    byParent.size <= directoriesMax
      ? byParent
      : Map.groupBy(data, ({ path }) => findCover(path) ?? posix.dirname(path));
  return [...groups].slice(0, directoriesMax).map(([dir, files]) => {
    const cover = findCover(files[0]?.path ?? '');
    const hasDatabase = files.some(({ isDatabase }) => isDatabase);
    const replacesCode = files.some((file) => file.replacesCode);
    const { workdir } = overlay.start;
    return { dir, ...(cover && { cover }), workdir, count: files.length, hasDatabase, replacesCode };
  });
}

/** The result of the latest `surveyOverlays` in this boot. Never throws. */
export const readOverlayData = (files: InstanceFiles): OverlayData => ({
  directories: [],
  inherited: [],
  ...readFields(runFile(files, 'overlay-data.json')),
});

/**
 * Whether a process must restart in order to get its data. It has started beside its predecessor, which has ended with
 * data since. Each overlay causes that once, so a failure cannot repeat it. Throws errno errors.
 */
export function claimRestartForData(deps: ServiceGuardDeps): boolean {
  const { base } = deps;
  if (openTrial(base) !== null) return false;
  const inUse = inUseOf(deps);
  const { installed: secrets } = readRevisions(base);
  const running = lasting(base).filter(
    (one) => inUse.has(one.id) && !isJob(one) && one.release === readInstalled(base) && one.secrets === secrets,
  );
  const sources = running
    .flatMap((target) => findCarries(base, target).map(({ source }) => source))
    .filter(({ id, start, fate }) => !inUse.has(id) && fate.restartedFor !== start.startedMs);
  for (const source of sources) changeFate(source, { restartedFor: source.start.startedMs });
  return sources.length > 0;
}

/** Discards the overlays without data that no process will use again. Throws errno errors. */
export async function pruneOverlays(deps: ServiceGuardDeps): Promise<void> {
  const { base } = deps;
  const [all, inUse] = [listOverlays(base), inUseOf(deps)];
  const revisions = Object.values(readRevisions(base));
  const isReplaced = (overlay: Overlay): boolean =>
    !revisions.includes(overlay.secrets) &&
    all.some(
      ({ release, owner, start }) =>
        release === overlay.release && owner === overlay.owner && start.startedMs > overlay.start.startedMs,
    );
  const isObsolete = (overlay: Overlay): boolean =>
    (!isOnDisk(base, overlay.release) || isReplaced(overlay)) && surveyOverlay(base, overlay).data.length === 0;
  const unused = all.filter((one) => !inUse.has(one.id) && (isThrownAway(one) || isObsolete(one)));
  for (const { dir } of unused) await discard(base, dir);
}

/** Call it before the releases are removed. With `keepData`, it keeps each overlay that has data. Throws errno errors. */
export async function removeOverlays({ base }: ServiceGuardDeps, keepData: boolean): Promise<void> {
  const all = listOverlays(base);
  const kept = keepData ? lasting(base).filter((one) => surveyOverlay(base, one).data.length > 0) : [];
  if (kept.length === 0 && !(keepData && existsSync(asideOf(base)))) return discard(base, overlaysOf(base));
  for (const { id, dir } of all) if (!kept.some((one) => one.id === id)) await discard(base, dir);
}
