/** Records the hosts with a service's data if its definition lacks them, and after one of them was removed. */

import { generationOfEpoch } from '../../cluster/complete-recovery.ts';
import { asClusterError } from '../../errors.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { correctedPlacement, dataHostsOf, withoutMark } from '../1-gather/data-hosts.ts';
import { type GatherDeps, inspectTimeoutMs } from '../1-gather/gather.ts';
import { amendDefinition } from '../5-record/amend-definition.ts';
import { isOnline, readMembers, summaryOf } from '../hosts.ts';
import { asKnownRelease, type Definition } from '../model/definition.ts';
import { currentData } from '../model/recorded-data.ts';
import type { Snapshot } from './reconcile.ts';

export interface DataHostRecorder {
  /** Reads nothing (P12). */
  isDue(definition: Definition | null, snapshot: Snapshot): definition is Definition;
  /** Throws like `amendDefinition`. */
  apply(definition: Definition, snapshot: Snapshot): Promise<void>;
}

/** An inspection hashes the release. */
const retryMs = 30_000;
const maxAsked = 5;

export function createDataHostRecorder(deps: GatherDeps, service: string): DataHostRecorder {
  const { clock, logger } = deps;
  let askAtMs = Number.NEGATIVE_INFINITY;

  const mustAsk = (definition: Definition): boolean =>
    currentData(definition) === 'unknown' && definition.adopted === undefined && clock.nowMs() >= askAtMs;

  /** Asks voters first, and only those workers to which the leader has deployed. Returns undefined without an answer. */
  const askHasData = async (
    { current, installedOn }: Definition,
    members: NodeInfo[],
  ): Promise<boolean | undefined> => {
    const installed = new Set(installedOn);
    const rank = (node: NodeInfo): number =>
      (summaryOf(node, service)?.release === current ? 0 : 2) + (node.role === 'voter' ? 0 : 1);
    const asked = members
      .filter((node) => isOnline(node) && (node.role === 'voter' || installed.has(node.nodeId)))
      .sort((one, two) => rank(one) - rank(two));
    for (const node of asked.slice(0, maxAsked)) {
      try {
        const request = { release: current ?? '' };
        const found = await deps.agents(node).call(service, 'inspect', request, { timeoutMs: inspectTimeoutMs });
        return asKnownRelease(found).settings.hasData;
      } catch (thrown) {
        logger.debug({ service, nodeId: node.nodeId, error: asClusterError(thrown).message }, 'release not inspected');
      }
    }
    askAtMs = clock.nowMs() + retryMs;
    return undefined;
  };

  return {
    isDue: (definition, { members, epoch }): definition is Definition =>
      definition?.running === null &&
      (mustAsk(definition) || correctedPlacement(definition, members, generationOfEpoch(epoch)) !== null),

    async apply(seen, { epoch }) {
      const members = await readMembers(deps);
      const hasData = mustAsk(seen) ? await askHasData(seen, members) : undefined;
      await amendDefinition(deps, service, epoch, (stored) => {
        // A deployment since then may have added a host that `members` lacks.
        if (stored.running !== null || stored.last?.id !== seen.last?.id || stored.current !== seen.current)
          return null;
        const known = hasData === undefined ? stored : withAnswer(stored, hasData, members);
        const hosts = correctedPlacement(known, members, generationOfEpoch(epoch));
        if (hosts === null) return known === stored ? null : { definition: known };
        logger.info({ service, hosts: hosts.names, epoch }, 'service stays on the hosts that have its data');
        const databaseOn = hosts.names.find((name) => withoutMark(name) === known.databaseOn);
        return { definition: { ...known, hosts, dataOn: hosts.names, ...(databaseOn && { databaseOn }) } };
      });
    },
  };
}

/** A leader that recorded no `hasData` has not kept `dataOn` up to date. */
function withAnswer({ dataOn: _, ...definition }: Definition, hasData: boolean, members: NodeInfo[]): Definition {
  const releases = definition.releases.map((one) =>
    one.version.buildHash === definition.current ? { ...one, settings: { ...one.settings, hasData } } : one,
  );
  const dataOn = dataHostsOf({ ...definition, releases }, members);
  return { ...definition, releases, ...(dataOn.length > 0 && { dataOn }) };
}
