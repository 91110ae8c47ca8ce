/** The encrypted secrets of services in the store. Each revision has a key of its own, and never changes. */
import { z } from 'zod';
import { parseAs } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import type { SealedSecret } from '../../ports/services.ts';
import type { Op, Store } from '../../ports/store.ts';
import { isSealedSecret, maxSecrets, maxTotalBytes, totalBytes } from '../../services/secrets/format.ts';
import type { SecretsChange, SecretsView } from '../service-api.ts';

export interface SecretSet {
  revision: string;
  /** Sorted by name. `isRestored`: a snapshot has brought it. 0.9.0 neither writes nor keeps that field. */
  secrets: (SealedSecret & { setAt: string; setBy: string; isRestored?: boolean })[];
}

const text = z.string();
const schema = z.object({
  v: z.literal(1),
  secrets: z.array(
    z.object({
      name: text,
      box: text,
      keys: z.record(text, text),
      setAt: text,
      setBy: text,
      isRestored: z.boolean().exactOptional(),
    }),
  ),
});

/** Returns null if the store does not have the revision. Throws 'operator-needed' if this build cannot read it (P11). */
export async function findSecrets(store: Store, service: string, revision: string): Promise<SecretSet | null> {
  if (revision === '') return { revision, secrets: [] };
  const kv = await store.get(keys.secretSet(service, revision));
  if (kv === null) return null;
  const parsed = parseAs(kv.value, schema);
  if ('value' in parsed) return { revision, secrets: parsed.value.secrets };
  throw new ClusterError('operator-needed', `this build cannot read the secrets of ${service}`, {
    seen: parsed.problem,
    next: 'they are damaged or were written by a newer build; update to the newest build',
  });
}

/** Like `findSecrets`, but throws 'not-found'. */
export async function readSecrets(store: Store, service: string, revision: string): Promise<SecretSet> {
  const set = await findSecrets(store, service, revision);
  if (set !== null) return set;
  throw new ClusterError('not-found', `the store does not have the secrets of ${service}`, {
    wanted: `revision ${revision}`,
    next: `set them again: claudecluster secrets set ${service} KEY`,
  });
}

type Stamp = { service: string; revision: string; by: string; at: string; isRestored?: boolean };

/** Returns the next revision. Pure. Throws ClusterError 'usage' or 'not-found'. */
export function changeSecrets(
  before: SecretSet,
  { set, remove }: SecretsChange,
  { service, revision, by, at, isRestored = false }: Stamp,
): SecretSet {
  const names = new Set([...set.map(({ name }) => name), ...remove]);
  if (names.size === 0 || names.size !== set.length + remove.length)
    throw new ClusterError('usage', 'a change must name at least one secret, and each only once');
  if (!set.every((one) => isSealedSecret(one) && Object.keys(one.keys).length > 0))
    throw new ClusterError('usage', 'a secret has an invalid name, is too large, or is encrypted for no host');
  const unknown = remove.find((name) => !before.secrets.some((one) => one.name === name));
  const next = `claudecluster secrets list ${service}`;
  if (unknown !== undefined) throw new ClusterError('not-found', `${service} has no secret ${unknown}`, { next });
  const secrets = [
    ...before.secrets.filter(({ name }) => !names.has(name)),
    ...set.map(({ name, box, keys }) => ({ name, box, keys, setAt: at, setBy: by, isRestored })),
  ].sort((one, two) => (one.name < two.name ? -1 : 1));
  if (secrets.length <= maxSecrets && totalBytes(secrets) <= maxTotalBytes) return { revision, secrets };
  throw new ClusterError('usage', `the secrets of ${service} would exceed their limit`, {
    seen: `${secrets.length} secrets with ${totalBytes(secrets)} bytes`,
    wanted: `at most ${maxSecrets} secrets with ${maxTotalBytes} bytes`,
    next: `claudecluster secrets remove ${service} KEY`,
  });
}

export const secretsOp = (service: string, { revision, secrets }: SecretSet): Op => ({
  put: keys.secretSet(service, revision),
  value: JSON.stringify({ v: 1, secrets }),
});

/** A transaction has room for 128 operations. A later call removes the rest. */
const maxRemovals = 16;

/** Returns the operations that remove all revisions except those in `keep`. */
export async function pruneSecretsOps(store: Store, service: string, keep: string[]): Promise<Op[]> {
  const kept = keep.filter((revision) => revision !== '').map((revision) => keys.secretSet(service, revision));
  if (kept.length === 0) return [{ removeAll: keys.secretSets(service) }];
  const stored = await store.list(keys.secretSets(service), { keysOnly: true });
  return stored.flatMap(({ key }) => (kept.includes(key) ? [] : [{ remove: key }])).slice(0, maxRemovals);
}

export const viewSecrets = ({ secrets }: SecretSet): SecretsView => ({
  secrets: secrets.map(({ name, setAt, setBy }) => ({ name, setAt, setBy })),
});
