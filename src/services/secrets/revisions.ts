/** The revisions of a service's secrets on one host: `data/secrets/REVISION.json`, encrypted for this host alone. */

import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { type Disk, orElse } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { ClusterError } from '../../errors.ts';
import type { SealedSecret, SealedSecrets } from '../../ports/services.ts';
import { storedPassword } from '../database-access.ts';
import { engines } from '../databases.ts';
import { listNumbered, pruneNumbered, readNumbered, writeNumbered } from '../numbered-files.ts';
import { isRevision, isSealedSecrets } from './format.ts';
import { readHostKey } from './host-key.ts';
import { type OpenedSecret, openSecret } from './seal.ts';

export interface SecretFiles {
  base: string;
  service: string;
  keyFile?: string | undefined;
}

/** Older revisions serve reverts, and mask their values in old log lines. */
const keptRevisions = 5;

const dirOf = (base: string): string => join(nodePaths(base).data, 'secrets');

/** Returns null if the revision is missing or corrupt. */
export function readRevision(base: string, revision: string): SealedSecret[] | null {
  if (revision === '') return [];
  const fields = isRevision(revision) ? readNumbered(dirOf(base), revision)?.fields : null;
  return isSealedSecrets(fields) ? fields.secrets : null;
}

/** Identifies one setting of a secret. It hashes the ciphertext, so it says nothing about the value. */
export const secretDigest = ({ box }: SealedSecret): string => createHash('sha256').update(box).digest('hex');

/** Returns pairs of name and digest. A missing or corrupt revision has none. */
export function digestsOf(base: string, revision: string): [string, string][] {
  return (readRevision(base, revision) ?? []).map((secret) => [secret.name, secretDigest(secret)]);
}

/** Stores a revision, and removes old ones except those `inUse`. Throws errno errors. */
export function writeRevision(base: string, sealed: SealedSecrets, inUse: string[], disk: Disk): void {
  writeNumbered(dirOf(base), sealed.revision, sealed, disk);
  pruneNumbered(dirOf(base), keptRevisions, inUse, disk);
}

type NamedSecret = OpenedSecret & { name: string };

export const valuesOf = (secrets: NamedSecret[]): Record<string, string> =>
  Object.fromEntries(secrets.map(({ name, value }) => [name, value]));

/** Returns the values of `openSecrets`, and throws like it. They may include a registry's login. */
export const openRevision = (files: SecretFiles, revision: string, names?: string[]): Record<string, string> =>
  valuesOf(openSecrets(files, revision, names));

/** Decrypts a revision, or only these names of it. Throws ClusterError 'not-found' or 'refused'. */
export function openSecrets(
  { base, service, keyFile }: SecretFiles,
  revision: string,
  names?: string[],
): NamedSecret[] {
  const secrets = readRevision(base, revision)?.filter(({ name }) => names?.includes(name) ?? true) ?? null;
  const detail = { wanted: `revision ${revision}`, next: `claudecluster start ${service}` };
  if (secrets === null)
    throw new ClusterError('not-found', `the secrets of ${service} are missing or damaged on this host`, detail);
  if (secrets.length === 0) return [];
  const host = readHostKey(keyFile);
  return secrets.map((secret) => {
    const opened = openSecret(service, secret, host);
    if (opened === null) throw new ClusterError('refused', `this host cannot decrypt ${secret.name}`, detail);
    return { ...opened, name: secret.name };
  });
}

const storedSecrets = (base: string): SealedSecret[] =>
  listNumbered(dirOf(base)).flatMap(({ fields }) => (isSealedSecrets(fields) ? fields.secrets : []));

/**
 * Returns those secrets that this host can decrypt, with the key that came along or with one that it received earlier.
 * `secret` has only that key. Throws errno errors, and like `readHostKey`.
 */
export function openKnown(
  { base, service, keyFile }: SecretFiles,
  secrets: SealedSecret[],
): (OpenedSecret & { secret: SealedSecret })[] {
  if (secrets.length === 0) return [];
  const host = readHostKey(keyFile);
  const stored = storedSecrets(base);
  return secrets.flatMap((given) => {
    const { name, box } = given;
    for (const { keys } of [given, ...stored.filter((one) => one.box === box)]) {
      const secret = { name, box, keys: { [host.publicKey]: keys[host.publicKey] ?? '' } };
      const opened = openSecret(service, secret, host);
      if (opened !== null) return { ...opened, secret };
    }
    return [];
  });
}

/** The values of all stored revisions, and the passwords of the databases. Never throws. */
export function storedValues(files: SecretFiles): string[] {
  const values = orElse(() => {
    const distinct = new Map(storedSecrets(files.base).map((secret) => [secret.box, secret]));
    return openKnown(files, [...distinct.values()]).map(({ value }) => value);
  }, []);
  return values.concat(engines.flatMap((engine) => storedPassword(engine, files.base) ?? []));
}
