/** What the proxies count about a service's requests. The figures live in the memory of the hosts, never in the store. */
import type { ReleaseRef } from './release-info.ts';

/** Finished requests, and those of them that got a 5xx or no response. A client that gives up is no failure. */
export interface Tally {
  requests: number;
  failures: number;
}

/** A tally with the other ways in which a request can go wrong. A count that is absent is 0. */
export interface Outcomes extends Tally {
  /** Parts of `requests`: the responses that the application broke off, and those with a 4xx. */
  cut?: number;
  clientErrors?: number;
  /** Not in `requests`: the client left before the response began. */
  abandoned?: number;
  /** Part of `abandoned`: the proxy's streams did not show that they hung. They fail no release. */
  unconfirmed?: number;
  /**
   * Not in `requests`: the response has not begun. A release that is judged has only the overdue ones. The release that
   * it is compared with has the most at one time, even 0; without that, only its 5xx are known.
   */
  waiting?: number;
}

/** The requests of one process whose response has not begun, from the proxy's list of streams. */
export interface WaitingStreams {
  waiting: number;
  /** The ids of up to 1,000 that the process has kept waiting for `silenceMs.abandoned`. */
  silent: string[];
  /** The number that it has kept waiting for `silenceMs.overdue`. */
  overdue: number;
  /** The ids of up to 200 open requests and WebSockets, also with a response. Not from the package of 0.9.0. */
  open?: string[];
}

/** A release fails when its requests pass all four limits. */
export interface ErrorLimits {
  /** Its failures, and their share of its requests in percent. */
  count: number;
  percent: number;
  /** Its share, as a multiple of the previous release's. */
  factor: number;
  /** The difference between the two shares, in standard errors. */
  standardErrors: number;
}

export const defaultErrorLimits: ErrorLimits = { count: 10, percent: 5, factor: 3, standardErrors: 4.5 };

/** The requests of a new release, and those of the release that it is compared with. */
export interface Comparison {
  seen: Outcomes;
  before: Outcomes;
}

/** The requests of one period. */
export interface Figures extends Tally {
  perMinute: number;
  /** 0 without requests. */
  errorPercent: number;
  /** null without requests. */
  responseMs: { median: number; p95: number } | null;
}

export interface ReleaseTraffic extends ReleaseRef {
  lastMinute: Figures;
  lastHour: Figures;
}

export interface HostTraffic {
  nodeId: string;
  lastMinute: Figures;
  /** Of all its processes. null if the host cannot tell. */
  memoryBytes: number | null;
}

/** One service on all its hosts. Without a domain it has no requests, but its memory. */
export interface TrafficView {
  service: string;
  /** The end of all periods, ISO 8601. */
  at: string;
  lastMinute: Figures;
  lastHour: Figures;
  /** The sum of the hosts. */
  memoryBytes: number | null;
  /** Of its PostgreSQL, which is no part of `memoryBytes`. Absent unless one runs. */
  databaseMemoryBytes?: number;
  /** The same for its Redis. */
  redisMemoryBytes?: number;
  /** The last hour in equal steps, oldest first. A step that no host has observed is null. */
  series: { stepMs: number; points: ((Tally & { p95Ms: number | null }) | null)[] };
  /** The releases that had requests in the last hour, the latest first. */
  releases: ReleaseTraffic[];
  /** Only in the view of a single service. */
  hosts?: HostTraffic[];
  /** Of the members of a service with `quorum` whose `status` prints it. Absent without any. */
  lags?: { nodeId: string; lag: number }[];
  /** The hosts that did not count for part of the last hour, and for how long. Absent without any. */
  uncounted?: { nodeId: string; forMs: number }[];
  /** The hosts that did not respond, so that the figures lack their part. */
  silent: string[];
}

/** The upper bounds of a histogram of response times. They are part of the protocol. */
export const responseBoundsMs = [
  1, 2, 3, 5, 7, 10, 15, 25, 35, 50, 75, 100, 150, 250, 350, 500, 750, 1_000, 1_500, 2_500, 5_000, 10_000, 30_000,
  60_000,
];

/** Adding these up over time, releases or hosts loses nothing. */
export interface Counts extends Tally {
  /** The responses in each bucket of `responseBoundsMs`, then the slower ones. Zeros at the end are left out. */
  responses: number[];
}

/** What one host has counted since its daemon started. A release is dropped an hour after it has left the host. */
export interface ServiceTotals {
  service: string;
  memoryBytes: number | null;
  /** As in `MemberStatus`. */
  lag?: number;
  /** The one whose buildHash and version are '' has the requests that the proxy answered for lack of an instance. */
  releases: (Counts & { buildHash: string; version: string; responseSumMs: number })[];
}
