/** Lifts the block of a release when its host reports, after the deployment has ended, that a dependency was down. */

import { keys } from '../../base/store-keys.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { QuarantineEntry } from '../../rollout/journal/quarantine.ts';
import type { GatherDeps } from '../1-gather/gather.ts';
import { summaryOf } from '../hosts.ts';
import type { Definition } from '../model/definition.ts';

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
      const { store } = deps;
      for (const { key, value, modRevision } of await store.list(keys.journalOf(service).quarantine)) {
        const { buildHash, by, evidence } = JSON.parse(value) as QuarantineEntry;
        // A node can lift only the block that its own rollback caused (P9).
        if (!outages.some(({ nodeId, updateId }) => updateId === by && nodeId === evidence?.nodeId)) continue;
        const fence = await deps.journalOf(service).fence(epoch);
        if ((await store.txn([fence, { key, modRevision }], [{ remove: key }])) === 0) return;
        deps.logger.info({ service, release: buildHash, updateId: by }, 'block lifted: a dependency was probably down');
      }
      for (const { nodeId, updateId } of outages) handled.set(nodeId, updateId);
    },
  };
}
