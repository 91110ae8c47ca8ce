/** Takes the running release's queries from the step 'dump' to the step 'rehearse'. Their texts never pass through root. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Findings, queryErrorsMax, type Unrecorded } from '../../../ports/rehearsal.ts';
import type { Dumps } from '../../../ports/snapshots.ts';
import type { Client } from '../../postgres/load/client.ts';
import { type FailedQuery, findFailing, findPreparable } from '../../postgres/queries/prepare.ts';
import { type Recording, readRecording } from '../../postgres/queries/recorded.ts';

export interface QueryVerdict {
  findings: Pick<Findings, 'queries' | 'unrecorded'>;
  /** They quote the queries that fail. */
  lines: string[];
}

const fileIn = (dumps: string): string => join(dumps, 'queries.json');
/** Each takes two of a command's 30 lines of output. */
const shownMax = 15;

/** `release` is as for `readRecording`. Throws errno errors. */
export async function dumpQueries(
  { state, dumps }: { state: string; dumps: string },
  release: string | null,
  signal: AbortSignal,
): Promise<void> {
  const recording = await readRecording(state, release, signal).catch((): Recording => ({ unrecorded: 'unreadable' }));
  writeFileSync(fileIn(dumps), JSON.stringify(recording));
}

/** An ORM lists every column, so the end of a long query says more than its middle. */
function describeFailure({ text, error }: FailedQuery): string[] {
  const flat = text.replace(/\s+/g, ' ').trim();
  return [flat.length > 400 ? `${flat.slice(0, 200)} … ${flat.slice(-200)}` : flat, `  ERROR: ${error.slice(0, 400)}`];
}

/** Call it before the migration, and the function that it returns afterwards. Both throw ClusterError. */
export async function beginQueryCheck(
  copy: string,
  dumps: Dumps,
  server: Client | null,
): Promise<() => Promise<QueryVerdict>> {
  const unrecorded: Unrecorded[] = dumps.sqlite.length > 0 ? ['sqlite'] : [];
  const unjudged =
    (...more: Unrecorded[]) =>
    async (): Promise<QueryVerdict> => ({ findings: { unrecorded: [...more, ...unrecorded] }, lines: [] });
  if (server === null || !dumps.postgres) return unjudged();
  const recording: Recording = JSON.parse(readFileSync(fileIn(join(copy, 'dumps')), 'utf8'));
  if ('unrecorded' in recording) return unjudged(recording.unrecorded);

  const { queries: preparable, total } = await findPreparable(server, recording.queries);
  return async () => {
    const failing = await findFailing(server, preparable);
    const queries = {
      total,
      unprepared: total - preparable.length,
      failed: failing.length,
      errors: [...new Set(failing.map(({ error }) => error.slice(0, 300)))].sort().slice(0, queryErrorsMax),
      since: new Date(recording.sinceMs).toISOString(),
      periodMs: Math.max(0, recording.untilMs - recording.sinceMs),
    };
    return { findings: { queries, unrecorded }, lines: failing.slice(0, shownMax).flatMap(describeFailure) };
  };
}
