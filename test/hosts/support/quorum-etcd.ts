import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { QuorumProduct } from './quorum-rig.ts';

export const etcd: QuorumProduct = {
  example: 'etcd',
  client: new URL('quorum-etcd-client.js', import.meta.url),
  readyS: 20,
  spoil(dir) {
    const start = join(dir, 'bin/start');
    writeFileSync(start, readFileSync(start, 'utf8').replace('exec etcd', 'exec etcd --election-timeout 1'));
  },
  stepDown: (leader, successor) =>
    leader.ok(['env', 'PORT=2479', '/var/lib/claudecluster/services/kv/dist/bin/step-down', successor.name]),
};
