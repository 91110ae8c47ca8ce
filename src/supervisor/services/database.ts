/** Keeps the database of a service running, as its unit does on an installed host. */
import { createQueue } from '../../base/queue.ts';
import { asClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import { type Server, startServer } from '../../sandbox/postgres/server.ts';
import { type DatabaseRunner, hasDatabase } from '../../services/postgres.ts';
import { markVariable } from '../../services/process-tracking.ts';
import type { ServicePaths } from './layout.ts';

interface DatabaseDeps {
  paths: ServicePaths;
  clock: Clock;
  logger: Logger;
  env: Record<string, string>;
}

const restartMs = 2_000;

export function createSupervisedDatabase({ paths, clock, logger, env }: DatabaseDeps): DatabaseRunner {
  const changes = createQueue();
  let server: Server | null = null;
  let wanted = new AbortController();

  const start = (signal: AbortSignal): Promise<void> =>
    changes.run(async () => {
      if (server !== null || signal.aborted) return;
      server = await startServer(paths.state, {
        signal,
        env: { ...env, [markVariable]: `${paths.base}/postgres` },
        onLines: (lines) => logger.info({ lines }, 'PostgreSQL'),
      }).catch((thrown: unknown) => Promise.reject(asClusterError(thrown, 'disk')));
      void server?.exited.then(() => restart(signal));
    });
  const restart = async (signal: AbortSignal): Promise<void> => {
    server = null;
    while (server === null && !signal.aborted) {
      await clock.sleep(restartMs, signal);
      if (!hasDatabase(paths.state)) return;
      await start(signal).catch((thrown: unknown) => logger.error({ seen: String(thrown) }, 'no database; retrying'));
    }
  };

  return {
    start: () => start(wanted.signal),
    stop() {
      wanted.abort();
      wanted = new AbortController();
      // A server that has crashed has ended too.
      return changes.run(async () => server?.stop().catch(() => {}));
    },
  };
}
