/**
 * Keeps the `InstanceFindings` of one instance, with their margins against flapping. The rounds of its monitor drive it,
 * so it needs no timer.
 */

import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { z } from 'zod';
import { orElse, quietly } from '../../../base/files.ts';
import { parseOrNull } from '../../../base/parse-as.ts';
import { shorten } from '../../../base/shorten.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { InstanceFindings } from '../../../ports/conditions.ts';
import { byKind, type Engine, engines } from '../../../services/databases.ts';
import { describeOutOfMemory } from '../../../services/out-of-memory.ts';
import { whyCodeOfText } from '../../../services/previous-texts.ts';
import type { RequestEntry, ServiceHost, ServiceProcess } from '../../../services/service-host.ts';
import { type InstanceStatus, never } from '../health/instance-status.ts';
import { FailingRequests } from '../traffic/failing-requests.ts';
import { HangingPages } from '../traffic/hanging-pages.ts';
import { createDatabaseProbe, type DatabaseCheck, hasChangedCollation } from './database-probe.ts';

export interface FindingsDeps {
  host: Pick<ServiceHost, 'databases' | 'unexplainedKills'>;
  clock: Clock;
  /** Default: the findings end with the daemon. */
  findingsDir?: string;
}

export type Observed = Pick<InstanceStatus, 'state' | 'spec' | 'onTrial' | 'installed' | 'secrets' | 'site'>;
type Ended = Pick<ServiceProcess, 'why' | 'whyCode'>;
export type Crashes = { process: string; crashes: ServiceProcess['recentCrashes'] }[];

/** No method throws. */
export interface Findings {
  observe(instance: Observed, crashes: Crashes): InstanceFindings;
  /** @param release the buildHash that has answered, if one is known */
  hear(entry: RequestEntry, release: string | undefined): void;
  /** Takes the result of a job or a run, as often as someone asks for it. */
  noteResult(id: string, process: string, result: Ended): void;
  /** The service was removed. */
  forget(): void;
}

const killKeptMs = 600_000;
const checkEveryMs = { well: 30_000, failing: 5_000 };
/** A database is down after `failures` over `forMs`. Only `passes` in a row reset that, so a crash loop counts too. */
const down = { failures: 4, forMs: 30_000, passes: 3 };

const count = z.int().nonnegative();
const savedSchema = z.object({
  errors: z.object({ requests: count, failures: count, hung: count.exactOptional() }).optional(),
  databaseDown: z.string().optional(),
  redisDown: z.string().optional(),
  collationChanged: z.literal(true).optional(),
  kill: z.object({ process: z.string(), why: z.string(), wallMs: z.number() }).optional(),
});

export function createFindings({ host, clock, findingsDir }: FindingsDeps, name: string): Findings {
  const { databases, unexplainedKills } = host;
  const explain = unexplainedKills ? createKillExplainer(clock, unexplainedKills) : (all: Crashes) => all;
  const file = openFile(findingsDir && join(findingsDir, `${name}.json`));
  const { saved } = file;
  const wallMs = (): number => Date.parse(clock.wallIso());
  const hanging = new HangingPages();
  let requests = new FailingRequests(hanging, clock.nowMs(), saved.errors);
  let kill = saved.kill;
  let collationChanged = saved.collationChanged;
  let killedMs = kill ? clock.nowMs() - Math.max(0, wallMs() - kill.wallMs) : never;
  let killedRuns: string[] = [];
  let latest: Observed | undefined;
  let committed: string | undefined;

  const noteKill = (process: string, why: string, atMs: number): void => {
    if (atMs <= killedMs) return;
    killedMs = atMs;
    kill = { process: process.slice(0, 40), why: shorten(why, 120), wallMs: wallMs() - (clock.nowMs() - atMs) };
  };
  const watchDatabase = ({ kind, noun }: Engine, problem?: string): DatabaseWatch | undefined =>
    databases &&
    createDatabaseWatch(clock, createDatabaseProbe(kind, databases[kind], name), problem, () =>
      noteKill(`the ${noun}`, describeOutOfMemory({ cause: 'host' }), clock.nowMs()),
    );
  const watches = byKind((engine) => watchDatabase(engine, saved[`${engine.field}Down`]));

  return {
    observe(instance, all) {
      const { state, spec, onTrial, installed, secrets, site } = instance;
      const nowMs = clock.nowMs();
      latest = instance;
      const isOff = state === 'stopped' || state === 'absent';
      if (requests.found && (isOff || site === undefined)) requests = new FailingRequests(hanging, nowMs);
      if (!onTrial && committed !== installed + secrets) {
        if (committed !== undefined) requests.noteChange();
        committed = installed + secrets;
      }
      requests.advance(nowMs);

      for (const engine of engines) {
        const { kind, field } = engine;
        if (isOff || (!onTrial && spec !== null && spec[field] === undefined)) watches[kind] = undefined;
        else if (spec?.[field] && isSettled(instance)) {
          watches[kind] ??= watchDatabase(engine);
          watches[kind]?.checkIfDue();
        }
      }

      const postgres = watches.postgres && databases?.postgres;
      collationChanged = (postgres && hasChangedCollation(postgres, name, collationChanged === true)) || undefined;

      for (const { process, crashes } of explain(all))
        if (crashes?.whyCode === 'out-of-memory') noteKill(process, crashes.why, crashes.atMs.at(-1) ?? never);
      if (nowMs - killedMs >= killKeptMs) kill = undefined;

      const [errors, databaseDown, redisDown] = [requests.found, watches.postgres?.problem(), watches.redis?.problem()];
      const databaseLog = databaseDown ? databases?.postgres.log : redisDown && databases?.redis.log;
      file.save({ errors, databaseDown, redisDown, collationChanged, kill });
      return {
        ...(errors && { errors }),
        ...(databaseDown && { databaseDown }),
        ...(redisDown && { redisDown }),
        ...(databaseLog && { databaseLog }),
        ...(collationChanged && { collationChanged }),
        ...(kill && { memoryKill: { process: kill.process, why: kill.why } }),
      };
    },
    hear(entry, release) {
      // On a quiet site, the visits during a trial may be the only ones before a hang.
      hanging.learn(entry);
      if (latest === undefined || (release ?? latest.installed) !== latest.installed || !isSettled(latest)) return;
      const health = latest.spec?.health;
      requests.hear(entry, clock.nowMs(), health?.kind === 'http' ? health.path : undefined);
    },
    noteResult(id, process, { why, whyCode = whyCodeOfText(why) }) {
      if (whyCode !== 'out-of-memory' || killedRuns.includes(id)) return;
      killedRuns = [...killedRuns.slice(-50), id];
      noteKill(process, why, clock.nowMs());
    },
    forget: () => file.save({}),
  };
}

/** A trial has the report of its deployment, and a start has its time limit. */
const isSettled = ({ state, onTrial }: Observed): boolean => !onTrial && (state === 'healthy' || state === 'unhealthy');

const sampleMs = 60_000;
const unexplainedKill: Ended = { why: describeOutOfMemory({ cause: 'unknown' }), whyCode: 'out-of-memory' };

/** Takes a new SIGKILL for a kill for memory if the kernel has counted one in the last minute or two. */
function createKillExplainer(clock: Clock, countKills: () => number): (all: Crashes) => Crashes {
  let [sampledMs, explainedMs] = [clock.nowMs(), clock.nowMs()];
  let newer = countKills();
  let older = newer;
  return (all) => {
    const sinceMs = explainedMs;
    const explained = all.map(({ process, crashes }) => {
      const atMs = crashes?.atMs.at(-1) ?? never;
      explainedMs = Math.max(explainedMs, atMs);
      const isKill = crashes?.whyCode === 'sigkill' && atMs > sinceMs && countKills() > older;
      return { process, crashes: isKill ? { ...crashes, ...unexplainedKill } : crashes };
    });
    if (clock.nowMs() - sampledMs >= sampleMs) [older, newer, sampledMs] = [newer, countKills(), clock.nowMs()];
    return explained;
  };
}

interface DatabaseWatch {
  checkIfDue(): void;
  /** The reason stays as it was at the beginning, so that a crash loop causes no writes to the store. */
  problem(): string | undefined;
}

function createDatabaseWatch(
  clock: Clock,
  probe: () => Promise<DatabaseCheck>,
  known: string | undefined,
  onKill: () => void,
): DatabaseWatch {
  let found = known;
  let trouble = known === undefined ? undefined : { sinceMs: never, failures: 0, passes: 0 };
  let dueMs = never;
  const check = async (startedMs: number): Promise<void> => {
    dueMs = Number.POSITIVE_INFINITY;
    const { problem, wasKilledForMemory } = await probe();
    if (wasKilledForMemory) onKill();
    if (problem !== '') {
      trouble = { sinceMs: trouble?.sinceMs ?? startedMs, failures: (trouble?.failures ?? 0) + 1, passes: 0 };
      if (trouble.failures >= down.failures && startedMs - trouble.sinceMs >= down.forMs) found ??= problem;
    } else if (trouble !== undefined) {
      trouble.passes += 1;
      if (trouble.passes >= down.passes) [trouble, found] = [undefined, undefined];
    }
    dueMs = startedMs + (trouble ? checkEveryMs.failing : checkEveryMs.well);
  };
  return {
    checkIfDue() {
      if (clock.nowMs() >= dueMs) void check(clock.nowMs());
    },
    problem: () => found,
  };
}

type Saved = z.infer<typeof savedSchema>;
const savedKeys = savedSchema.keyof().options;

/** The file exists only while there is a finding. A write that fails, as on a full disk, is repeated at the next call. */
function openFile(path: string | undefined): { saved: Saved; save(now: Saved): void } {
  if (path === undefined) return { saved: {}, save() {} };
  let last = orElse(() => parseOrNull(readFileSync(path, 'utf8'), savedSchema), null) ?? {};
  const write = (now: Saved): void => {
    if (savedKeys.some((key) => now[key])) {
      mkdirSync(dirname(path), { recursive: true });
      writeFileSync(`${path}.new`, JSON.stringify(now));
      renameSync(`${path}.new`, path);
    } else rmSync(path, { force: true });
    last = now;
  };
  return {
    saved: last,
    save(now) {
      if (savedKeys.some((key) => now[key] !== last[key])) quietly(() => write(now));
    },
  };
}
