/** What the store has about certificates. Only the leader writes it. Times are wall-clock ms, because leaders change. */
import { z } from 'zod';
import { parseAs, parseOrNull } from '../../../base/parse-as.ts';
import { createPrefixReader } from '../../../base/prefix-reader.ts';
import { createQueue } from '../../../base/queue.ts';
import { keys } from '../../../base/store-keys.ts';
import type { NotificationDraft } from '../../../cluster/notifications/notification.ts';
import { append, readState } from '../../../cluster/notifications/outbox.ts';
import { ClusterError } from '../../../errors.ts';
import type { VoterKeyName } from '../../../ports/certificates.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { Compare, Op, Store } from '../../../ports/store.ts';

const text = z.string();
const ms = z.number();
const sealedKey = z.object({ name: text, box: text, keys: z.record(text, text) });

const settingsSchema = z.object({
  kind: z.literal('settings'),
  /** Grows with every change. */
  revision: z.number(),
  directory: text.optional(),
  email: text.optional(),
  caBundle: text.optional(),
  resolver: text.optional(),
  checkPort: z.number().optional(),
  skipCheck: z.boolean().optional(),
});
export type StoredSettings = z.infer<typeof settingsSchema>;
export const noSettings: StoredSettings = { kind: 'settings', revision: 0 };

/** `boxes` has the private key, encrypted by the `Vault`. */
export const voterKeySchema = z.object({ kind: z.literal('key'), id: text, certificate: text, boxes: z.array(text) });
export type StoredVoterKey = z.infer<typeof voterKeySchema>;

const certificateSchema = z.object({
  id: text,
  chain: text,
  key: sealedKey,
  /** As in `SealedCertificate`. */
  sealedFor: text.optional(),
  source: z.enum(['acme', 'local', 'own']),
  /** The directory's URL, the id of the local CA, or '' for a user's own. */
  authority: text,
  issuer: text,
  fromMs: ms,
  untilMs: ms,
  renewalId: text.nullable(),
  renewAtMs: ms,
  /** When the CA is next asked for its renewal window. */
  askAtMs: ms.optional(),
});
export type StoredCertificate = z.infer<typeof certificateSchema>;

const failureSchema = z.object({
  seen: text,
  next: text,
  sinceMs: ms,
  atMs: ms,
  retryAtMs: ms,
  /** How many orders the CA has refused since the last certificate. */
  refusals: z.number(),
  /** The revision of the settings in this attempt. */
  settings: z.number(),
  /** The directory that asked for the wait. Nothing shortens it. */
  heldBy: text.optional(),
});
export type Failure = z.infer<typeof failureSchema>;

const recordSchema = z.object({
  kind: z.literal('certificate'),
  service: text,
  domain: text,
  certificate: certificateSchema.optional(),
  /** The thumbprint with which the proxies answer, from the first check until the certificate is stored. */
  challenge: text.optional(),
  /** It is stored before the CA hears of it, and gets its `url` before the CA may validate or sign. */
  order: z
    .object({ directory: text, account: text, epoch: z.number(), csr: text, key: sealedKey, url: text.optional() })
    .optional(),
  /** The last check, with the records to create if it failed. */
  dns: z.object({ ok: z.boolean(), atMs: ms, records: z.array(text) }).optional(),
  /** The last order that was placed although the check had failed, and why the CA refused it. */
  overruled: z.object({ atMs: ms, refusal: text.optional() }).optional(),
  /** An operator wants the next order placed even if the check fails. */
  overrule: z.boolean().optional(),
  failure: failureSchema.optional(),
  /** An operator has asked for a new certificate. */
  renew: z.boolean().optional(),
  /** When the latest certificates were obtained, oldest first. */
  obtainedMs: z.array(ms),
  unusedSinceMs: ms.optional(),
  /** The level of the last notification (alerts.ts). */
  alerted: z.number().optional(),
});
export type CertificateRecord = z.infer<typeof recordSchema>;

export const newRecord = (service: string, domain: string): CertificateRecord => ({
  kind: 'certificate',
  service,
  domain,
  obtainedMs: [],
});

export interface Stored {
  settings: StoredSettings;
  voterKey(name: VoterKeyName): StoredVoterKey | undefined;
  /** By their key in the store. */
  records: Map<string, CertificateRecord>;
}

/** The calls that arrive during a read share the next one, so every caller sees what was written before its call. */
export function createStoredReader(store: Store): () => Promise<Stored> {
  const schema = z.discriminatedUnion('kind', [settingsSchema, voterKeySchema, recordSchema]);
  const readChanges = createPrefixReader(store, keys.domains.all, schema);
  const reads = createQueue();
  let next: Promise<Stored> | null = null;
  const read = async (): Promise<Stored> => {
    next = null;
    const stored = { settings: noSettings, records: new Map<string, CertificateRecord>() };
    const voterKeys = new Map<string, StoredVoterKey>();
    for (const [name, value] of await readChanges()) {
      if (value.kind === 'settings') stored.settings = value;
      else if (value.kind === 'key') voterKeys.set(keys.domains.all + name, value);
      else stored.records.set(keys.domains.all + name, value);
    }
    return { ...stored, voterKey: (name) => voterKeys.get(keys.domains.voterKey(name)) };
  };
  return () => {
    next ??= reads.run(read);
    return next;
  };
}

/** Throws ClusterError 'operator-needed' for unreadable settings: the defaults could lead to another CA. */
export async function readSettings(store: Store): Promise<StoredSettings> {
  const kv = await store.get(keys.domains.settings);
  if (kv === null) return noSettings;
  const parsed = parseAs(kv.value, settingsSchema);
  if ('value' in parsed) return parsed.value;
  throw new ClusterError('operator-needed', 'the settings of certificates cannot be read', {
    seen: parsed.problem,
    next: 'set them again: claudecluster domains settings --help',
  });
}

/** A record that is missing or unreadable begins anew. */
export async function readRecord(
  store: Store,
  service: string,
  domain: string,
): Promise<{ record: CertificateRecord; unchanged: Compare }> {
  const key = keys.domains.certificate(service, domain);
  const kv = await store.get(key);
  const record = parseOrNull(kv?.value, recordSchema) ?? newRecord(service, domain);
  return { record, unchanged: { key, modRevision: kv?.modRevision ?? 0 } };
}

export const recordOp = (record: CertificateRecord): Op => ({
  put: keys.domains.certificate(record.service, record.domain),
  value: JSON.stringify(record),
});

/** Writes the operations and the notifications in one transaction. Returns false if another write came first. */
export async function writeAndNotify(
  { store, clock }: { store: Store; clock: Clock },
  compares: Compare[],
  ops: Op[],
  drafts: NotificationDraft[],
): Promise<boolean> {
  const outbox = drafts.length === 0 ? null : await readState(store);
  if (outbox === null) return (await store.txn(compares, ops)) > 0;
  return (await append(store, outbox, outbox.state, drafts, clock.wallIso(), { compares, ops })) !== null;
}
