/** Lifts the block of a release when its host reports, after the deployment has ended, that a dependency was down. */
import { keys } from '../base/store-keys.ts';
import { createFence } from '../cluster/journal/write-queue.ts';
import type { NodeInfo } from '../ports/membership.ts';
import type { Definition } from './definition.ts';
import type { GatherDeps } from './gather.ts';
import { summaryOf } from './hosts.ts';
import { serviceStore } from './service-journal.ts';

export interface Outage {
  nodeId: string;
  updateId: string;
}

export interface Unblocker {
  /** Reads nothing, so that an idle service costs no request (P12). */
  due(definition: Definition | null, members: NodeInfo[]): Outage[];
  apply(outages: Outage[], epoch: number): Promise<void>;
}

export function reportedOutages(service: string, members: NodeInfo[]): Outage[] {
  return members.flatMap((node) => {
    const updateId = summaryOf(node, service)?.outageIn;
    return updateId === undefined ? [] : [{ nodeId: node.nodeId, updateId }];
  });
}

export function createUnblocker(deps: GatherDeps, service: string): Unblocker {
  /** The latest report of each node that has been handled. */
  const handled = new Map<string, string>();
  return {
    // A running deployment may still write the block.
    due: (definition, members) =>
      definition?.running === null
        ? reportedOutages(service, members).filter(({ nodeId, updateId }) => handled.get(nodeId) !== updateId)
        : [],
    async apply(outages, epoch) {
      const store = serviceStore(deps.store, service);
      for (const { buildHash } of await deps.journalOf(service).quarantined()) {
        const key = keys.quarantined(buildHash);
        const stored = await store.get(key);
        const { by, evidence } = JSON.parse(stored?.value ?? '{}') as { by?: string; evidence?: { nodeId: string } };
        // A node can lift only the block that its own rollback caused (P9).
        if (!outages.some(({ nodeId, updateId }) => updateId === by && nodeId === evidence?.nodeId)) continue;
        const fence = await createFence(store, deps.selfNodeId).read(epoch);
        if ((await store.txn([fence, { key, modRevision: stored?.modRevision ?? 0 }], [{ remove: key }])) === 0) return;
        deps.logger.info({ service, release: buildHash, updateId: by }, 'block lifted: a dependency was probably down');
      }
      for (const { nodeId, updateId } of outages) handled.set(nodeId, updateId);
    },
  };
}
