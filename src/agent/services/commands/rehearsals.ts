/** The daemon's part of a rehearsal: whether its paths have changed, and its end when its client has gone. */

import { createHash } from 'node:crypto';
import { posix } from 'node:path';
import { imageSettingsOf, pathInRelease } from '../../../release/image-settings.ts';
import { listPath } from '../../../release/list.ts';
import { readSpec } from '../../../release/service-tree.ts';
import { releasePath } from '../../../release/store.ts';
import { loadList } from '../../../release/stored-list.ts';
import { startDirectory } from '../../../services/spec.ts';
import type { CommandDeps } from './commands.ts';

/** A path starts where the commands do, or else at the top of a workspace. Throws like `loadList`. */
export async function digestPaths(
  base: string,
  release: string,
  paths: string[],
): Promise<{ digest: string; missing: string[] }> {
  const { entries } = await loadList(base, release);
  // Python's bytecode differs with each build.
  const files = entries.filter(({ kind, path }) => kind !== 'dir' && !path.includes('__pycache__/'));
  const below = (top: string): typeof files => files.filter(({ path }) => `${path}/`.startsWith(`${top}/`));
  const dir = releasePath(base, release);
  const spec = readSpec(dir);
  const image = imageSettingsOf(spec, dir);
  const places = new Map(Object.entries(image?.places ?? {}));
  // The running image has places only for the paths of its own manifest.
  const candidatesOf = (path: string): string[] =>
    image
      ? [places.get(path) ?? listPath(pathInRelease(image, path))]
      : [posix.join(startDirectory(spec ?? {}), path), path];
  const digest = createHash('sha256');
  const missing = paths.filter((path) => {
    const found =
      candidatesOf(path)
        .map(below)
        .find((some) => some.length > 0) ?? [];
    for (const one of found) digest.update(`${one.path}\0${one.content}\0`);
    // A link does not change with its target.
    return found.every(({ kind }) => kind === 'link');
  });
  return { digest: digest.digest('hex'), missing };
}

/** It outlasts an election. The seconds are counted one by one, so that a stall of the host ends nothing. */
const unaskedSecondsMax = 15;

export interface RehearsalWatch {
  begin(service: string, id: string): void;
  noteQuestion(id: string): void;
}

/** A client that was interrupted or killed says nothing, and a migration may wait for the network forever. */
export function createRehearsalWatch({ clock, host }: Pick<CommandDeps, 'clock' | 'host'>): RehearsalWatch {
  const unasked = new Map<string, number>();
  const watch = async (service: string, id: string): Promise<void> => {
    for (let seconds = 0; seconds < unaskedSecondsMax; seconds = (unasked.get(id) ?? 0) + 1) {
      unasked.set(id, seconds);
      await clock.sleep(1_000);
    }
    unasked.delete(id);
    if ((await host.snapshotTask?.(service, id))?.state === 'running')
      await host.request(service, { verb: 'stop-snapshot-task', id });
  };
  return {
    begin: (service, id) => void (unasked.has(id) || watch(service, id).catch(() => {})),
    noteQuestion: (id) => void (unasked.has(id) && unasked.set(id, 0)),
  };
}
