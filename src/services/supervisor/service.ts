/** One service in the service supervisor: connects its runner, its request queue and its watcher to the guard. */
import { existsSync, statfsSync } from 'node:fs';
import { readBootId } from '../../base/boot.ts';
import { createDisk, quietly, readTextOrNull } from '../../base/files.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import { prune, removeDirectory } from '../../release/prune.ts';
import { verifyRelease } from '../../release/store.ts';
import { envFacts } from '../env-file.ts';
import type { ServiceGuardDeps, ServiceUnit } from '../guard/deps.ts';
import { applyRequest } from '../guard/requests.ts';
import { afterExit } from '../guard/start.ts';
import { watchTrial } from '../guard/watch.ts';
import type { HostRequest } from '../service-host.ts';
import { servicePaths } from './layout.ts';
import { assignPort, findListener } from './ports.ts';
import { recordedFamily } from './processes.ts';
import { Runner } from './runner.ts';

export interface SupervisedService {
  runner: Runner;
  /** Continues from the state that an earlier supervisor left on disk. */
  resume(): void;
  request(request: HostRequest, keepReleases: number): Promise<void>;
  close(): Promise<void>;
}

export interface ServiceDeps {
  /** The node's base directory. */
  base: string;
  clock: Clock;
  logger: Logger;
  env: Record<string, string>;
}

export function createSupervisedService(deps: ServiceDeps, service: string): SupervisedService {
  const { clock, env } = deps;
  const logger = deps.logger.child({ service });
  const paths = servicePaths(deps.base, service);
  const { base } = paths;
  const closed = new AbortController();
  let port: number | null = null;
  let keep = 0;
  let queue = Promise.resolve();
  let watching = Promise.resolve();

  const claimPort = (): void => {
    try {
      port ??= assignPort(deps.base, service, clock);
    } catch (thrown) {
      throw asClusterError(thrown, 'disk');
    }
  };
  const unit: ServiceUnit = {
    restart: async () => runner.restart(),
    async watch() {
      watching = watching
        .then(() => watchTrial(guard, { signal: closed.signal, log: (line) => logger.warn({}, line) }))
        .catch((thrown: unknown) => logger.error({ seen: String(thrown) }, 'the deadline watcher failed'));
    },
    logTail: (release) => runner.logTail(release),
    readNote: () => readTextOrNull(paths.note),
    portOf: (spec) => (spec.port === null ? null : port),
    facts: (spec) => ({
      ...envFacts(paths.envFile, spec.requires, spec.env),
      diskFull: isDiskFull(base),
      portTaken: spec.port !== null && port !== null && findListener(recordedFamily(paths), port).owner === 'other',
    }),
  };
  const verify = (hash: string) => verifyRelease(base, hash);
  const guard: ServiceGuardDeps = {
    base,
    service,
    clock,
    unit,
    bootId: readBootId(),
    disk: createDisk(),
    releases: {
      verify,
      // The daemon fetches releases directly into the base directory.
      import: verify,
      prune: (protect) => prune(base, keep, protect),
      removeAll: async () => existsSync(base) && removeDirectory(base),
    },
  };
  const runner = new Runner({ guard, paths, logger, env, port: () => port });

  return {
    runner,
    resume() {
      quietly(claimPort);
      afterExit(guard, { how: 'by-hand', exitCode: null, signal: 'SIGKILL' });
      runner.restart();
      void unit.watch();
    },
    request(request, keepReleases) {
      const done = queue.then(() => {
        if (closed.signal.aborted) throw new ClusterError('unavailable', 'the service supervisor is stopping');
        keep = keepReleases;
        if (request.verb === 'activate') claimPort();
        return applyRequest(guard, request);
      });
      queue = done.catch(() => {});
      return done;
    },
    async close() {
      closed.abort();
      await Promise.all([runner.close(), queue, watching]);
    },
  };
}

function isDiskFull(dir: string): boolean {
  const { bavail, bsize, files, ffree } = statfsSync(dir);
  return bavail * bsize < 1024 * 1024 || (files > 0 && ffree < 16);
}
