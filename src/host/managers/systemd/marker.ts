/**
 * The sign that the daemon is healthy, `run/healthy.json`, is its own to give; the guard reads it where root keeps things. Only
 * one of the present start counts: whatever else lies there is of a start before.
 */
import { join } from 'node:path';
import { type Disk, quietly, readTextOrNull, writeJsonAtomic } from '../../../base/files.ts';
import { nodePaths } from '../../../base/paths.ts';
import { fieldsOf, isCount, parseMarker } from '../../../trial/trial-file.ts';
import { type Owner, readSmall } from './as-owner.ts';
import type { HostPlaces } from './places.ts';

/** The size limit of a health marker, in bytes. */
const markerBytesMax = 1_000;

/** Records the daemon's last start. It is in the runtime directory, so a full disk does not affect it. */
const startedFile = (run: string): string => join(run, 'started.json');

export interface StartNote {
  bootId: string;
  /** CLOCK_MONOTONIC, ms. */
  atMs: number;
  /** The buildHash, or null for a directory that is not a release. */
  release: string | null;
}

/** `run` is the host's runtime directory. Throws errno errors. */
export function noteStart(run: string, note: StartNote, disk: Disk): void {
  disk.mkdir(run);
  writeJsonAtomic(startedFile(run), note, disk);
}

/** Returns null if no start is recorded. Never throws. */
export function readStart(run: string): StartNote | null {
  try {
    const { bootId, atMs, release } = fieldsOf(readTextOrNull(startedFile(run)) ?? '') ?? {};
    if (typeof bootId !== 'string' || !isCount(atMs)) return null;
    return { bootId, atMs, release: typeof release === 'string' ? release : null };
  } catch {
    return null;
  }
}

/**
 * Copies the daemon's `run/healthy.json` if it belongs to the current start. Never throws: without the marker the
 * daemon counts as unhealthy.
 */
export function takeMarker(
  { base, own, run }: Pick<HostPlaces, 'base' | 'own' | 'run'>,
  owner: Owner,
  disk: Disk,
): void {
  quietly(() => {
    const marker = parseMarker(readSmall(nodePaths(own).healthy, owner, markerBytesMax));
    const started = readStart(run);
    if (marker === null || started === null) return;
    if (marker.bootId !== started.bootId || marker.atMs < started.atMs || marker.release !== started.release) return;
    const text = `${JSON.stringify(marker)}\n`;
    const { healthy } = nodePaths(base);
    if (readTextOrNull(healthy) !== text) writeJsonAtomic(healthy, marker, disk);
  });
}
