/** `node store-layers.ts SOURCE DIR` stores a service of each kind in DIR, with the code of the release in SOURCE. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { kinds, storeLayered } from '../support/layered.ts';
import { loadStorage } from '../support/storage.ts';

const [source = '', dir = ''] = process.argv.slice(2);
const code = await loadStorage(source);
for (const { kind, pack } of kinds) {
  const base = join(dir, kind, 'shop');
  mkdirSync(join(dir, kind), { recursive: true });
  code.createServiceBase(base);
  using packed = await pack(code, '1.0.0');
  await storeLayered(base, packed, code);
}
