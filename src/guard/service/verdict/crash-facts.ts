/** Keeps what the host saw at a crash of a release with `watch`. The cause may be gone when the leader asks (P10). */
import { shorten } from '../../../base/shorten.ts';
import { isCount, isRecord, isText, readFields } from '../../../base/strict-fields.ts';
import { crashCounting } from '../../../ports/services.ts';
import { findExcuse } from '../../../services/blame/causes.ts';
import { factsOfCrashExcuse } from '../../../services/blame/excuses.ts';
import type { FailureFacts } from '../../../services/messages/failure-facts.ts';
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

/** The file has room for one crash, so facts that explain nothing replace none. Never throws. */
export function writeCrashFacts(deps: ServiceGuardDeps, release: string, facts: FailureFacts): void {
  const { bootId, clock, service } = deps;
  const excuse = findExcuse(service, facts);
  if (excuse === null) return;
  // A daemon of 0.9.0 reads only `seen`.
  const seen = shorten(excuse.seen, 200);
  writeRunFile(deps, 'crash-excuse.json', { release, bootId, atMs: clock.nowMs(), facts, seen });
}

/** The facts last as long as their crash counts. Never throws. */
export function readCrashFacts(reader: Reader, installed: string): Pick<InstanceReport, 'crashFacts'> {
  const { release, bootId, atMs, facts, seen } = readFields(runFile(reader, 'crash-excuse.json'));
  if (release !== installed || bootId !== reader.bootId || !isRecent(reader, atMs)) return {};
  if (isRecord(facts)) return { crashFacts: facts };
  return isText(seen, 200) ? { crashFacts: factsOfCrashExcuse(seen) } : {};
}
