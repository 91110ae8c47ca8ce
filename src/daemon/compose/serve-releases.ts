/** Serves transfers of this node's releases, within the configured disk reserve and push size. */
import { rsync, sandboxedRsync } from '../../adapters/rsync/index.ts';
import { systemClock } from '../../adapters/system-clock.ts';
import { callRootHelper } from '../../agent/systemd/helper-client.ts';
import { isInstalled, type NodeConfig } from '../../config/node.ts';
import type { Transfer } from '../../ports/transfer.ts';
import { type DiskSpace, readDiskSpace } from '../../release/disk-space.ts';
import { holdsRuntime } from '../../release/runtime.ts';
import { handOverRuntime } from '../../release/stage.ts';
import { partialPath, releasePath } from '../../release/store.ts';
import {
  finishPush,
  finishWaitMs,
  type ServedRelease,
  type ServeOptions,
  serveRelease,
} from '../../release/transfer.ts';
import { removeTree } from '../../release/tree.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { rsyncUnits } from '../../systemd/sandboxed-jobs.ts';
import { admitReleases } from '../admit-releases.ts';

export interface OwnReleases {
  /** The serving end of a transfer. Never rejects. */
  serve(request: Omit<ServeOptions, 'transfer' | 'reserveBytes' | 'pushBytesMax'>): Promise<ServedRelease>;
  /** Throws as `finishPush`. */
  finishPush(hash: string): Promise<void>;
  /** Throws ClusterError 'disk'. */
  diskSpace(): Promise<DiskSpace>;
}

type Bounds = Pick<NodeConfig, 'base' | 'own' | 'diskReserveBytes' | 'pushBytesMax' | 'releases'>;

export const transferOf = (config: Bounds): Transfer =>
  isInstalled(config) ? sandboxedRsync(rsyncUnits(hostPaths())) : rsync;

export function composeReleases(config: Bounds): OwnReleases {
  const { base, own, diskReserveBytes: reserveBytes, pushBytesMax } = config;
  const admit = admitReleases(config);
  const transfer = transferOf(config);
  return {
    serve: (request) => {
      const where = request.direction === 'pull' ? { base } : { base: own, store: base };
      return serveRelease({ ...request, ...where, transfer, reserveBytes, pushBytesMax });
    },
    finishPush: async (hash) => {
      const root = { own, run: hostPaths().run, clock: systemClock };
      if (isInstalled(config) && (await holdsRuntime(partialPath(own, hash)))) {
        const signal = AbortSignal.timeout(finishWaitMs);
        const importRuntime = async (runtime: string): Promise<void> =>
          void (await callRootHelper(root, { verb: 'take-in', runtime }));
        return handOverRuntime({ base: own, hash, signal }, importRuntime);
      }
      await finishPush(own, hash, pushBytesMax, admit);
      if (!isInstalled(config)) return;
      try {
        await callRootHelper(root, { verb: 'take-in', release: hash });
      } finally {
        await removeTree(releasePath(own, hash));
      }
    },
    diskSpace: () => readDiskSpace(base, reserveBytes),
  };
}
