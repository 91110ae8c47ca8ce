/** Takes the running release's queries from the step 'dump' to the step 'rehearse'. Their texts never pass through root. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Findings, queryErrorsMax, type Unrecorded } from '../../../ports/rehearsal.ts';
import type { Dumps } from '../../../ports/snapshots.ts';
import { describeChange } from '../../../services/schema-changes.ts';
import type { Client } from '../../postgres/load/client.ts';
import { beginJudging, type Judgement } from '../../postgres/queries/judge.ts';
import { type Recording, readRecording } from '../../postgres/queries/recorded.ts';

export interface QueryVerdict {
  findings: Pick<Findings, 'queries' | 'unrecorded'>;
  /** They quote the queries that fail or have a warning. */
  lines: string[];
}

const fileIn = (dumps: string): string => join(dumps, 'queries.json');
/** Each takes two of a command's 30 lines of output. */
const shownMax = 15;
const mergedRemark =
  '. PostgreSQL records the same query on that table under this text, if both have one alias or name';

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
function shorten(text: string): string {
  const flat = text.replace(/\s+/g, ' ').trim();
  return flat.length > 400 ? `${flat.slice(0, 200)} … ${flat.slice(-200)}` : flat;
}

/** Each warning gets one of its queries before any gets a second. */
function quoteQueries({ failures, warnings }: Judgement): string[] {
  const errors = failures.map(({ text, error }) => ({ text, remark: `ERROR: ${error.slice(0, 400)}` }));
  const warned = warnings
    .flatMap(({ kind, object, texts, merged }) =>
      texts.slice(0, shownMax).map((text, at) => {
        const remark = `WARNING: ${describeChange({ kind, object })}${merged.includes(text) ? mergedRemark : ''}`;
        return { text, at, remark };
      }),
    )
    .sort((a, b) => a.at - b.at);
  return [...errors, ...warned].slice(0, shownMax).flatMap(({ text, remark }) => [shorten(text), `  ${remark}`]);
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

  const finishJudging = await beginJudging(server, recording);
  return async () => {
    const judgement = await finishJudging();
    const { total, unprepared, failures, warnings } = judgement;
    const queries = {
      total,
      unprepared,
      failed: failures.length,
      errors: [...new Set(failures.map(({ error }) => error.slice(0, 300)))].sort().slice(0, queryErrorsMax),
      since: new Date(recording.sinceMs).toISOString(),
      periodMs: Math.max(0, recording.untilMs - recording.sinceMs),
      warned: new Set(warnings.flatMap(({ texts }) => texts)).size,
      warnings: warnings
        .slice(0, queryErrorsMax)
        .map(({ kind, object, texts }) => ({ kind, object, queries: texts.length })),
    };
    return { findings: { queries, unrecorded }, lines: quoteQueries(judgement) };
  };
}
