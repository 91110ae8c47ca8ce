/** Credits the proxy's counts of one service to the release that ran behind each upstream at that time. */

import type { ReleaseRef } from '../../../ports/release-info.ts';
import type { InstanceSummary } from '../../../ports/services.ts';
import { type Counts, type Outcomes, responseBoundsMs, type ServiceTotals } from '../../../ports/traffic.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import { addResponseTime, addTo, noCounts } from '../../../services/counts.ts';
import { addTallies, noRequests, outcomesFrom, stallMs } from '../../../services/errors.ts';
import { minuteMs, minutesKept, releasesMax, type ServiceTraffic } from '../../../services/messages/traffic.ts';
import type {
  BesideProcess,
  Counters,
  RequestEntry,
  ServiceProcess,
  Upstream,
} from '../../../services/service-host.ts';
import {
  addPeriod,
  hourMs,
  isEmpty,
  noRelease,
  outcomesOf,
  type Period,
  sumOf,
  uncountedMsOf,
} from './traffic-hour.ts';

export interface Sample {
  /** null if the time since the previous sample is unknown. The counters then only set the baseline. */
  fromMs: number | null;
  toMs: number;
  counters: Counters;
  instance: Pick<InstanceSummary, 'release' | 'onTrial'>;
  web: Pick<ServiceProcess, 'release' | 'slot' | 'incarnation'> | null;
  beside: Pick<BesideProcess, 'release' | 'slot' | 'incarnation' | 'share'> | null;
  /** A deployment may be stopping `web`. The answer takes a read for each service of the host. */
  isHeld(): boolean;
  /** The host is updating a database, so these requests count for the service, but for no release. */
  isDisturbed: boolean;
}

type Timed = Counts & Outcomes & { responseSumMs: number };
const noTimed = (): Timed => ({ ...noCounts(), responseSumMs: 0 });

const unnamed: ReleaseRef = { buildHash: noRelease, version: '', gitCommit: '' };

/** A worker of the proxy may be missing from one sample, and must not count from zero in the next. */
const workerKeptMs = 600_000;
/** The first bucket of the responses that took more than a second. */
const slowBucket = responseBoundsMs.indexOf(1_000) + 1;
const [switchedProtocols, clientGaveUp] = [101, 499];

/** A process that is stopped cuts its streams, and its release is not to blame. `was` ran at the previous sample. */
function keepsServing({ web, beside, instance, isHeld }: Sample, upstream: Upstream | null, was?: string): boolean {
  if (beside?.slot === upstream) return beside.share !== undefined;
  if (web === null || (web.slot ?? 'web') !== upstream || web.incarnation !== (was ?? web.incarnation)) return false;
  return !isHeld() || (instance.onTrial === true && web.release === instance.release);
}

export class ServiceRecord {
  hour: Period[];
  /** The requests that wait for `web` at the last sample, and all that clients have abandoned there. */
  readonly unanswered = { waiting: 0, abandoned: 0 };
  private hasBaseline = false;
  private readonly describe: (buildHash: string) => ReleaseRef;
  /** The highest values by worker and upstream, because a counter can dip for a moment. */
  private readonly marks = new Map<string, Outcomes & { seenMs: number }>();
  /** `isSuspect`: it is on trial, is being rolled back, or runs beside. */
  private readonly owners = new Map<Upstream, { release: string; isSuspect: boolean; incarnation: string }>();
  /** The requests that waited for `web`, back to the last sample before `stallMs`. */
  private readonly waited: { atMs: number; release: string | undefined; requests: number }[] = [];
  /** Since the last sample, by upstream. null has the answers of the proxy. */
  private readonly pending = new Map<Upstream | null, Timed>();
  private readonly sums = new Map<string, Timed & { named: ReleaseRef; seenMs: number }>();

  constructor(hour: Period[], describe: (buildHash: string) => ReleaseRef) {
    this.hour = hour;
    this.describe = describe;
  }

  /** The counters have the requests of instances, so the log adds only their times. A forwarded one counts on the peer. */
  hear({ handledBy, upstream, status, durationMs }: RequestEntry): void {
    if (handledBy === 'unavailable') {
      addTo(this.pendingOf(null), { requests: 1, failures: Number(status !== clientGaveUp), responses: [] });
    } else if (handledBy === 'instance' && status !== switchedProtocols && status !== clientGaveUp) {
      addResponseTime(this.pendingOf(upstream), durationMs);
      this.pendingOf(upstream).responseSumMs += durationMs;
    }
  }

  /** Returns whether there were requests. */
  record(sample: Sample): boolean {
    const { toMs } = sample;
    const fromMs = this.hasBaseline ? sample.fromMs : null;
    this.hasBaseline = true;
    this.count(sample);
    const before = new Map(this.owners);
    this.findOwners(sample);
    this.noteWaiting(sample);
    const hadRequests = this.pending.size > 0;
    // Even without requests, this period says that the time was observed.
    this.pendingOf(null);
    for (const [upstream, { responseSumMs, ...counts }] of this.pending) {
      if (fromMs === null) break;
      // If the release has changed since the last sample, the suspect gets the counts. The failures of a release that
      // was rolled back must not spoil the baseline of the next trial.
      const earlier = upstream && before.get(upstream);
      const owner = earlier?.isSuspect ? earlier : upstream && this.owners.get(upstream);
      const release = owner && !sample.isDisturbed ? owner.release : noRelease;
      addTo(this.totalOf(release, toMs), counts).responseSumMs += responseSumMs;
      if (counts.cut !== undefined && !keepsServing(sample, upstream, earlier?.incarnation)) delete counts.cut;
      addPeriod(this.hour, { waiting: 0, ...counts, release, fromMs, toMs });
    }
    this.pending.clear();
    this.hour = this.hour.filter((period) => toMs - period.toMs < hourMs);
    const latestFirst = [...this.sums].sort(([, one], [, other]) => other.seenMs - one.seenMs);
    for (const [at, [release, { seenMs }]] of latestFirst.entries())
      if (at >= releasesMax || toMs - seenMs >= hourMs) this.sums.delete(release);
    return hadRequests;
  }

  /** The release behind an upstream, as of the last sample. */
  releaseOf(upstream: Upstream | null): ReleaseRef | null {
    const owner = upstream && this.owners.get(upstream);
    return (owner && this.sums.get(owner.release)?.named) ?? null;
  }

  /** The counters have no ages, so `waiting` is the least throughout `stallMs` that slow responses do not explain. */
  tally(release: string, nowMs: number, forMs: number): Outcomes {
    const { waiting: _peak, ...sum } = outcomesOf(this.hour, nowMs - Math.min(forMs, hourMs), nowMs, release);
    if (nowMs - (this.waited[0]?.atMs ?? nowMs) < stallMs) return sum;
    const least = Math.min(...this.waited.map((one) => (one.release === release ? one.requests : 0)));
    const slow = sumOf(this.hour, nowMs - minuteMs, nowMs, release)?.responses.slice(slowBucket) ?? [];
    const waiting = slow.reduce((rest, count) => rest - count, least);
    return waiting > 0 ? { ...sum, waiting } : sum;
  }

  totals(): ServiceTotals['releases'] {
    return [...this.sums.values()].map(({ named: { buildHash, version }, responseSumMs, ...counts }) => ({
      ...addTo(noCounts(), counts),
      responseSumMs,
      buildHash,
      version,
    }));
  }

  report(nowMs: number, withTimes: boolean): Omit<ServiceTraffic, 'service' | 'memoryBytes'> {
    const periodsOf = (release?: string) => ({
      lastMinute: sumOf(this.hour, nowMs - minuteMs, nowMs, release) ?? noCounts(),
      lastHour: sumOf(this.hour, nowMs - hourMs, nowMs, release) ?? noCounts(),
    });
    const latest = new Map(this.hour.map(({ release, toMs }) => [release, toMs]));
    latest.delete(noRelease);
    const uncountedMs = uncountedMsOf(this.hour, nowMs);
    return {
      ...periodsOf(),
      ...(uncountedMs > 0 && { uncountedMs }),
      minutes: Array.from({ length: minutesKept }, (_, at) => {
        const fromMs = nowMs - hourMs + at * minuteMs;
        const counts = sumOf(this.hour, fromMs, fromMs + minuteMs);
        return counts === null || withTimes ? counts : { ...counts, responses: [] };
      }),
      releases: [...latest]
        .sort(([, one], [, other]) => other - one)
        .slice(0, releasesMax)
        .map(([hash, toMs]) => ({ ...this.describe(hash), ...periodsOf(hash), idleMs: Math.max(0, nowMs - toMs) })),
    };
  }

  private count({ counters, toMs }: Sample): void {
    for (const [worker, upstreams] of Object.entries(counters)) {
      for (const [upstream, now] of Object.entries(upstreams) as [Upstream, Outcomes][]) {
        const mark = this.marks.get(`${worker} ${upstream}`) ?? noRequests;
        const highest = outcomesFrom((name) => Math.max(mark[name] ?? 0, now[name] ?? 0));
        this.marks.set(`${worker} ${upstream}`, { ...highest, seenMs: toMs });
        const added = outcomesFrom((name) => (highest[name] ?? 0) - (mark[name] ?? 0), now.waiting);
        if (isEmpty({ ...added, responses: [] })) continue;
        const pending = this.pendingOf(upstream);
        Object.assign(pending, addTallies(pending, added));
      }
    }
    if (Object.keys(counters).length === 0) return;
    for (const [key, { seenMs }] of this.marks) if (toMs - seenMs >= workerKeptMs) this.marks.delete(key);
  }

  private noteWaiting({ web, toMs, isDisturbed }: Sample): void {
    const { waiting: requests = 0, abandoned = 0 } = this.pending.get(web?.slot ?? 'web') ?? {};
    this.unanswered.waiting = requests;
    this.unanswered.abandoned += abandoned;
    this.waited.push({ atMs: toMs, release: isDisturbed ? noRelease : web?.release, requests });
    while (toMs - (this.waited[1]?.atMs ?? toMs) >= stallMs) this.waited.shift();
  }

  /** An upstream keeps its release when the process has ended, because its last requests are counted afterwards. */
  private findOwners({ instance, web, beside, toMs }: Sample): void {
    for (const process of [beside, web]) {
      if (process === null || process.release === emptyRelease) continue;
      const { release, incarnation, slot = 'web' } = process;
      const known = this.owners.get(slot);
      const wasSuspect = known?.release === release && known.isSuspect;
      const isSuspect = process === beside || (release === instance.release ? instance.onTrial === true : wasSuspect);
      this.owners.set(slot, { release, isSuspect, incarnation });
      this.totalOf(release, toMs);
    }
  }

  private pendingOf(upstream: Upstream | null): Timed {
    return this.pending.getOrInsertComputed(upstream, noTimed);
  }

  private totalOf(release: string, seenMs: number): Timed {
    const sum = this.sums.get(release) ?? {
      ...noTimed(),
      named: release === noRelease ? unnamed : this.describe(release),
    };
    this.sums.set(release, Object.assign(sum, { seenMs }));
    return sum;
  }
}
