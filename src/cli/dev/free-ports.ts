/** Chooses the ports of the daemons and etcd members of a local cluster. */
import { createServer, type Server } from 'node:net';
import { ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import { reservePort } from '../../supervisor/services/port-reservations.ts';

/** Below Linux's ephemeral range (from 32768), so that no outgoing connection takes a chosen port. */
const firstPort = 20_000;
const portLimit = 32_000;

/** Reserves `count` distinct free ports for as long as `dir` exists. Throws ClusterError 'unavailable'. */
export async function reserveFreePorts(dir: string, count: number, clock: Clock): Promise<number[]> {
  const held = new Map<number, Server>();
  try {
    for (let tries = 0; held.size < count; tries++) {
      if (tries > 50 * count) {
        throw new ClusterError('unavailable', `cannot find ${count} free ports on 127.0.0.1`, {
          seen: `found ${held.size} between ${firstPort} and ${portLimit - 1}`,
        });
      }
      const port = firstPort + (Number.parseInt(clock.randomId(4), 16) % (portLimit - firstPort));
      // The reservation comes first, because the probe itself would keep another cluster from listening.
      const server = held.has(port) || !reservePort(dir, port) ? null : await bind(port);
      if (server) held.set(port, server);
    }
    return [...held.keys()];
  } finally {
    await Promise.all([...held.values()].map((server) => new Promise((done) => server.close(done))));
  }
}

function bind(port: number): Promise<Server | null> {
  return new Promise((done) => {
    const server = createServer();
    server.once('error', () => done(null));
    server.listen({ host: '127.0.0.1', port, exclusive: true }, () => done(server));
  });
}
