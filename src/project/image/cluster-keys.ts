/** Keeps the keys of a cluster out of an image's release, because `COPY . .` takes them along. */
import { createPublicKey, X509Certificate } from 'node:crypto';
import { orElse } from '../../base/files.ts';
import { decodeText } from '../../base/user-text.ts';
import { ClusterError } from '../../errors.ts';
import { type ListEntry, shownPath } from '../../release/list.ts';
import { isOfCluster, rootKeyName } from '../pack/key-owner.ts';
import { isRestoreFile } from '../pack/restore-marker.ts';
import { pemBlocks } from '../pack/secrets.ts';

/** It is cached in an index, so it has only public keys: those of a file's private keys, and of its cluster certificates. */
export type FoundKeys = 'restore file' | { held: string[]; certified: string[] };

const publicKeyOf = (pem: string): string[] =>
  orElse(() => [createPublicKey(pem).export({ type: 'spki', format: 'der' }).toString('base64')], []);

/** Returns null for an ordinary file. */
export function findKeys(content: Buffer): FoundKeys | null {
  if (isRestoreFile(content)) return 'restore file';
  if (!content.includes('-----BEGIN') && !content.includes('-----BEGIN', 0, 'utf16le')) return null;
  const text = decodeText(content);
  const held = pemBlocks(text, 'PRIVATE KEY').flatMap(publicKeyOf);
  const certified = pemBlocks(text, 'CERTIFICATE')
    .filter((pem) => orElse(() => isOfCluster(new X509Certificate(pem)), false))
    .flatMap(publicKeyOf);
  return held.length + certified.length > 0 ? { held, certified } : null;
}

/** A key that a later layer has deleted is not in the release. Throws ClusterError 'release-invalid'. */
export function refuseClusterKeys(
  files: { path: string; digest: string; keys?: FoundKeys }[],
  release: ListEntry[],
): void {
  const certified = new Set(files.flatMap(({ keys }) => (typeof keys === 'object' ? keys.certified : [])));
  for (const { path, digest, keys } of files) {
    const isRootKey = `/${path}`.endsWith(`/${rootKeyName}`);
    const isSecret = keys === 'restore file' || keys?.held.some((key) => isRootKey || certified.has(key));
    if (!isSecret || !release.some(({ content }) => content === digest)) continue;
    const what = keys === 'restore file' ? 'a restore file, which opens all snapshots' : 'a private key of a cluster';
    throw new ClusterError('release-invalid', `${shownPath(path)} in the image is ${what}`, {
      next: 'move it out of the project or list it in .dockerignore, and build the image again',
    });
  }
}
