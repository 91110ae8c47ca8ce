/**
 * The builds of one service in the store: which release each request has produced, and which builds were admitted. Any
 * leader can finish a build from this, and need not believe the build host about what was ordered (P9).
 */

import { z } from 'zod';
import { parseAs } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import type { Compare, Op, Store } from '../../ports/store.ts';
import { readDefinition, unlessRemoved } from '../model/definition.ts';

const text = z.string();

const resultSchema = z.looseObject({
  key: text,
  release: text,
  builtAt: text,
  nodeId: text,
  notes: z.array(text).exactOptional(),
});
export type StoredResult = z.infer<typeof resultSchema>;

const ticketSchema = z.looseObject({
  id: text,
  key: text,
  nodeId: text,
  /** The digest of the ordered spec. */
  spec: text,
  /** Its release replaces the result of its key in any case. */
  rebuild: z.boolean(),
  /** Present once it has finished. */
  release: text.exactOptional(),
});
export type StoredTicket = z.infer<typeof ticketSchema>;

/** Both lists have the newest entry first. */
const buildsSchema = z.looseObject({ v: z.literal(1), results: z.array(resultSchema), tickets: z.array(ticketSchema) });
export type Builds = z.infer<typeof buildsSchema>;

const keptResults = 20;
const keptTickets = 20;
/** An operator may build a service and never deploy it. This outlasts the longest build. */
const orphanSeconds = 2 * 24 * 3_600;

const notesBytesMax = 4_000;

/** Returns the first notes of a build. All results of a service share one value, which must stay small. */
export function notesToKeep(notes: string[]): string[] {
  let bytes = 0;
  const end = notes.findIndex((note) => {
    bytes += Buffer.byteLength(JSON.stringify(note));
    return bytes > notesBytesMax;
  });
  return end < 0 ? notes : [...notes.slice(0, end), 'The build had more notes. To see them, add --rebuild.'];
}

/** A value that this build cannot read counts as empty, which only costs another build. */
export async function readBuilds(store: Store, service: string): Promise<{ builds: Builds; unchanged: Compare }> {
  const key = keys.builds(service);
  const kv = await store.get(key);
  const parsed = parseAs(kv?.value ?? '', buildsSchema);
  const builds: Builds = 'value' in parsed ? parsed.value : { v: 1, results: [], tickets: [] };
  return { builds, unchanged: { key, modRevision: kv?.modRevision ?? 0 } };
}

/**
 * Applies `change` until it has met no other write, and returns what it wrote. Beyond the newest results, only those of
 * the running release and of blocked ones stay: another build of their source would evade the block (P10).
 * @param fence throws if this node no longer leads
 */
export async function changeBuilds(
  { store, fence }: { store: Store; fence(): Promise<Compare> },
  service: string,
  change: (builds: Builds) => Builds,
): Promise<Builds> {
  const { quarantine } = keys.journalOf(service);
  for (;;) {
    const [fenced, stored, { definition, unchanged }, blocked] = await Promise.all([
      fence(),
      readBuilds(store, service),
      readDefinition(store, service),
      store.list(quarantine, { keysOnly: true }),
    ]);
    const needed = new Set([definition?.current, ...blocked.map(({ key }) => key.slice(quarantine.length))]);
    const changed = change(stored.builds);
    const builds = {
      ...changed,
      results: changed.results.filter(({ release }, at) => at < keptResults || needed.has(release)),
      tickets: changed.tickets.slice(0, keptTickets),
    };
    const lease = unlessRemoved(definition) === null && { leaseId: (await store.grantLease(orphanSeconds, false)).id };
    const put = { put: keys.builds(service), value: JSON.stringify(builds), ...lease };
    if ((await store.txn([fenced, stored.unchanged, unchanged], [put])) > 0) return builds;
  }
}

/** For the transaction that begins the deployment of a built release: the builds no longer expire. */
export async function keepBuilds(store: Store, service: string): Promise<{ compares: Compare[]; ops: Op[] }> {
  const kv = await store.get(keys.builds(service));
  if (kv === null || kv.leaseId === '') return { compares: [], ops: [] };
  return { compares: [{ key: kv.key, modRevision: kv.modRevision }], ops: [{ put: kv.key, value: kv.value }] };
}
