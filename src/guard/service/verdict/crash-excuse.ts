/** Remembers that the host explains a crash of a release with `watch`. The cause may be gone when the leader asks (P10). */
import { isCount, isText, readFields } from '../../../base/strict-fields.ts';
import { crashCounting } from '../../../ports/services.ts';
import type { InstanceReport } from '../../../services/messages.ts';
import { readInstalled } from '../../trial/trial-view.ts';
import { readProcess, runFile, specOf, writeRunFile } from '../files.ts';
import type { InstanceFiles, ServiceGuardDeps } from '../ports.ts';
import { readReplicas } from '../replicas.ts';

type Reader = InstanceFiles & Pick<ServiceGuardDeps, 'clock'>;

const isRecent = ({ clock }: Reader, atMs: unknown): boolean =>
  isCount(atMs) && clock.nowMs() - atMs < crashCounting.windowMs;

/** Returns the installed release if it has `watch`, or null. */
export function readWatched(base: string): string | null {
  const release = readInstalled(base);
  return release !== null && specOf(base, release)?.watchMs !== undefined ? release : null;
}

export const hasRecentCrash = (reader: Reader): boolean =>
  [readProcess(reader), ...readReplicas(reader).values()].some((one) =>
    isRecent(reader, one?.recentCrashes?.atMs.at(-1)),
  );

/** Never throws. */
export function writeCrashExcuse(deps: ServiceGuardDeps, release: string, seen: string): void {
  const { bootId, clock } = deps;
  writeRunFile(deps, 'crash-excuse.json', { release, bootId, atMs: clock.nowMs(), seen: seen.slice(0, 200) });
}

/** An excuse lasts as long as its crash counts. Never throws. */
export function readCrashExcuse(reader: Reader, installed: string): Pick<InstanceReport, 'crashExcuse'> {
  const { release, bootId, atMs, seen } = readFields(runFile(reader, 'crash-excuse.json'));
  const applies = release === installed && bootId === reader.bootId && isRecent(reader, atMs);
  return applies && isText(seen, 200) ? { crashExcuse: seen } : {};
}
