/**
 * Tells a starting release where earlier ones have stored their `data`. The guard records each change of the paths,
 * because the first process may start after the commit, as on a host that runs only scheduled jobs.
 */
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { type Disk, readLinkHash, writeJsonAtomic } from '../../../base/files.ts';
import { nodePaths } from '../../../base/paths.ts';
import { isText, readFields } from '../../../base/strict-fields.ts';
import type { Clock } from '../../../ports/clock.ts';
import { releasePath } from '../../../release/store.ts';
import type { EarlierData } from '../../../services/data.ts';
import { type DataLayout, isDataLayout } from '../../../services/data-layout.ts';
import { readDataLayout } from '../../../services/read-data-layout.ts';
import { readInstalled } from '../../trial/trial-view.ts';

interface PathChange {
  id: string;
  /** The directories of the release that the latest change has brought. */
  to: unknown;
  /** The newest first. A release that never started has taken nothing over from those before it. */
  from: DataLayout[];
}

const layoutsMax = 4;

const changeFile = (base: string): string => join(nodePaths(base).data, 'data-paths.json');
const layoutOf = (base: string, release: string): DataLayout => readDataLayout(releasePath(base, release));

function readChange(base: string): PathChange | null {
  const { id, to, from } = readFields(changeFile(base));
  return isText(id) && Array.isArray(from) ? { id, to, from: from.filter(isDataLayout) } : null;
}

/** Call it before the trial of `release`. It writes only if the paths of `data` change. Throws errno errors. */
export function recordPathChange(
  { base, disk, clock }: { base: string; disk: Disk; clock: Pick<Clock, 'randomId'> },
  release: string,
): void {
  const installed = readInstalled(base);
  if (installed === null || installed === release) return;
  const before = layoutOf(base, installed);
  if (before.directories.length === 0) return;
  const to = layoutOf(base, release).directories;
  if (isDeepStrictEqual(before.directories, to)) return;
  const from = [{ ...before, homes: {} }, ...(readChange(base)?.from ?? [])].slice(0, layoutsMax);
  writeJsonAtomic(changeFile(base), { v: 1, id: clock.randomId(8), to, from }, disk);
}

/** The service's user calls it. Never throws. */
export function earlierDataOf(base: string, release: string): EarlierData {
  const installed = readInstalled(base);
  // A job, and a process beside the old one, start before the trial.
  const running = installed === null || installed === release ? [] : [layoutOf(base, installed)];
  const change = readChange(base);
  const isChanged = change !== null && isDeepStrictEqual(change.to, layoutOf(base, release).directories);
  return {
    layouts: [...running, ...(isChanged ? change.from : [])],
    mayRun: release === (readLinkHash(nodePaths(base).distBak) ?? installed),
    ...(isChanged && { change: change.id }),
  };
}
