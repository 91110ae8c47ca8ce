/** Releases that must not run again (P10). An entry is never overwritten, so it names its first author. */

import type { JournalKeys } from '../../base/store-keys.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Compare, Op, Store } from '../../ports/store.ts';
import type { Failure, Rollout } from '../record.ts';

export interface QuarantineEntry {
  buildHash: string;
  why: string;
  at: string;
  by: string;
  evidence: Failure | null;
}

export interface Quarantine {
  /** Returns null if the release is not quarantined. */
  quarantine(hash: string): Promise<QuarantineEntry | null>;
  quarantined(): Promise<QuarantineEntry[]>;
  /** For operators: creates the entry if there is none, or lifts the quarantine. */
  setQuarantine(entry: QuarantineEntry | { buildHash: string; lift: true }): Promise<void>;
}

export function createQuarantine(store: Store, keys: JournalKeys): Quarantine {
  return {
    quarantine: async (hash) => {
      const kv = await store.get(keys.quarantined(hash));
      return kv === null ? null : (JSON.parse(kv.value) as QuarantineEntry);
    },

    quarantined: async () => (await store.list(keys.quarantine)).map((kv) => JSON.parse(kv.value) as QuarantineEntry),

    setQuarantine: async (entry) => {
      const key = keys.quarantined(entry.buildHash);
      if ('lift' in entry) await store.txn([], [{ remove: key }]);
      else await store.txn([{ key, modRevision: 0 }], [{ put: key, value: JSON.stringify(entry) }]);
    },
  };
}

/** Returns the compares and writes that quarantine the target together with the failure that it caused (P10). */
export async function quarantineInRecord(
  { store, clock, keys }: { store: Store; clock: Clock; keys: JournalKeys },
  record: Rollout,
  failure: Failure,
): Promise<{ compares: Compare[]; ops: Op[] }> {
  const { buildHash } = record.target;
  const { nodeId } = failure;
  const key = keys.quarantined(buildHash);
  const present = await store.get(key);
  if (present !== null) return { compares: [{ key, modRevision: present.modRevision }], ops: [] };
  const entry: QuarantineEntry = {
    buildHash,
    why: `${failure.kind} failed on ${nodeId} in ${record.id}: ${failure.seen}`,
    at: clock.wallIso(),
    by: record.id,
    evidence: failure,
  };
  return { compares: [{ key, modRevision: 0 }], ops: [{ put: key, value: JSON.stringify(entry) }] };
}
