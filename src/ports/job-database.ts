/** What a host sees in a service's own PostgreSQL around a job. Programs read these names. */

export interface DatabaseSession {
  pid: number;
  /** The age of its transaction, or of the session if it has none. */
  ageMs: number;
}

export interface LockWait {
  /** How many queries wait for a lock. */
  queries: number;
  /** The session that most of them wait for, directly or in a queue. Unless it predates the job, it may be the job's. */
  holder: DatabaseSession & { predatesJob: boolean };
}

export interface InvalidIndex {
  database: string;
  /** With its schema, and quoted for SQL. */
  name: string;
}

export interface JobDatabase {
  /** Null unless the job runs and queries wait. */
  lockWait: LockWait | null;
  /** The most queries that have waited at once. */
  mostWaiting: number;
  /** Until the check after the job, it includes those that are being built. */
  invalidIndexes: InvalidIndex[];
  /** The statements that a failed job may have left running, the oldest first. Null without a check after the job. */
  stillRunning: DatabaseSession[] | null;
}
