/** Hashes the releases of each service every hour, as `claudecluster-verify@.timer` does on an installed host. */
import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { createDisk } from '../../base/files.ts';
import { setNice } from '../../base/priority.ts';
import { hashNeededReleases } from '../../guard/service/releases/verify.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import { verifyRelease } from '../../release/verify.ts';
import { childArgv } from './control.ts';
import { servicePaths } from './layout.ts';

const hourMs = 3_600_000;
/** The idle scheduling policy also selects the idle I/O class. */
const idle = ['/usr/bin/chrt', '--idle', '0'] as const;

/**
 * Returns a poll, which starts `hash` for at most one service. Each service has a random time in the hour, so that
 * services and nodes do not read at once. `hash` must not reject.
 */
export function createHashSchedule(clock: Clock, hash: (service: string) => Promise<void>) {
  const dueMs = new Map<string, number>();
  let isBusy = false;
  const firstMs = (): number => clock.nowMs() + (Number.parseInt(clock.randomId(4), 16) / 2 ** 32) * hourMs;
  return (services: Iterable<string>): void => {
    for (const service of services) {
      const atMs = dueMs.get(service) ?? firstMs();
      const starts = !isBusy && clock.nowMs() >= atMs;
      dueMs.set(service, starts ? clock.nowMs() + hourMs : atMs);
      if (!starts) continue;
      isBusy = true;
      void hash(service).finally(() => {
        isBusy = false;
      });
    }
  };
}

interface HashDeps {
  /** The node's base directory. */
  base: string;
  clock: Clock;
  logger: Logger;
}

/** Runs `hashService` in a process of idle priority, which `signal` ends. Never rejects. */
export async function hashInBackground(
  { base, program, logger, signal }: HashDeps & { program: readonly string[]; signal: AbortSignal },
  service: string,
): Promise<void> {
  if (!existsSync(servicePaths(base, service).base)) return;
  const [file = '', ...args] = [...(existsSync(idle[0]) ? idle : []), ...childArgv(base, program), '--hash', service];
  await new Promise((resolve, reject) => {
    const child = spawn(file, args, { detached: true, stdio: ['ignore', 'ignore', 'inherit'], signal });
    child.once('error', reject).once('exit', resolve);
    if (child.pid !== undefined) setNice(child.pid, 19);
  }).catch((thrown: unknown) => {
    if (!signal.aborted) logger.warn({ service, seen: String(thrown) }, 'cannot hash the releases of a service');
  });
}

/** Hashes the installed release and the rollback targets, and marks the damaged ones. */
export async function hashService({ base: nodeBase, clock, logger }: HashDeps, service: string): Promise<void> {
  const { base } = servicePaths(nodeBase, service);
  const releases = { hash: (release: string) => verifyRelease(base, release) };
  for (const line of await hashNeededReleases({ base, clock, disk: createDisk(), releases }))
    logger.error({ service }, line);
}
