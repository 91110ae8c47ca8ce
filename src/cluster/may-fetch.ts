/**
 * Decides which releases a worker may fetch from other nodes (P9): current and past releases of the cluster, the source
 * and target of its update, and its own. It may not fetch a release whose update has not started, or a banned one.
 *
 * This rule must never leave a node without a release. So the worker's report of its own release is trusted, because
 * only the worker knows what needs repair. If the check itself fails, the caller allows the fetch
 * (daemon/fetch-rights.ts).
 */

import type { FetchQuery } from '../agent/node/cluster-queries.ts';
import { parseOrNull } from '../base/parse-as.ts';
import { keys } from '../base/store-keys.ts';
import type { Store } from '../ports/store.ts';
import type { CommittedRelease } from './journal/committed-release.ts';
import type { Journal } from './journal/journal.ts';
import { memberRecordSchema, nodeRecordSchema } from './members/records.ts';
import type { UpdateRecord } from './update/record.ts';

/** The inputs of the decision. Releases are buildHashes. */
export interface FetchFacts {
  /** The releases that the worker reports now, and reported at its last start. */
  runs: string[];
  /** The running update. */
  update: Pick<UpdateRecord, 'target' | 'tasks'> | null;
  committed: Pick<CommittedRelease, 'buildHash' | 'previous' | 'history'> | null;
  /** The release is quarantined, or its signer revoked it. */
  banned: boolean;
}

export function workerMayFetch(nodeId: string, release: string, facts: FetchFacts): boolean {
  const { runs, update, committed, banned } = facts;
  if (runs.includes(release) || release === update?.target.buildHash) return true;
  const own = update?.tasks.filter((task) => task.nodeId === nodeId) ?? [];
  // The rollback target may have been quarantined in the meantime (P3).
  if (own.some(({ from, to }) => to === release || from?.buildHash === release)) return true;
  if (committed === null || banned) return false;
  return [committed.buildHash, committed.previous, ...committed.history].includes(release);
}

export interface MayFetchDeps {
  store: Pick<Store, 'get'>;
  journal: Pick<Journal, 'current' | 'committedRelease' | 'quarantine'>;
}

/** Linearizable. A voter may fetch any release. Throws ClusterError if the store or a record cannot be read. */
export async function mayFetch({ store, journal }: MayFetchDeps, asked: FetchQuery): Promise<boolean> {
  const { nodeId, release, revoked } = asked;
  const [member, node, update, committed, quarantined] = await Promise.all([
    store.get(keys.member(nodeId)),
    store.get(keys.node(nodeId)),
    journal.current(),
    journal.committedRelease(),
    journal.quarantine(release),
  ]);
  const known = parseOrNull(member?.value, memberRecordSchema);
  if (known?.role !== 'worker') return true;
  const now = parseOrNull(node?.value, nodeRecordSchema);
  const runs = [known.release?.buildHash, now?.release?.buildHash].filter((hash) => hash !== undefined);
  return workerMayFetch(nodeId, release, { runs, update, committed, banned: revoked || quarantined !== null });
}
