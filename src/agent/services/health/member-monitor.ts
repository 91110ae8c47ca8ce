/**
 * Follows the member of a service with `quorum` by its `status` command. It has its own loop, so a command that hangs
 * delays no health check. For other services it runs nothing and sets no timer.
 */
import { shorten } from '../../../base/shorten.ts';
import { asClusterError } from '../../../errors.ts';
import { specOf } from '../../../guard/service/files.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { MemberSummary } from '../../../ports/quorum.ts';
import type { MemberReport } from '../../../services/messages.ts';
import {
  type QuorumRequest,
  type QuorumResult,
  quorumLimitsMs,
  type ServiceHost,
} from '../../../services/service-host.ts';
import { type DiskFacts, never } from './instance-status.ts';

/** No method throws or rejects. */
export interface MemberMonitor {
  /** Takes the files as they are now. Returns nothing unless a release has `quorum`. */
  observe(facts: DiskFacts): { report: MemberReport; summary?: MemberSummary } | undefined;
  /** Reports a run of `status` that began after this call. `release` is as in the command `member`. */
  ask(release?: string): Promise<MemberReport & { output: string[] }>;
  /** Call `ask` first. Returns '' or why the command failed. Callers share a running command. */
  stepDown(to: string): Promise<string>;
  /** From the latest answer. It changes too often for the summary, so it travels with the figures. */
  lag(): number | undefined;
  /** Polls until `signal` aborts. */
  start(signal: AbortSignal): void;
}

/** The answers of one incarnation. */
interface Answers {
  incarnation: string;
  latest: QuorumResult | null;
  /** When the latest run began. Before the first one, the process's start, if this daemon was there to see it. */
  beganMs: number;
  endedMs: number;
  /** The end of the first run in the current series of answers that agree on `caughtUp`. */
  sinceMs: number;
  neverCaughtUp: boolean;
  running: Promise<void> | null;
}

/** The pauses between two runs. */
const pausesMs = { close: 500, behind: 2_000, idle: 5_000 };
/** How long the monitor follows closely after a question, and how long it remembers a release that was named. */
const askedMs = 5_000;
const namedMs = 60_000;
/** An answer of this age says nothing about the present, and two answers that are this far apart form no series. */
const staleMs = 20_000;

const notRunning = 'its process does not run';

/** @param refresh reads the files, calls `observe`, and announces a change */
export function createMemberMonitor(
  { host, clock }: { host: ServiceHost; clock: Clock },
  name: string,
  refresh: () => void,
): MemberMonitor {
  const createdMs = clock.nowMs();
  const hasQuorum = createQuorumLookUp(host.baseOf(name));
  let facts: DiskFacts | null = null;
  let answers = noAnswers('', never, createdMs);
  /** The release whose commands apply. null unless a process runs and a release has them. */
  let source: string | null = null;
  let named = { release: '', untilMs: never };
  let askedUntilMs = never;
  let steppingDown: Promise<string> | null = null;
  let life: AbortSignal | null = null;
  /** null while the loop does not run. */
  let wake: AbortController | null = null;

  const call = async (request: QuorumRequest): Promise<QuorumResult> => {
    const failed = (why: string): QuorumResult => ({ status: null, problem: `cannot be run: ${why}`, output: [] });
    try {
      return (await host.quorum?.(name, request)) ?? failed('this host runs no such command');
    } catch (thrown) {
      return failed(asClusterError(thrown).message);
    }
  };

  const runStatus = async (): Promise<void> => {
    const [mine, release, beganMs] = [answers, source, clock.nowMs()];
    if (release === null) return;
    mine.running ??= call({ command: 'status', release }).then((result) => {
      mine.running = null;
      record(mine, result, beganMs, clock.nowMs());
      // This also drops an answer that may have come from the next process.
      refresh();
    });
    await mine.running;
  };

  const pauseMs = (): number => {
    if (facts?.onTrial || clock.nowMs() < askedUntilMs) return pausesMs.close;
    if (answers.latest?.status?.caughtUp) return pausesMs.idle;
    const isStarting = clock.nowMs() - (facts?.process?.startedAtMs ?? never) < (facts?.spec?.readyMs ?? 0);
    return isStarting ? pausesMs.close : pausesMs.behind;
  };

  const poll = async (signal: AbortSignal): Promise<void> => {
    while (source !== null && !signal.aborted) {
      wake = new AbortController();
      const { signal: woken } = wake;
      const leftMs = answers.endedMs + pauseMs() - clock.nowMs();
      if (leftMs <= 0) void runStatus();
      // The end of a run wakes the loop, and so does a new process while the old one's command hangs.
      await clock.sleep(leftMs > 0 ? leftMs : staleMs, woken);
      if (!woken.aborted) refresh();
    }
    wake = null;
  };

  /** What the loop's pause was computed from. */
  let planned = '';
  const follow = (): void => {
    const plan = `${answers.incarnation} ${source} ${answers.endedMs} ${pauseMs()}`;
    if (plan !== planned) wake?.abort();
    planned = plan;
    if (wake === null && life !== null) void poll(life);
  };

  const report = (): MemberReport => {
    const { latest, beganMs, sinceMs, neverCaughtUp } = answers;
    const nowMs = clock.nowMs();
    const silent = (problem: string) => ({ status: null, problem, caughtUpForMs: 0, behindForMs: 0 });
    const behind = { behindForMs: nowMs - sinceMs, ...(neverCaughtUp && { neverCaughtUp }) };
    // Without a record of the process, as just after a boot, only time tells that the member is down.
    if (!facts?.process) return { ...silent(notRunning), behindForMs: behind.behindForMs };
    if (facts.process.state !== 'running') return { ...silent(notRunning), ...behind };
    if (source === null) return silent('neither its release nor a staged one has `quorum`');
    if (latest === null) return silent('not checked yet');
    if (nowMs - beganMs > staleMs) return silent('its last answer is too old');
    const { status, problem } = latest;
    if (!status?.caughtUp) return { ...silent(problem), status, ...behind };
    return { status, problem, caughtUpForMs: Math.max(0, beganMs - sinceMs), behindForMs: 0 };
  };

  return {
    observe(now) {
      facts = now;
      const { process, installed, spec } = now;
      const running = process?.state === 'running' ? process : null;
      if (answers.incarnation !== (running?.incarnation ?? '')) {
        const startMs = running !== null && running.startedAtMs >= createdMs ? running.startedAtMs : never;
        answers = noAnswers(running?.incarnation ?? '', startMs, clock.nowMs());
      }
      const isNamed = clock.nowMs() < named.untilMs;
      const isOwn = running?.release === installed ? spec?.quorum : running && hasQuorum(running.release);
      const other = isNamed ? named.release : spec?.quorum && installed;
      source = running === null ? null : isOwn ? running.release : (other ?? null);
      // Nothing asks this process, so it may catch up unseen.
      if (running !== null && source === null) answers.neverCaughtUp = false;
      if (source !== null || wake !== null) follow();
      if (source === null && other === undefined) return undefined;
      const current = report();
      return { report: current, ...(source !== null && answers.latest && { summary: summarise(current) }) };
    },
    async ask(release) {
      const nowMs = clock.nowMs();
      if (release !== undefined && hasQuorum(release)) named = { release, untilMs: nowMs + namedMs };
      const earlier = answers.running;
      askedUntilMs = nowMs + askedMs;
      refresh();
      await earlier;
      // A command that has just used up its time would only hang again, and no answer means no.
      const { latest, beganMs, endedMs } = answers;
      const hasHung = earlier !== null && latest?.status === null && endedMs - beganMs >= quorumLimitsMs.status;
      if (!hasHung) await runStatus();
      return { ...report(), output: answers.latest?.output ?? [] };
    },
    async stepDown(to) {
      if (source === null) return report().problem;
      steppingDown ??= call({ command: 'stepDown', release: source, to }).then(({ problem }) => {
        steppingDown = null;
        return problem;
      });
      return steppingDown;
    },
    lag: () => report().status?.lag,
    start(signal) {
      life = signal;
      signal.addEventListener('abort', () => wake?.abort(), { once: true });
    },
  };
}

function noAnswers(incarnation: string, beganMs: number, sinceMs: number): Answers {
  return { incarnation, latest: null, beganMs, endedMs: never, sinceMs, neverCaughtUp: true, running: null };
}

/** Anything may have happened in a gap, as before this daemon started or while it was frozen. */
function record(answers: Answers, result: QuorumResult, beganMs: number, endedMs: number): void {
  const isCaughtUp = result.status?.caughtUp === true;
  const hadGap = endedMs - answers.beganMs > staleMs;
  if (hadGap || isCaughtUp !== (answers.latest?.status?.caughtUp === true)) answers.sinceMs = endedMs;
  answers.neverCaughtUp &&= !hadGap && !isCaughtUp;
  Object.assign(answers, { latest: result, beganMs, endedMs });
}

function summarise({ status, problem }: MemberReport): MemberSummary {
  if (status === null) return { problem: shorten(problem, 120) };
  const { lag: _lag, ...role } = status;
  return role;
}

/** Remembers the answer for the last release that it could read. */
function createQuorumLookUp(base: string): (release: string) => boolean {
  let known = { release: '', hasQuorum: false };
  return (release) => {
    const spec = release === known.release ? null : specOf(base, release);
    if (spec !== null) known = { release, hasQuorum: spec.quorum !== undefined };
    return release === known.release && known.hasQuorum;
  };
}
