/** Prepares the overlays of a unit before its start. The guard calls it, on installed hosts and in `dev up`. */

import { mkdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { orElse, quietly, writeJsonAtomic } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { hasOverlay, readImageSettings } from '../../release/image-settings.ts';
import { releasePath } from '../../release/store.ts';
import type { Variables } from '../environment.ts';
import { readMoves } from '../writable-move.ts';
import { type Carrying, carryInto, findCarries } from './carry.ts';
import { digestsOfGiven } from './keys.ts';
import { hasStaleLocks, removeStaleLocks } from './locks.ts';
import { isThrownAway, type Overlay, type OverlayKey, overlaysOf, readOverlay, type StartRecord } from './store.ts';
import { surveyOverlay } from './survey.ts';

/** A process without a check is healthy as soon as it runs, so its entrypoint gets this time. */
const uncheckedStartMs = 5_000;

export interface Beginning {
  spec: Pick<ServiceSpec, 'health' | 'readyMs' | 'env'>;
  /** The variables that neither the spec nor the image has: secrets, and those of the host. */
  variables: Variables;
  wallMs: number;
  /** The ids of the overlays that other units have mounted. */
  inUse: Set<string>;
}

export interface UnitOverlays {
  /** Absent for a directory, and for a read-only image. */
  own?: Overlay;
  /** Whether `prepareOverlay` has work for `own`. */
  isUnprepared: boolean;
  /** The ids of earlier overlays, from which the service's user copies into `data`. */
  earlier: string[];
}

const earlierOf = (base: string, release: string): string[] => [
  ...new Set(readMoves(base, release)?.moves.flatMap(({ overlay }) => overlay ?? [])),
];

/** Whether the units of a release need views. Never throws. */
export const usesOverlays = (base: string, release: string): boolean =>
  hasOverlay(join(nodePaths(base).releases, release)) || earlierOf(base, release).length > 0;

/** Never throws: a rollback must start on a full disk too. */
export function beginOverlays(base: string, key: OverlayKey, now: Beginning): UnitOverlays {
  const earlier = earlierOf(base, key.release);
  if (!hasOverlay(releasePath(base, key.release))) return { isUnprepared: false, earlier };
  const own = readOverlay(base, key);
  quietly(() => recordStart(base, own, now));
  const awaitsData = orElse(() => findCarries(base, own).length > 0, true);
  return { own, isUnprepared: awaitsData || hasStaleLocks(base, own), earlier };
}

/** Does the rare work that changes the files of an overlay before its start. No process may use it. Never throws. */
export function prepareOverlay(base: string, own: Overlay, carrying: Carrying): void {
  carryInto(base, own, carrying);
  removeStaleLocks(base, own);
}

/** The start may rewrite files whose times show that they are data, so the record names them. */
function recordStart(base: string, overlay: Overlay, { spec, variables, wallMs, inUse }: Beginning): void {
  mkdirSync(dirname(overlaysOf(base)), { recursive: true, mode: 0o755 });
  mkdirSync(overlay.dir, { recursive: true, mode: 0o700 });
  if (isThrownAway(overlay)) return;
  const { data, ofStart } = surveyOverlay(base, overlay);
  const isChecked = spec.health.kind !== 'process';
  const isServing = inUse.has(overlay.id) && overlay.fate.healthyMs !== undefined;
  const image = readImageSettings(releasePath(base, overlay.release));
  const start: StartRecord = {
    startedMs: wallMs,
    endsBetweenMs: [wallMs + (isChecked ? 0 : uncheckedStartMs), wallMs + Math.max(spec.readyMs, uncheckedStartMs)],
    workdir: Buffer.from(image.workdir).toString('latin1'),
    data: data.map(({ path }) => path),
    given: digestsOfGiven(Object.values({ ...image.env, ...spec.env, ...variables })),
    ...(isServing && { ofEarlierStart: ofStart }),
  };
  writeJsonAtomic(join(overlay.dir, 'start.json'), start);
}
