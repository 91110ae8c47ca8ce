import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { QuorumProduct } from './quorum-rig.ts';

export const nats: QuorumProduct = {
  example: 'nats',
  also: ['nats-server', 'jq'],
  secrets: { APP_PASSWORD: '1 "app" $secret', ROUTE_PASSWORD: '2/route@secret:#' },
  client: new URL('quorum-nats-client.js', import.meta.url),
  readyS: 30,
  /** The server runs and is healthy, but the others refuse its routes. */
  spoil(dir) {
    const config = join(dir, 'nats.conf');
    writeFileSync(config, readFileSync(config, 'utf8').replace('name: nats', 'name: other'));
  },
  async prepare(hosts) {
    await Promise.all(hosts.map((host) => host.ok(['systemctl', 'disable', '--now', 'nats-server'])));
  },
};
