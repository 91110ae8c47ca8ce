/** The orders and results of the steps of rounds. ../snapshots/steps.ts says how a step runs. */
import type { RoundBase } from '../../ports/rounds.ts';
import type { Dumps } from '../../ports/snapshots.ts';
import type { DatabaseAccess } from '../database-access.ts';

/** PostgreSQL's replication slot, which keeps its log for the next round. */
export const slotName = 'claudecluster_rounds';

/** A place in PostgreSQL's log, as `RoundLog` describes it. */
export interface Mark {
  mark: string;
  markAt: string;
  unlogged?: string[];
  /** The text of `pg_current_snapshot()` before the mark. It changes with the end of every transaction that writes. */
  transactions: string;
}

/** The step 'collect' runs as the service. It writes to the directory `out`. */
export interface Collections {
  /** `out` is the spool. */
  log: {
    order: {
      /** Creates the replication slot anew. The spool is empty then. */
      begins: boolean;
      /** The default of `max_slot_wal_keep_size`, which is written with `begins` and with each base. */
      limitBytes: number;
      /** How much the spool may grow, whatever its limit is. */
      spareBytes: number;
      /** The first segment that a base needs. Earlier ones are deleted. */
      from?: string | undefined;
      /** Those of the last mark. If they are still the same, the step sets no mark. */
      transactions?: string | undefined;
    };
    result:
      | { kind: 'idle' }
      | ({ kind: 'marked'; bytes: number; limitBytes: number } & Mark)
      /** The replication slot is gone. The spool still reaches the last mark if it `isIntact`. */
      | { kind: 'lost'; why: string; isIntact: boolean };
  };
  base: {
    order: { limitBytes: number; spareBytes: number };
    result: Omit<RoundBase, 'name'> & { segment: string };
  };
  'drop-slot': { order: object; result: object };
  /** It skips a file that is gone. */
  sqlite: { order: { paths: string[]; waitMs: number }; result: { paths: string[] } };
  redis: { order: { access: DatabaseAccess | undefined }; result: { redis: Dumps['redis'] } };
}

export type CollectionKind = keyof Collections;
export type CollectOrder = { [Kind in CollectionKind]: { kind: Kind } & Collections[Kind]['order'] }[CollectionKind];

/** `id` may have only eight digits. `lostParent` says that the repository lacks the round that the order has named. */
export interface UploadedRound {
  id: string;
  lostParent: boolean;
}
