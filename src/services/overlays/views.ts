/**
 * The overlays that units have in use. Each unit of a service has a directory of *views*: the merged tree of each of its
 * overlays under that overlay's id, and the link `own`. It uses only Node.js builtins.
 */
import { readlinkSync } from 'node:fs';
import { basename, join } from 'node:path';
import { namesIn, orElse } from '../../base/files.ts';
import { isThrownAway, keyOf } from './store.ts';

/** Root mounts the views of a service here. */
export const hostViewsOf = (service: string): string => join('/run/claudecluster-overlays', service);
/** Where its units see that directory. */
export const viewsInUnit = '/var/lib/claudecluster/overlays';

/** The ids of all overlays that a unit has mounted. Never throws. */
export const overlaysInUse = (views: string): Set<string> =>
  new Set(namesIn(views).flatMap((unit) => namesIn(join(views, unit))));

/** Returns the merged tree of the unit's own overlay, if that belongs to the release. Never throws. */
export function findOwnView(views: string, unit: string, release: string): string | undefined {
  const id = orElse(() => readlinkSync(join(views, unit, 'own')), '');
  return keyOf(id)?.release === release ? join(views, unit, id) : undefined;
}

/** The name of a run's unit among the views. */
export const unitOfRun = (id: string): string => `run-${id}`;

/** @param view the result of `findOwnView` */
export function isOfOneOff(view: string | undefined): boolean {
  const key = keyOf(basename(view ?? ''));
  return key !== undefined && isThrownAway(key);
}

/** Returns the merged tree that root has mounted for one release of a rehearsal. Never throws. */
export function findFreshView(release: string): string | undefined {
  const id = namesIn(viewsInUnit).find((name) => keyOf(name)?.release === release);
  return id && join(viewsInUnit, id);
}
