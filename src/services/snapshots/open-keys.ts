/** Decrypts the keys of a repository with the host's key. Builtins only. */
import { fieldsOf } from '../../base/strict-fields.ts';
import { ClusterError } from '../../errors.ts';
import type { SealedSecret } from '../../ports/services.ts';
import { type RepositoryKeys, repositoryContext } from '../../ports/snapshots.ts';
import { readHostKey } from '../secrets/host-key.ts';
import type { SecretFiles } from '../secrets/revisions.ts';
import { openSecret } from '../secrets/seal.ts';
import { isRepositoryKeys } from './format.ts';

/** Throws ClusterError 'refused'. */
export function openRepositoryKeys(
  { service, keyFile }: SecretFiles,
  sealed: SealedSecret,
): { keys: RepositoryKeys; dataKey: Buffer } {
  const opened = openSecret(repositoryContext(service), sealed, readHostKey(keyFile));
  const keys = opened && fieldsOf(opened.value);
  if (opened !== null && isRepositoryKeys(keys)) return { keys, dataKey: opened.dataKey };
  const next = `run \`claudecluster snapshots setup ${service}\` again with the restore file`;
  throw new ClusterError('refused', `this host has no valid keys for the repository of ${service}`, { next });
}
