/** The step 'rehearse': the running release, the migration, the new release, and the running one again, all on one copy. */

import { statSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { type PageResponse, requestLoopbackPage } from '../../../agent/services/pages/page-request.ts';
import { pageTargetOf, pageTimeoutMs, requestAtAny, testPage } from '../../../agent/services/pages/smoke-page.ts';
import { realTimers } from '../../../base/within.ts';
import { asClusterError, ClusterError } from '../../../errors.ts';
import { imageRoot } from '../../../ports/images.ts';
import { type Findings, healthCheck, type RehearsedCheck } from '../../../ports/rehearsal.ts';
import type { ServiceSpec } from '../../../ports/services.ts';
import { smokeVariable } from '../../../ports/smoke.ts';
import { hasOverlay } from '../../../release/image-settings.ts';
import { copyImage } from '../../../services/overlays/copy.ts';
import { findFreshView } from '../../../services/overlays/views.ts';
import { describeResponse } from '../../../services/page-results.ts';
import { readDataLayout } from '../../../services/read-data-layout.ts';
import { notIsolated, type RehearsedRelease, type Step, type Steps } from '../../../services/snapshots/steps.ts';
import { hasPort, hasWeb } from '../../../services/spec.ts';
import { createClient } from '../../postgres/load/client.ts';
import { loadPostgres } from './postgres.ts';
import { type Application, runCommand } from './programs.ts';
import { beginQueryCheck } from './queries.ts';
import {
  enterRelease,
  isIsolated,
  networkErrorIn,
  portOnCopy,
  type WebTrial,
  withDatabases,
  withWeb,
} from './start.ts';
import { compareTables, findRequiredColumns, readTables } from './tables.ts';
import { placeSqlite } from './unpack.ts';

type Answer = Pick<RehearsedCheck, 'seen' | 'sign' | 'status'>;
type Enter = (release: RehearsedRelease) => Application;

/** One start of `web`. */
interface Round {
  /** By check. */
  answers: Map<string, Answer>;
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

/** Judges the page by the rules of the smoke test. null: the port does not speak HTTP. */
async function askPage(
  { spec, env, network }: RehearsedRelease,
  domains: string[],
  page: string,
): Promise<Answer | null> {
  const target = pageTargetOf(spec, domains);
  const request = { domain: 'localhost', addresses: ['127.0.0.1'], ...target, port: portOnCopy(env, network), page };
  let status = 0;
  const ask = async (timeoutMs: number): Promise<PageResponse> => {
    const got = await requestAtAny(requestLoopbackPage, { ...request, timeoutMs });
    status = got.status ?? 0;
    return got;
  };
  if (target === null && (await ask(pageTimeoutMs)).status === null) return null;
  const listed = (spec.smoke || []).includes(page);
  const result = await testPage({ clock, spec, listed, ask, askOld: async () => answered });
  if (typeof result !== 'string')
    return { seen: describeResponse(result.got), sign: { cause: result.got.status ?? undefined } };
  return { seen: '', ...(status >= 300 && { status }) };
}

async function tryRelease(enter: Enter, release: RehearsedRelease, pages: string[], trial: WebTrial): Promise<Round> {
  const round: Round = { answers: new Map(), health: { seen: '', ms: 0 }, output: [] };
  const { spec } = release;
  if (!isStarted(spec)) return round;
  const givesUp = (seen: string, ms: number): boolean => {
    round.health = { seen, ms };
    return trial.givesUp?.(seen, ms) === true;
  };
  round.output = await withWeb(enter(release), { ...trial, givesUp }, async (failure, isRunning, sign = {}) => {
    round.answers.set(healthCheck, { seen: failure, ...(failure !== '' && { sign }) });
    // The health check may need the network although the pages do not.
    for (const page of isRunning && hasPort(spec) ? new Set(pages) : []) {
      const answer = await askPage(release, trial.domains, page);
      if (answer !== null) round.answers.set(page, answer);
    }
  });
  return round;
}

/** A page that the release could not be asked for has the result of its start. */
function judge(release: RehearsedCheck['release'], pages: string[], now: Round, before: Round): RehearsedCheck[] {
  const hadFailed = (check: string): boolean =>
    Boolean((before.answers.get(check) ?? before.answers.get(healthCheck))?.seen);
  const unasked = now.answers.get(healthCheck)?.seen
    ? pages.filter((page) => before.answers.get(page)?.seen === '')
    : [];
  return [...new Set([...now.answers.keys(), ...unasked])].map((check) => {
    const answer = now.answers.get(check) ?? { seen: 'no response', sign: {} };
    return {
      release,
      check,
      ...answer,
      state: answer.seen === '' ? 'passed' : hadFailed(check) ? 'not-judged' : 'failed',
    };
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
  const hasImage = [running, next].some(({ spec }) => spec.image !== undefined);
  const overlays = new Map<string, string>();
  for (const { dir } of [running, next].filter(({ dir }) => hasOverlay(dir))) {
    const own = join(copy, 'overlays', basename(dir));
    overlays.set(dir, findFreshView(basename(dir)) ?? (await copyImage([join(dir, imageRoot)], own)));
  }
  const enter: Enter = (release) => ({
    ...enterRelease(copy, release, {
      earlier: { layouts: [readDataLayout(running.dir)], mayRun: release === running },
      overlay: overlays.get(release.dir),
    }),
    isBesideImage: hasImage && release.spec.image === undefined,
  });
  const start = (release: RehearsedRelease, pages: string[], givesUp: WebTrial['givesUp']): Promise<Round> => {
    onProgress({ step: `starting ${release.spec.version}` });
    return tryRelease(enter, release, pages, { domains, signal, givesUp });
  };

  const run = async (): Promise<Findings> => {
    const oldPages = skipsPages(next.spec) ? [] : [...pagesOf(running.spec), ...pagesOf(next.spec)];
    const before = await start(running, oldPages, undefined);
    logs.push({ release: 'running', failed: false, lines: before.output });
    const server = order.databases.postgres ? createClient(state, signal) : null;
    const tables = await readTables(state, dumps.sqlite, server);
    const finishQueryCheck = await beginQueryCheck(copy, dumps, server);

    onProgress({ step: 'running releaseCommand' });
    const sinceMs = clock.nowMs();
    const { failure, output } = await runCommand(next.spec.releaseCommand ?? [], enter(migration), signal);
    signal.throwIfAborted();
    logs.push({ release: 'new', failed: failure !== '', lines: output });
    const networkError = failure && networkErrorIn(output);
    const durationMs = Math.round(clock.nowMs() - sinceMs);
    const migrated = failure ? tables : await readTables(state, dumps.sqlite, server);
    const findings: Findings = {
      migration: { failure, durationMs, ...(networkError && { networkError }) },
      ...compareTables(tables, migrated),
      checks: [],
    };
    if (failure !== '') return findings;

    // A release may change the schema at its start, which the running one in production does not repeat.
    const verdict = await finishQueryCheck();
    logs.push({ release: 'running', failed: verdict.lines.length > 0, lines: verdict.lines });

    const wasHealthy = !before.answers.get(healthCheck)?.seen;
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
    return { ...findings, ...verdict.findings, requiredColumns: findRequiredColumns(tables, migrated) };
  };
  const findings = await withDatabases(state, order.databases, signal, run);
  return { findings, logs };
};
