/** Keeps the database of a service running, as its unit does on an installed host. */

import { errno } from '../../base/files.ts';
import { createQueue } from '../../base/queue.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import { startRelay } from '../../sandbox/databases/relay.ts';
import { type RunningDatabase, startDatabase } from '../../sandbox/databases/start.ts';
import {
  type DatabaseAccess,
  type DatabaseRunner,
  openAccess,
  passwordsOf,
  storePassword,
} from '../../services/database-access.ts';
import { type Engine, hasFiles } from '../../services/databases.ts';
import { releasePort } from '../../services/port-claims.ts';
import { collationMarkIn } from '../../services/postgres.ts';
import { markVariable } from '../../services/process-tracking.ts';
import type { ServicePaths } from './layout.ts';
import { assignPort, claimOf } from './ports.ts';

interface DatabaseDeps {
  nodeBase: string;
  service: string;
  paths: ServicePaths;
  clock: Clock;
  logger: Logger;
  env: Record<string, string>;
  /** The host has had its files, and they are gone. */
  isMissing(): boolean;
  /** Adds its output to the service's log. */
  log(lines: string[]): void;
}

const restartMs = 2_000;

export function createSupervisedDatabase(engine: Engine, deps: DatabaseDeps): DatabaseRunner {
  const { nodeBase, service, paths, clock, logger, env } = deps;
  const changes = createQueue();
  let server: RunningDatabase | null = null;
  let wanted = new AbortController();
  let access: DatabaseAccess | undefined;
  let freePort = (): void => {};

  const name = `${service}/${engine.field}`;
  const [claims] = claimOf(nodeBase, name);
  const holder = {
    claim: () => assignPort(nodeBase, name, clock),
    release: (port: number) => releasePort(claims, port),
    log: (text: string) => logger.warn({}, text),
    async hold(port: number): Promise<boolean> {
      try {
        freePort();
        freePort = await startRelay({ port }, () => changes.run(async () => server?.endpoint()));
        return true;
      } catch (thrown) {
        if (errno(thrown) === 'EADDRINUSE') return false;
        throw thrown;
      }
    },
  };
  const fail = (thrown: unknown): Promise<never> => Promise.reject(asClusterError(thrown, 'disk'));

  const start = (signal: AbortSignal): Promise<void> =>
    changes.run(async () => {
      if (server !== null || signal.aborted) return;
      if (deps.isMissing()) throw new ClusterError('refused', `the files of the ${engine.noun} are missing`);
      access ??= await openAccess(engine, paths.base, holder).catch(fail);
      server = await startDatabase(engine, paths.state, {
        access,
        signal,
        collationMark: collationMarkIn(paths.base),
        env: { ...env, [markVariable]: `${paths.base}/${engine.kind}` },
        onLines(lines) {
          logger.info({ lines }, engine.product);
          deps.log(lines);
        },
      }).catch(fail);
      void server?.exited.then(() => restart(signal));
    });
  const restart = async (signal: AbortSignal): Promise<void> => {
    server = null;
    while (server === null && !signal.aborted) {
      await clock.sleep(restartMs, signal);
      if (!hasFiles(engine, paths.state) && !deps.isMissing()) return;
      await start(signal).catch((thrown: unknown) =>
        logger.error({ seen: String(thrown) }, `no ${engine.noun}; retrying`),
      );
    }
  };

  return {
    start: () => start(wanted.signal),
    access: () => access,
    changeAccess: (changed) =>
      changes
        .run(async () => {
          storePassword(engine, paths.base, changed.password);
          access &&= changed;
          await server?.accept(passwordsOf(changed));
        })
        .catch(fail),
    stop() {
      wanted.abort();
      wanted = new AbortController();
      return changes.run(async () => {
        // A server that has crashed has ended too.
        await server?.stop().catch(() => {});
        freePort();
        access = undefined;
      });
    },
  };
}
