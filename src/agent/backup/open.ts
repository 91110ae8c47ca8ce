/**
 * Decrypts a backup into an etcd snapshot. This runs on the machine with the private key, outside the cluster.
 */
import { createReadStream, existsSync } from 'node:fs';
import { unsealChunks } from '../../base/sealed.ts';
import { readPemFile } from '../../base/user-text.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { writeSnapshotFile } from './files.ts';
import { readSnapshot } from './verify.ts';

/** `to` must not exist. Throws ClusterError 'refused' or 'verify-failed'. */
export async function openBackup(file: string, keyFile: string, to: string): Promise<void> {
  if (existsSync(to))
    throw new ClusterError('refused', `${to} already exists`, { next: 'choose another file with --to FILE' });
  // Open the source only when it is read. An earlier stream error would have no listener.
  async function* decrypted(): AsyncIterable<Uint8Array> {
    const key = readPemFile(keyFile);
    yield* unsealChunks(createReadStream(file), key);
  }
  try {
    await writeSnapshotFile(to, decrypted(), async (partial) => {
      const { broken } = await readSnapshot(partial);
      if (broken !== '') throw new Error(broken);
    });
  } catch (thrown) {
    const seen = asClusterError(thrown).message;
    const wanted = 'an intact encrypted backup and the matching private key';
    throw new ClusterError('verify-failed', `${file} cannot be opened`, { seen, wanted }, thrown);
  }
}
