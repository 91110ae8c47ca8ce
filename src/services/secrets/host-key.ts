/** The key pair that secrets are encrypted for. Its private key never leaves the host. */
import { createPrivateKey } from 'node:crypto';
import { dirname } from 'node:path';
import { createDisk, errno, quietly, readTextOrNull, removeStrayTmp, tmpName } from '../../base/files.ts';
import { ClusterError } from '../../errors.ts';
import { createKeyPair, type KeyPair, keyPairOf } from './seal.ts';

/** Throws ClusterError 'refused' if the key is missing or damaged. */
export function readHostKey(keyFile: string | undefined): KeyPair {
  if (keyFile === undefined) throw new ClusterError('refused', 'this host does not support secrets');
  try {
    return keyPairOf(createPrivateKey(readTextOrNull(keyFile) ?? ''));
  } catch (cause) {
    const next = 'restore that file, or delete it, remove the node from the cluster and join it again';
    throw new ClusterError('refused', `the host key ${keyFile} is missing or damaged`, { next }, cause);
  }
}

/** Creates the key if it is missing, and never replaces one. Throws errno errors, and like `readHostKey`. */
export function ensureHostKey(keyFile: string | undefined): KeyPair {
  if (keyFile !== undefined && readTextOrNull(keyFile) === null) createHostKey(keyFile);
  return readHostKey(keyFile);
}

function createHostKey(keyFile: string): void {
  // The guard's own disk makes files readable for the daemon.
  const disk = createDisk();
  const dir = dirname(keyFile);
  const tmp = tmpName(keyFile);
  disk.mkdir(dir);
  disk.fsyncDir(dirname(dir));
  removeStrayTmp(dir);
  try {
    disk.create(tmp, createKeyPair().privateKey.export({ format: 'pem', type: 'pkcs8' }), 0o600);
    // Unlike a rename, a link fails if the request of another service has just created the key.
    disk.link(tmp, keyFile);
  } catch (error) {
    if (errno(error) !== 'EEXIST') throw error;
  } finally {
    quietly(() => disk.unlink(tmp));
  }
  disk.fsyncDir(dir);
}
