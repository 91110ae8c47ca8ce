/** Loads the functions with which a version packs, stores and reads the releases of services. */
import { existsSync } from 'node:fs';
import { basename, join } from 'node:path';

export type Storage = typeof import('../../../src/guard/service/releases/import.ts') &
  typeof import('../../../src/guard/trial/release-integrity.ts') &
  typeof import('../../../src/project/image/pack-image.ts') &
  typeof import('../../../src/project/manifest/manifest.ts') &
  typeof import('../../../src/release/exchange.ts') &
  typeof import('../../../src/release/hash.ts') &
  typeof import('../../../src/release/incoming.ts') &
  typeof import('../../../src/release/layers.ts') &
  typeof import('../../../src/release/prune.ts') &
  typeof import('../../../src/release/receive.ts') &
  typeof import('../../../src/release/stored-list.ts') &
  typeof import('../../../src/release/tree-hash.js') &
  typeof import('../../../src/release/upload.ts') &
  typeof import('../../../src/release/verify.ts') &
  typeof import('../../../src/services/base-directory.ts') &
  typeof import('../../../src/services/testing/service-tree.ts');

const files = [
  'guard/service/releases/import.ts',
  'guard/trial/release-integrity.ts',
  'project/image/pack-image.ts',
  'project/manifest/manifest.ts',
  'release/exchange.ts',
  'release/hash.ts',
  'release/incoming.ts',
  'release/layers.ts',
  'release/prune.ts',
  'release/receive.ts',
  'release/stored-list.ts',
  'release/tree-hash.js',
  'release/upload.ts',
  'release/verify.ts',
  'services/base-directory.ts',
  'services/testing/service-tree.ts',
];

/** Up to 0.8.0, some of the files lay one folder higher. */
function locate(root: string, file: string): string {
  const path = join(root, 'src', file);
  return existsSync(path) ? path : join(path, '../..', basename(path));
}

/** `root` contains the version's src/. Throws if it lacks one of the files. */
export async function loadStorage(root: string): Promise<Storage> {
  return Object.assign({}, ...(await Promise.all(files.map((file) => import(locate(root, file))))));
}
