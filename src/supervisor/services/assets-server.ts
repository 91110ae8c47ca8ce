/** Runs the assets server of one node while it keeps assets, as claudecluster-assets.service does on an installed host. */
import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { createQueue } from '../../base/queue.ts';
import { createDirectories } from '../../guard/proxy/files.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import { assetsRoot, assetsSocket, keepsAssets } from '../../services/assets.ts';
import { type Launched, launch } from './launch.ts';
import { proxyPaths, supervisorPaths } from './layout.ts';

export interface AssetsServer {
  /** Starts or stops it to match the kept assets. It waits for one attempt, and never rejects. */
  follow(): Promise<void>;
  close(): Promise<void>;
}

interface AssetsServerDeps {
  /** The node's base directory. */
  base: string;
  /** The arguments that start the file server. */
  argv(): string[];
  clock: Clock;
  logger: Logger;
  env: Record<string, string>;
}

const startMs = 5_000;
const stopMs = 2_000;
const restartMs = 1_000;

export function createAssetsServer({ base, argv, clock, logger, env }: AssetsServerDeps): AssetsServer {
  const paths = proxyPaths(base);
  const [root, socket] = [assetsRoot(paths.services), join(paths.dir, assetsSocket)];
  const closed = new AbortController();
  const changes = createQueue();
  let running: Launched | null = null;

  const start = async (): Promise<void> => {
    createDirectories(paths);
    rmSync(socket, { force: true });
    const launched = launch({
      // The whole path may be too long for a socket.
      argv: [...argv(), 'assets', root, assetsSocket],
      ...{ cwd: paths.dir, env, limits: {}, mark: supervisorPaths(base).assetsMark, clock },
      onLines: (lines) => logger.info({ lines }, 'assets server'),
    });
    running = launched;
    void launched.exited.then(async (exit) => {
      if (running !== launched) return;
      running = null;
      logger.error({ ...exit }, 'the assets server has ended; starting it again');
      await clock.sleep(restartMs, closed.signal);
      await follow();
    });
    const untilMs = clock.nowMs() + startMs;
    while (running === launched && !existsSync(socket) && clock.nowMs() < untilMs) await clock.sleep(20);
  };

  const apply = async (): Promise<void> => {
    if (!closed.signal.aborted && keepsAssets(root)) return running === null ? start() : undefined;
    const ending = running;
    running = null;
    await ending?.end(() => stopMs);
  };

  const follow = (): Promise<void> =>
    changes
      .run(apply)
      .catch((thrown: unknown) => logger.error({ seen: String(thrown) }, 'cannot start the assets server'));

  return {
    follow,
    close() {
      closed.abort();
      return follow();
    },
  };
}
