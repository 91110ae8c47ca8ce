/**
 * How long the store accepted no write during an update, as measured by probes on the voters (daemon/write-probe.ts).
 * Each probe has its own key, and an update is reported with the longest gap of all probes.
 */
import { z } from 'zod';
import { parseOrNull } from '../base/parse-as.ts';
import { keys } from '../base/store-keys.ts';
import type { Store } from '../ports/store.ts';
import type { UpdateSummary } from './control/control-api.ts';
import type { UpdateRecord, WriteGap } from './update/record.ts';

/** A probe keeps the gaps of this many updates: the default number of update records. */
const updatesKept = 50;

const measurementSchema = z.looseObject({ updateId: z.string(), ms: z.number() });
export type GapMeasurement = z.infer<typeof measurementSchema>;
const measurementsSchema = z.array(measurementSchema);

/** A node's gaps, newest last; empty if it never probed. Throws ClusterError 'unavailable'. */
export async function readGapMeasurements(store: Pick<Store, 'get'>, nodeId: string): Promise<GapMeasurement[]> {
  return parseOrNull((await store.get(keys.writeGap(nodeId)))?.value, measurementsSchema) ?? [];
}

export const withGapMeasurement = (
  measurements: readonly GapMeasurement[],
  measurement: GapMeasurement,
): GapMeasurement[] =>
  [...measurements.filter(({ updateId }) => updateId !== measurement.updateId), measurement].slice(-updatesKept);

export const writeGapMeasurements = (
  store: Pick<Store, 'put'>,
  nodeId: string,
  measurements: readonly GapMeasurement[],
): Promise<void> => store.put(keys.writeGap(nodeId), JSON.stringify(measurements));

/** Adds the longest gap to the record, if one was measured. Throws ClusterError 'unavailable'. */
export async function withGap(store: Pick<Store, 'list'>, record: UpdateRecord): Promise<UpdateRecord> {
  const writeGap = (await longestGaps(store)).get(record.id);
  return writeGap === undefined ? record : { ...record, writeGap };
}

/** Like `withGap`, for a list of updates. Throws ClusterError 'unavailable'. */
export async function withGaps(store: Pick<Store, 'list'>, updates: UpdateSummary[]): Promise<UpdateSummary[]> {
  const gaps = await longestGaps(store);
  return updates.map((update) => {
    const gap = gaps.get(update.id);
    return gap === undefined ? update : { ...update, writeGapMs: gap.ms };
  });
}

/** By updateId. */
async function longestGaps(store: Pick<Store, 'list'>): Promise<Map<string, WriteGap>> {
  const longest = new Map<string, WriteGap>();
  for (const { key, value } of await store.list(keys.writeGaps)) {
    const nodeId = key.slice(keys.writeGaps.length);
    for (const { updateId, ms } of parseOrNull(value, measurementsSchema) ?? []) {
      const known = longest.get(updateId);
      const probes = (known?.probes ?? 0) + 1;
      longest.set(updateId, known !== undefined && known.ms >= ms ? { ...known, probes } : { ms, nodeId, probes });
    }
  }
  return longest;
}
