/** Writes restic's format directly: a repository whose key is cheap to derive, and files that restic would not write. */
import { createCipheriv, createHash, randomBytes, scryptSync } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

export interface ForgedNode {
  name: string;
  type: 'file' | 'dir' | 'symlink';
  linktarget?: string;
  nodes?: ForgedNode[];
}

const sha256 = (data: Buffer | string): string => createHash('sha256').update(data).digest('hex');
const littleEndian = (bytes: Iterable<number>): bigint =>
  BigInt(`0x${Buffer.from([...bytes].reverse()).toString('hex')}`);

/** AES-256-CTR with Poly1305-AES. */
function encrypt(key: Buffer, value: object): Buffer {
  const nonce = randomBytes(16);
  const data = createCipheriv('aes-256-ctr', key.subarray(0, 32), nonce).update(JSON.stringify(value));
  const r = littleEndian(key.subarray(48)) & 0x0ffffffc0ffffffc0ffffffc0fffffffn;
  let sum = 0n;
  for (let at = 0; at < data.length; at += 16) {
    sum = ((sum + littleEndian([...data.subarray(at, at + 16), 1])) * r) % (2n ** 130n - 5n);
  }
  sum += littleEndian(createCipheriv('aes-128-ecb', key.subarray(32, 48), null).update(nonce));
  const mac = Buffer.from(BigInt.asUintN(128, sum).toString(16).padStart(32, '0'), 'hex').reverse();
  return Buffer.concat([nonce, data, mac]);
}

export function forgeRepository(dir: string, password: string) {
  const [master, salt, cost] = [randomBytes(64), randomBytes(64), { N: 128, r: 1, p: 1 }];
  const store = (kind: string, data: Buffer | string): string => {
    const id = sha256(data);
    const path = join(dir, kind, kind === 'data' ? id.slice(0, 2) : '', id);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, data);
    return id;
  };
  const part = (from: number, to: number): string => master.toString('base64', from, to);
  const sealed = encrypt(scryptSync(password, salt, 64, cost), {
    encrypt: part(0, 32),
    mac: { k: part(32, 48), r: part(48, 64) },
  });
  store(
    'keys',
    JSON.stringify({ kdf: 'scrypt', ...cost, salt: salt.toString('base64'), data: sealed.toString('base64') }),
  );
  writeFileSync(
    join(dir, 'config'),
    encrypt(master, { version: 2, id: sha256(salt), chunker_polynomial: '3da3358b4dc173' }),
  );
  const storeTree = (given: ForgedNode[]): string => {
    const tree = {
      nodes: given.map(({ nodes, ...node }) => ({ ...node, mode: 0o700, subtree: nodes && storeTree(nodes) })),
    };
    const [id, pack] = [sha256(JSON.stringify(tree)), encrypt(master, tree)];
    const blobs = [{ id, type: 'tree', offset: 0, length: pack.length }];
    store('index', encrypt(master, { packs: [{ id: store('data', pack), blobs }] }));
    return id;
  };
  return {
    addLock: (lock: { time: Date; exclusive: boolean; hostname: string; pid: number }): string =>
      store('locks', encrypt(master, lock)),
    addSnapshot: (nodes: ForgedNode[]): string =>
      store('snapshots', encrypt(master, { time: new Date(0), tree: storeTree(nodes), paths: ['/'] })),
  };
}
