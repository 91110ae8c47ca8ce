/** Starts the server of any engine. */
import type { Engine } from '../../services/databases.ts';
import { startWatchedServer } from '../postgres/collations/watch.ts';
import type { DatabaseServer, ServerOptions } from './program.ts';
import { startRedis } from './redis.ts';

const starters = { postgres: startWatchedServer, redis: startRedis };

/** Creates the database if there is none, and returns when it accepts connections. Throws ClusterError or errno errors. */
export const startDatabase = ({ kind }: Engine, state: string, options: ServerOptions): Promise<DatabaseServer> =>
  starters[kind](state, options);
