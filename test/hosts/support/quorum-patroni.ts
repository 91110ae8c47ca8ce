import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Host } from './host.ts';
import { deployExample, type QuorumProduct } from './quorum-rig.ts';

const secrets = {
  PATRONI_SUPERUSER_PASSWORD: 'superuser-secret',
  PATRONI_REPLICATION_PASSWORD: '1/replication@secret:#',
  PATRONI_RESTAPI_PASSWORD: '2 "api" $secret',
};

export const patroni: QuorumProduct = {
  example: 'patroni',
  also: ['patroni', 'postgresql', 'python3-etcd', 'jq'],
  secrets,
  client: new URL('quorum-patroni-client.js', import.meta.url),
  readyS: 60,
  /** PostgreSQL runs and is healthy, but the primary refuses to replicate to it. */
  spoil(dir) {
    const start = join(dir, 'bin/start');
    writeFileSync(start, readFileSync(start, 'utf8').replace('=replicator', '=stranger'));
  },
  async prepare(hosts) {
    await Promise.all(hosts.map((host) => host.ok(['sh', '-c', 'pg_dropcluster --stop $(ls /etc/postgresql) main'])));
    await deployExample(hosts[0] as Host, 'etcd');
  },
  stepDown: (leader) =>
    leader.ok([
      'env',
      `CLAUDECLUSTER_NODE=${leader.name}`,
      `PATRONI_RESTAPI_PASSWORD=${secrets.PATRONI_RESTAPI_PASSWORD}`,
      '/var/lib/claudecluster/services/postgres/dist/bin/step-down',
    ]),
};
