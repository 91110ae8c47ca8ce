/** Compares a service's databases through their relayed ports and through their Unix sockets. */
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { writeShop } from '../scripts/lib/shop.ts';
import { redisSocket } from '../src/sandbox/databases/redis.ts';
import { redis, rootOf } from '../src/services/databases.ts';
import { cliOk } from '../test/support/cli.ts';
import { startDevCluster, stopDevCluster } from '../test/support/dev-cluster.ts';
import type { Benchmark, Figure } from './harness.ts';

/** The commands are lines for a shell that has the service's variables. */
interface Load {
  name: string;
  what: string;
  command(clients: number): string;
  /** The last arguments of the command. */
  relay: string;
  socket: string;
  /** Finds the requests per second in the output. */
  rate: RegExp;
}

const loads: Load[] = [
  {
    name: 'postgres',
    what: '`pgbench -S`',
    command: (clients) => `pgbench --select-only --no-vacuum --time 2 --client ${clients}`,
    relay: '"$DATABASE_URL"',
    socket: 'postgresql:///app',
    rate: /^tps = ([\d.]+)/m,
  },
  {
    name: 'redis',
    what: '`redis-benchmark -t get`',
    // The socket's whole path may be too long.
    command: (clients) =>
      `cd "${rootOf(redis, '$STATE_DIRECTORY')}" && ` +
      `redis-benchmark --csv -t get -n 30000 -c ${clients} -a "$CLAUDECLUSTER_REDIS_PASSWORD"`,
    relay: '-h "$CLAUDECLUSTER_REDIS_HOST" -p "$CLAUDECLUSTER_REDIS_PORT"',
    socket: `-s ${redisSocket}`,
    rate: /^"GET","([\d.]+)"/m,
  },
];

const manyClients = 8;

const figuresOf = ({ name, what }: Load): [string, Figure][] => [
  [`${name}Delay`, { what: `${what}, one client: time that the relay adds to a query`, unit: 'µs', published: true }],
  [`${name}Relay`, { what: `${what}, ${manyClients} clients, relay`, unit: 'queries/s', published: true }],
  [`${name}Socket`, { what: `${what}, ${manyClients} clients, socket`, unit: 'queries/s', published: true }],
];

export const relay: Benchmark = {
  name: 'relay',
  title: "the smallest queries to a service's PostgreSQL and Redis, through the relay and through the socket",
  runs: 5,
  figures: Object.fromEntries(loads.flatMap(figuresOf)),
  async open(bench) {
    const dir = join(bench.dir, 'cluster');
    bench.defer(() => stopDevCluster(dir));
    const { config } = await startDevCluster({ nodes: 1, dir, signal: bench.signal });
    const options = { config, signal: bench.signal, timeoutMs: 180_000 };
    const project = join(bench.dir, 'shop');
    writeShop(project, { version: '1.0.0', soakMs: 0, database: true });
    appendFileSync(join(project, 'claudecluster.yaml'), 'redis: true\n');
    await cliOk(['deploy', project, '--yes'], options);
    await cliOk(['run', 'shop', '--', 'pgbench', '--initialize', '--quiet'], options);

    const rateOf = async (load: Load, clients: number, way: 'relay' | 'socket'): Promise<number> => {
      const { stdout } = await cliOk(
        ['run', 'shop', '--', 'sh', '-c', `${load.command(clients)} ${load[way]}`],
        options,
      );
      return Number(load.rate.exec(stdout)?.[1]);
    };
    return async () => {
      const figures: Record<string, number> = {};
      for (const load of loads) {
        const relayed = await rateOf(load, 1, 'relay');
        const direct = await rateOf(load, 1, 'socket');
        figures[`${load.name}Delay`] = 1e6 / relayed - 1e6 / direct;
        figures[`${load.name}Relay`] = await rateOf(load, manyClients, 'relay');
        figures[`${load.name}Socket`] = await rateOf(load, manyClients, 'socket');
      }
      return figures;
    };
  },
};
