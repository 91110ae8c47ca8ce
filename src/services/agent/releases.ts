/**
 * Moves the releases of services between nodes. The daemon receives a release in the service's inbox, and the host
 * imports it from there. Hashing yields to the event loop, so heartbeats continue.
 */
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { errorLine } from '../../base/process-output.ts';
import { isServiceName } from '../../base/service-names.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { InstanceSummary } from '../../ports/services.ts';
import type { OpenPipe, Transfer } from '../../ports/transfer.ts';
import { purgeStale } from '../../release/cleanup.ts';
import { removeManifest } from '../../release/hash.ts';
import { findIntactRelease } from '../../release/install.ts';
import { removeDirectory } from '../../release/prune.ts';
import { stageRelease } from '../../release/stage.ts';
import { releasePath, verifyRelease } from '../../release/store.ts';
import { finishPush, type ServedRelease, type ServeOptions, serveRelease } from '../../release/transfer.ts';
import { removeTree } from '../../release/tree.ts';
import { readDamage } from '../../trial/release-integrity.ts';
import { readInstalled } from '../../trial/trial-view.ts';
import { emptyRelease } from '../base.ts';
import type { ServiceHost } from '../service-host.ts';
import { readSpec } from '../spec.ts';
import type { Handlers } from './commands.ts';

export interface ServiceTransfersDeps {
  host: Pick<ServiceHost, 'names' | 'baseOf' | 'inboxOf' | 'request'>;
  /** The directory that contains all inboxes. */
  inboxes: string;
  transfer: Transfer;
  clock: Clock;
  logger: Logger;
  reserveBytes: number | undefined;
  pushBytesMax: number | undefined;
  transfersWith(service: string, from: { nodeId: string; address: string }): OpenPipe;
  /** Throws ClusterError 'refused' if this host cannot run services. */
  requireSupport(): void;
}

type ServeRequest = Pick<ServeOptions, 'direction' | 'hash' | 'capabilities' | 'input' | 'output' | 'signal'>;

export interface ServiceTransfers extends Handlers<'inspect' | 'stage'> {
  /** Never rejects. */
  serve(service: string, request: ServeRequest): Promise<ServedRelease>;
  /** Throws as `finishPush`. */
  finishPush(service: string, hash: string): Promise<void>;
  /**
   * Leaves out absent instances with a pushed release that waits for its deployment. The leader would take them for the
   * remains of a removed service.
   */
  withoutUploads(instances: Record<string, InstanceSummary>): Record<string, InstanceSummary>;
  /**
   * Removes the remains of interrupted transfers, and pushed releases of services that were never created. It leaves a
   * service alone for an hour after a transfer. Never rejects.
   */
  cleanUp(exists: (service: string) => Promise<boolean>): Promise<void>;
}

const keepMs = 3_600_000;
const refusedExit = 3;

export function createServiceTransfers(deps: ServiceTransfersDeps): ServiceTransfers {
  const { host, transfer, clock, logger, reserveBytes, pushBytesMax } = deps;
  const startedMs = clock.nowMs();
  const usedMs = new Map<string, number>();
  const uploads = new Set<string>();
  const inTurn = createTurns();
  const isIdle = (service: string): boolean => clock.nowMs() - (usedMs.get(service) ?? startedMs) > keepMs;
  const openInbox = (service: string): { base: string; store: string } => {
    deps.requireSupport();
    usedMs.set(service, clock.nowMs());
    return { base: host.inboxOf(service), store: host.baseOf(service) };
  };

  const importFromInbox = async (service: string, release: string): Promise<void> => {
    const { base, store } = openInbox(service);
    try {
      await host.request(service, { verb: 'import', release });
    } finally {
      // After a failure here, `cleanUp` removes the copy.
      if (base !== store)
        await Promise.allSettled([removeDirectory(releasePath(base, release)), removeManifest(base, release)]);
    }
  };

  const cleanUpOne = async (service: string, exists: (service: string) => Promise<boolean>): Promise<void> => {
    const [inbox, base] = [join(deps.inboxes, service), host.baseOf(service)];
    const installed = readInstalled(base);
    const isOrphan = (installed ?? emptyRelease) === emptyRelease && isIdle(service) && !(await exists(service));
    if (!isIdle(service)) return;
    usedMs.delete(service);
    uploads.delete(service);
    if (inbox !== base || (isOrphan && installed === null)) await removeTree(inbox);
    else await purgeStale(inbox, { reserveBytes });
    // Only `services remove` deletes data, which an earlier service of this name may have left.
    if (isOrphan && installed !== null) await host.request(service, { verb: 'remove', keepData: true });
  };

  return {
    async inspect(service, { release }) {
      const { version, path, totalBytes, inodes } = await verifyRelease(host.baseOf(service), release);
      const spec = readSpec(path);
      if (spec !== null) return { version, spec, sizeBytes: totalBytes, inodes };
      throw new ClusterError('not-found', `${service} has no such release`, {
        next: `claudecluster services show ${service}`,
      });
    },
    stage: (service, { release: hash, from, timeoutMs }, signal) =>
      inTurn(`${service}/${hash}`, async () => {
        const where = openInbox(service);
        // Only an import clears the guard's mark on a damaged release.
        const isMarked = readDamage(where.store).some((one) => one.release === hash);
        if (!isMarked && (await findIntactRelease(where.store, hash)) !== null) return { bytesTransferred: 0 };
        const channel = { transfer, openPipe: deps.transfersWith(service, from), timeoutMs, ...(signal && { signal }) };
        const { bytesTransferred } = await stageRelease({ ...where, ...channel, hash, reserveBytes });
        await importFromInbox(service, hash);
        return { bytesTransferred };
      }),
    async serve(service, request) {
      try {
        if (request.direction === 'pull') uploads.delete(service);
        else uploads.add(service);
        const where = request.direction === 'pull' ? { base: host.baseOf(service) } : openInbox(service);
        return await serveRelease({ ...request, ...where, transfer, reserveBytes, pushBytesMax });
      } catch (thrown) {
        request.input.on('error', () => {});
        request.output.on('error', () => {}).end();
        return { exitCode: refusedExit, stderr: errorLine(asClusterError(thrown, 'disk')) };
      }
    },
    finishPush: (service, hash) =>
      inTurn(`${service}/${hash}`, async () => {
        await finishPush(openInbox(service).base, hash, pushBytesMax);
        await importFromInbox(service, hash);
      }),
    withoutUploads(instances) {
      for (const service of uploads) if ((instances[service]?.state ?? 'absent') !== 'absent') uploads.delete(service);
      return Object.fromEntries(Object.entries(instances).filter(([service]) => !uploads.has(service)));
    },
    async cleanUp(exists) {
      const warn = (thrown: unknown): void =>
        logger.warn({ error: asClusterError(thrown).message }, 'cannot clean up the releases of a service');
      try {
        const inboxes = (await readdir(deps.inboxes).catch(() => [])).filter(isServiceName);
        for (const service of new Set([...inboxes, ...host.names()])) await cleanUpOne(service, exists).catch(warn);
      } catch (thrown) {
        warn(thrown);
      }
    },
  };
}

/** Runs work with the same key in order, so that one import does not delete the inbox copy of another. */
function createTurns(): <T>(key: string, work: () => Promise<T>) => Promise<T> {
  const last = new Map<string, Promise<unknown>>();
  return (key, work) => {
    const mine = (last.get(key) ?? Promise.resolve()).then(work, work);
    last.set(key, mine);
    return mine.finally(() => {
      if (last.get(key) === mine) last.delete(key);
    });
  };
}
