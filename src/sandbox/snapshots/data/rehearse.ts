/** The step 'rehearse': the running release, the migration, the new release, and the running one again, all on one copy. */
import { statSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { type PageResponse, requestLoopbackPage } from '../../../agent/services/page-request.ts';
import { pageTargetOf, pageTimeoutMs, requestAtAny, testPage } from '../../../agent/services/smoke-page.ts';
import { realTimers } from '../../../base/within.ts';
import { asClusterError, ClusterError } from '../../../errors.ts';
import { type Findings, healthCheck, type RehearsedCheck } from '../../../ports/rehearsal.ts';
import type { ServiceSpec } from '../../../ports/services.ts';
import { smokeVariable } from '../../../ports/smoke.ts';
import { describeResponse } from '../../../services/page-results.ts';
import { notIsolated, type RehearsedRelease, type Step, type Steps } from '../../../services/snapshots/steps.ts';
import { hasPort, hasWeb } from '../../../services/spec.ts';
import { createClient } from '../../postgres/load/client.ts';
import { loadPostgres } from './postgres.ts';
import { runCommand } from './programs.ts';
import { enterRelease, isIsolated, networkErrorIn, type WebTrial, withDatabases, withWeb } from './start.ts';
import { compareTables, readTables } from './tables.ts';
import { placeSqlite } from './unpack.ts';

/** One start of `web`. */
interface Round {
  /** By check: '', or why it has failed. */
  seen: Map<string, string>;
  /** The last result of the health check, and the time until then. */
  health: { seen: string; ms: number };
  output: string[];
}

/** A start that only repeats a known result gets this time, ms. */
const repeatMs = 10_000;
const clock = { ...realTimers, nowMs: () => performance.now() };
const answered: PageResponse = { status: 200, end: 'whole' };

const isStarted = (spec: ServiceSpec): boolean => hasWeb(spec) && !spec.static;
const skipsPages = ({ smoke, env }: ServiceSpec): boolean => smoke === false || env[smokeVariable] === 'off';
const pagesOf = (spec: ServiceSpec): string[] =>
  skipsPages(spec) || !hasPort(spec) ? [] : ['/', ...(spec.smoke || [])];

/** Returns '' or what the page got, by the rules of the smoke test. null: the port does not speak HTTP. */
async function askPage({ spec, env }: RehearsedRelease, domains: string[], page: string): Promise<string | null> {
  const target = pageTargetOf(spec, domains);
  const request = { domain: 'localhost', addresses: ['127.0.0.1'], ...target, port: Number(env.PORT), page };
  const ask = (timeoutMs: number) => requestAtAny(requestLoopbackPage, { ...request, timeoutMs });
  if (target === null && (await ask(pageTimeoutMs)).status === null) return null;
  const listed = (spec.smoke || []).includes(page);
  const result = await testPage({ clock, spec, listed, ask, askOld: async () => answered });
  return typeof result === 'string' ? '' : describeResponse(result.got);
}

async function tryRelease(copy: string, release: RehearsedRelease, pages: string[], trial: WebTrial): Promise<Round> {
  const round: Round = { seen: new Map(), health: { seen: '', ms: 0 }, output: [] };
  const { spec } = release;
  if (!isStarted(spec)) return round;
  const givesUp = (seen: string, ms: number): boolean => {
    round.health = { seen, ms };
    return trial.givesUp?.(seen, ms) === true;
  };
  round.output = await withWeb(enterRelease(copy, release), { ...trial, givesUp }, async (failure, isRunning) => {
    round.seen.set(healthCheck, failure);
    // The health check may need the network although the pages do not.
    for (const page of isRunning && hasPort(spec) ? new Set(pages) : []) {
      const seen = await askPage(release, trial.domains, page);
      if (seen !== null) round.seen.set(page, seen);
    }
  });
  return round;
}

/** A page that the release could not be asked for has the result of its start. */
function judge(release: RehearsedCheck['release'], pages: string[], now: Round, before: Round): RehearsedCheck[] {
  const seenIn = ({ seen }: Round, check: string): string => seen.get(check) ?? seen.get(healthCheck) ?? '';
  const unasked = now.seen.get(healthCheck) ? pages.filter((page) => before.seen.get(page) === '') : [];
  return [...new Set([...now.seen.keys(), ...unasked])].map((check) => {
    const seen = now.seen.get(check) ?? 'no response';
    return { release, check, seen, state: seen === '' ? 'passed' : seenIn(before, check) ? 'not-judged' : 'failed' };
  });
}

export const rehearse: Step<'rehearse'> = async ({ order, dirs: { copy } }, { signal, onProgress }) => {
  const { running, next, migration, dumps, domains } = order;
  const state = join(copy, 'state');
  const identity = (path: string): string => `${statSync(path).dev} ${statSync(path).ino}`;
  if (!isIsolated(order.hostNetwork)) throw notIsolated('it gets no network namespace of its own');
  if (identity(order.liveState) !== identity(state)) throw notIsolated('it would see the live files');
  for (const path of dumps.sqlite) placeSqlite(copy, path);
  const dumped = join(copy, 'dumps/postgres');
  if (dumps.postgres)
    await loadPostgres(state, dumped, dumps.postgres, { signal, skipFailed: false, indexWorkers: 1 }).catch(
      (thrown: unknown) => {
        // Its advice is for a restore.
        const { code, message } = asClusterError(thrown);
        throw code === 'verify-failed' ? new ClusterError(code, message, { next: 'repair that object' }) : thrown;
      },
    );
  // A migration that rewrites a table needs this room. The conductor deletes what remains.
  void rm(dumped, { recursive: true }).catch(() => {});
  const logs: Steps['rehearse']['result']['logs'] = [];
  const start = (release: RehearsedRelease, pages: string[], givesUp: WebTrial['givesUp']): Promise<Round> => {
    onProgress({ step: `starting ${release.spec.version}` });
    return tryRelease(copy, release, pages, { domains, signal, givesUp });
  };

  const run = async (): Promise<Findings> => {
    const oldPages = skipsPages(next.spec) ? [] : [...pagesOf(running.spec), ...pagesOf(next.spec)];
    const before = await start(running, oldPages, undefined);
    logs.push({ release: 'running', failed: false, lines: before.output });
    const server = order.databases.postgres ? createClient(state, signal) : null;
    const tables = await readTables(state, dumps.sqlite, server);

    onProgress({ step: 'running releaseCommand' });
    const sinceMs = clock.nowMs();
    const { failure, output } = await runCommand(next.spec.releaseCommand ?? [], enterRelease(copy, migration), signal);
    signal.throwIfAborted();
    logs.push({ release: 'new', failed: failure !== '', lines: output });
    const networkError = failure && networkErrorIn(output);
    const findings: Findings = {
      migration: { failure, durationMs: Math.round(clock.nowMs() - sinceMs), ...(networkError && { networkError }) },
      ...compareTables(tables, failure ? tables : await readTables(state, dumps.sqlite, server)),
      checks: [],
    };
    if (failure !== '') return findings;

    const wasHealthy = !before.seen.get(healthCheck);
    const isAsBefore = (seen: string, ms: number): boolean =>
      !wasHealthy && seen === before.health.seen && ms > repeatMs;
    const isOverdue = (_: string, ms: number): boolean => ms > repeatMs + 3 * before.health.ms;
    for (const [name, release, pages, givesUp] of [
      ['new', next, pagesOf(next.spec), isAsBefore],
      ['running', running, oldPages, wasHealthy ? isOverdue : isAsBefore],
    ] as const) {
      const round = await start(release, pages, givesUp);
      const checks = judge(name, pages, round, before);
      findings.checks.push(...checks);
      logs.push({ release: name, failed: checks.some((one) => one.state === 'failed'), lines: round.output });
    }
    return findings;
  };
  const findings = await withDatabases(state, order.databases, signal, run);
  return { findings, logs };
};
