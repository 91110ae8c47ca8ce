/** Keeps the login of an image's registry from the application. Only a build and a snapshot's repository get it. */
import { join } from 'node:path';
import { namesIn, orElse } from '../../../base/files.ts';
import { nodePaths } from '../../../base/paths.ts';
import { readStoredSpec } from '../../../release/service-tree.ts';
import { openSecrets, type SecretFiles, valuesOf } from '../../../services/secrets/revisions.ts';

type Values = Record<string, string>;

/**
 * Decrypts a revision. A secret is a login if it was set as one, or if a release names it. Every release on the host
 * counts, because a rollback keeps the newest secrets. Throws like `openSecrets`.
 */
export function openByPurpose(files: SecretFiles, revision: string): { secrets: Values; logins: Values } {
  const all = openSecrets(files, revision);
  const { releases } = nodePaths(files.base);
  const hashes = all.length > 0 ? namesIn(releases) : [];
  const named = hashes.map((hash) => orElse(() => readStoredSpec(join(releases, hash)), null)?.image?.login);
  const logins = all.filter(({ name, purpose }) => purpose === 'registry' || named.includes(name));
  return { secrets: valuesOf(all.filter((one) => !logins.includes(one))), logins: valuesOf(logins) };
}

/** Returns the secrets that the application may have. Throws like `openSecrets`. */
export const openForApplication = (files: SecretFiles, revision: string): Values =>
  openByPurpose(files, revision).secrets;
