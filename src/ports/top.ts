/** What `top` shows: who takes the processor and the memory, and which pages and queries take the time. */
import type { When } from './moments.ts';

export const topLimits = { defaultMs: 5 * 60_000, keptMs: 24 * 3_600_000 };
/** The rows that a step of the history keeps for one service, and that a view has. */
export const rowsMax = { pages: 40, queries: 20, sessions: 10 };

/** The names under which a service's work of low priority counts. */
export const backgroundProcesses = { builds: '(builds)', snapshots: '(snapshots)' };

export interface TopRequest {
  /** Default: all services, without pages and queries. */
  service?: string;
  /** Default: `topLimits.defaultMs` before `until`. */
  since?: When;
  /** Default: now. */
  until?: When;
  /** Asks for `series`. */
  withHour?: true;
  /** The API sets it for a caller who may not read logs. */
  withoutDetails?: boolean;
}

/** The processor time and memory of some processes during the period. */
export interface Load {
  /** The mean number of cores that they kept busy, and its share of the cores of their hosts. */
  cores: number;
  cpuPercent: number;
  /** The busiest minute, and when it ended: ISO 8601. */
  peak: { cpuPercent: number; at: string };
  /** The most at one time. */
  memoryBytes: number;
}

export interface HostLoad extends Load {
  nodeId: string;
  coresTotal: number;
  memoryPercent: number;
  /** Of its fullest disk. Only for a period that ends now. */
  diskPercent?: number;
  /** How much of the period its processes have waited. Absent if the host does not measure that. */
  waitedPercent?: { cpu: number; memory: number; disk: number };
}

/** All replicas of a process on one host. */
export interface ProcessLoad extends Load {
  nodeId: string;
  /** Absent for claudecluster itself, and for the host's other programs. */
  service?: string;
  process: string;
}

export interface RequestLoad {
  requests: number;
  failures: number;
  p95Ms: number;
  totalMs: number;
}

export interface ServiceLoad extends Omit<Load, 'peak'>, RequestLoad {
  service: string;
  /** Of its busiest host. */
  peak: Load['peak'];
  /** The sessions of its PostgreSQL that wait for a lock. Only if there are any, and for a period that ends now. */
  lockWaits?: number;
}

export interface PageLoad extends RequestLoad {
  /** Such as "GET /orders/:id". */
  page: string;
  /** Its share of the time of all requests. */
  timePercent: number;
}

export interface QueryLoad {
  query: string;
  /** 0 in the row with the time that no finished query accounts for. */
  calls: number;
  meanMs: number;
  timePercent: number;
}

/** A session of PostgreSQL. Its query has no values. */
export interface QuerySession {
  pid: number;
  /** As in pg_stat_activity, such as "idle in transaction". */
  state: string;
  /** The age of its transaction. */
  forMs: number;
  /** The one that it runs, or has run last. */
  query: string;
}

export interface HeldLock {
  blocker: QuerySession;
  waiting: { query: string; sessions: number; longestMs: number }[];
}

/** What only a reader of the service's log gets. The slowest come first. */
export interface TopDetails {
  pages: PageLoad[];
  queries: QueryLoad[];
  /** The queries of a quiet database are collected rarely, so their figures may begin before `from`. */
  queriesFrom?: string;
  /** Only for a period that ends now, like `running`. */
  locks: (HeldLock & { nodeId: string })[];
  /** The queries that have been running for more than a second. */
  running: (QuerySession & { nodeId: string })[];
  /** The databases that have nearly used up their connections. */
  connections: { nodeId: string; used: number; max: number }[];
  /** Why a host has no queries. */
  problems: { nodeId: string; why: string }[];
}

export interface TopView {
  /** The period that the figures cover, ISO 8601. It consists of whole steps of the hosts' history. */
  from: string;
  to: string;
  hosts: HostLoad[];
  /** The busiest first, like the next two. */
  services: ServiceLoad[];
  /** Of the service that was named. */
  processes: ProcessLoad[];
  /** The largest of the other processes on its hosts. */
  others: ProcessLoad[];
  details?: TopDetails;
  /** Each minute of the last hour, oldest first. null if no host has observed it. */
  series?: ({ cores: number; memoryBytes: number } | null)[];
  /** The hosts whose part the figures lack. */
  silent: { nodeId: string; why: string }[];
}
