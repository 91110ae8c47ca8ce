/** Remembers the notes that the last deployment of a service had, so that no client repeats them. */

import { isDeepStrictEqual } from 'node:util';
import type { GatherDeps } from './1-gather/gather.ts';
import { amendDefinition } from './5-record/amend-definition.ts';
import type { ShownNotes } from './service-api.ts';

/** Has no effect on a service that does not exist. Throws ClusterError 'stale-epoch' or 'unavailable'. */
export async function storeShownNotes(deps: GatherDeps, { service, digests }: ShownNotes): Promise<void> {
  const { epoch } = await deps.raft.leadership();
  await amendDefinition(deps, service, epoch, (before) =>
    isDeepStrictEqual(before.shownNotes, digests) ? null : { definition: { ...before, shownNotes: digests } },
  );
}
