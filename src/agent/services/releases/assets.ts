/** Tells the host when to publish `assets`, and when to delete old ones. guard/assets/ does the work. */

import { existsSync } from 'node:fs';
import { asClusterError } from '../../../errors.ts';
import { specOf } from '../../../guard/service/files.ts';
import { readInstalled } from '../../../guard/trial/trial-view.ts';
import type { Clock } from '../../../ports/clock.ts';
import { readDiskSpace } from '../../../release/disk-space.ts';
import { assetsBeside, assetsOf, unusedAssetBytes } from '../../../services/assets.ts';
import type { ServiceHost } from '../../../services/service-host.ts';

export interface HostAssets {
  /** Returns when the proxy serves the assets of a release that the host has. Throws ClusterError. */
  publish(service: string, release: string): Promise<void>;
  /** Deletes unused ones that take the disk's reserve, and once an hour those that have expired. Throws ClusterError. */
  expire(service: string): Promise<void>;
  /** If `work` fails for the disk, deletes the unused assets of all services. If there were any, it then runs `again`. */
  withRoom<T>(work: () => Promise<T>, again?: () => Promise<T>): Promise<T>;
}

interface HostAssetsDeps {
  host: Pick<ServiceHost, 'names' | 'baseOf' | 'request'>;
  clock: Pick<Clock, 'nowMs'>;
  reserveBytes: number | undefined;
}

/** Each request starts root's helper. */
const expireEveryMs = 3_600_000;

export function createHostAssets({ host, clock, reserveBytes }: HostAssetsDeps): HostAssets {
  const dueMs = new Map<string, number>();
  const rootOf = (service: string): string => assetsBeside(host.baseOf(service));
  const unusedBytes = (service: string): number => unusedAssetBytes(rootOf(service), service);
  /** A service without assets causes no request. */
  const hasAssets = (service: string, release: string | null): boolean =>
    existsSync(assetsOf(rootOf(service), service)) ||
    (release !== null && specOf(host.baseOf(service), release)?.assets !== undefined);

  const withRoom: HostAssets['withRoom'] = (work, again = work) =>
    work().catch(async (thrown: unknown) => {
      const holders =
        asClusterError(thrown).code === 'disk' ? host.names().filter((name) => unusedBytes(name) > 0) : [];
      if (holders.length === 0) throw thrown;
      for (const name of holders)
        await host.request(name, { verb: 'assets', lackBytes: unusedBytes(name) }).catch(() => {});
      return again();
    });

  return {
    withRoom,
    async publish(service, release) {
      if (hasAssets(service, release)) await withRoom(() => host.request(service, { verb: 'assets', release }));
    },
    async expire(service) {
      if (!hasAssets(service, readInstalled(host.baseOf(service)))) return;
      const space = await readDiskSpace(host.baseOf(service), reserveBytes);
      const lackBytes = Math.min(Math.max(0, space.reserveBytes - space.freeBytes), unusedBytes(service));
      if (lackBytes === 0 && clock.nowMs() < (dueMs.get(service) ?? 0)) return;
      dueMs.set(service, clock.nowMs() + expireEveryMs);
      await host.request(service, { verb: 'assets', lackBytes });
    },
  };
}
