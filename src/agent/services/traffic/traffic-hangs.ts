/** Confirms the hanging requests of a release that the leader watches, as the guard does on trial. Times are monotonic. */
import type { Outcomes, WaitingStreams } from '../../../ports/traffic.ts';
import {
  followListing,
  type HangBaseline,
  hasCandidates,
  type Listing,
  suspectsHang,
} from '../../../services/hangs.ts';
import { minuteMs } from '../../../services/messages/traffic.ts';
import { hourMs } from './traffic-hour.ts';
import type { ServiceRecord } from './traffic-service.ts';

/** The daemon's counters may miss waiting requests, so the lists continue this long after an abandoned one. */
const afterAbandonedMs = 10_000;

export class HangWatch {
  readonly release: string;
  /** It ends then, unless the leader asks again. With 1,000 hosts, that takes 20 s. */
  untilMs = 0;
  isSuspecting = false;
  private baseline: HangBaseline | undefined;
  private isListing = false;
  private listing: Listing | undefined;
  private overdue = 0;
  private abandoned = { requests: 0, atMs: Number.NEGATIVE_INFINITY };
  private hung: { requests: number; atMs: number }[] = [];

  constructor(release: string) {
    this.release = release;
  }

  renew(baseline: HangBaseline, nowMs: number): void {
    this.baseline = baseline;
    this.untilMs = nowMs + minuteMs;
  }

  /** Call it after each sample. It rejects like `list`. */
  async follow(record: ServiceRecord, atMs: number, list: () => Promise<WaitingStreams>): Promise<void> {
    if (this.isListing || this.baseline === undefined) return;
    const { waiting, abandoned } = record.unanswered;
    if (abandoned !== this.abandoned.requests) this.abandoned = { requests: abandoned, atMs };
    const mayWait = waiting > 0 || hasCandidates(this.listing) || atMs - this.abandoned.atMs < afterAbandonedMs;
    const { baseline } = this;
    // The minute before a hang would dilute it, and its first requests would stay unconfirmed.
    const suspects = (forMs: number): boolean =>
      suspectsHang(baseline, { ...record.tally(this.release, atMs, forMs), waiting });
    this.isSuspecting = mayWait && [afterAbandonedMs, minuteMs].some(suspects);
    let streams: WaitingStreams | null = null;
    try {
      if (!this.isSuspecting) return;
      this.isListing = true;
      streams = await list();
    } finally {
      this.isListing = false;
      this.note(streams, abandoned, atMs);
    }
  }

  /** Takes the requests since `fromMs`. */
  confirm(counted: Outcomes, fromMs: number): Outcomes {
    const { abandoned = 0, waiting } = counted;
    const unconfirmed = this.hung.reduce((rest, one) => rest - (one.atMs > fromMs ? one.requests : 0), abandoned);
    return {
      ...counted,
      ...(unconfirmed > 0 && { unconfirmed }),
      ...(waiting !== undefined && { waiting: Math.min(waiting, this.overdue) }),
    };
  }

  private note(streams: WaitingStreams | null, abandoned: number, atMs: number): void {
    const { listing, hung = 0 } = (streams && followListing(this.listing, streams, abandoned)) ?? {};
    this.listing = listing;
    this.overdue = streams?.overdue ?? 0;
    if (hung > 0) this.hung = [...this.hung.filter((one) => atMs - one.atMs < hourMs), { requests: hung, atMs }];
  }
}
