/** Serves transfers of this node's releases, within the configured disk reserve and push size. */
import { rsync, rsyncApart } from '../../adapters/rsync/index.ts';
import { systemClock } from '../../adapters/system-clock.ts';
import { askRoot } from '../../host/managers/systemd/ask-root.ts';
import { hostPlaces } from '../../host/managers/systemd/places.ts';
import { rsyncUnits } from '../../host/managers/systemd/rsync-units.ts';
import { diskRoom, type Room } from '../../release/room.ts';
import { holdsRuntime } from '../../release/runtime.ts';
import { handOverRuntime } from '../../release/stage-runtime.ts';
import { partialPath, releasePath } from '../../release/store.ts';
import {
  finishPush,
  finishWaitMs,
  type ServedRelease,
  type ServeOptions,
  serveRelease,
} from '../../release/transfer.ts';
import { removeTree } from '../../release/tree.ts';
import { admitReleases } from '../admit-releases.ts';
import { isInstalled, type NodeConfig } from '../config.ts';

export interface OwnReleases {
  /** The serving end of a transfer. Never rejects. */
  serve(request: Omit<ServeOptions, 'transfer' | 'reserveBytes' | 'pushBytesMax'>): Promise<ServedRelease>;
  /** Throws as `finishPush`. */
  finishPush(hash: string): Promise<void>;
  /** Throws ClusterError 'disk'. */
  room(): Promise<Room>;
}

type Bounds = Pick<NodeConfig, 'base' | 'own' | 'diskReserveBytes' | 'pushBytesMax' | 'releases'>;

export function composeReleases(config: Bounds): OwnReleases {
  const { base, own, diskReserveBytes: reserveBytes, pushBytesMax } = config;
  const admit = admitReleases(config);
  const transfer = isInstalled(config) ? rsyncApart(rsyncUnits(hostPlaces())) : rsync;
  return {
    serve: (request) => {
      const where = request.direction === 'pull' ? { base } : { base: own, store: base };
      return serveRelease({ ...request, ...where, transfer, reserveBytes, pushBytesMax });
    },
    finishPush: async (hash) => {
      const root = { own, run: hostPlaces().run, clock: systemClock };
      if (isInstalled(config) && (await holdsRuntime(partialPath(own, hash)))) {
        const signal = AbortSignal.timeout(finishWaitMs);
        const takeIn = async (runtime: string): Promise<void> =>
          void (await askRoot(root, { verb: 'take-in', runtime }));
        return handOverRuntime({ base: own, hash, signal }, takeIn);
      }
      await finishPush(own, hash, pushBytesMax, admit);
      if (!isInstalled(config)) return;
      try {
        await askRoot(root, { verb: 'take-in', release: hash });
      } finally {
        await removeTree(releasePath(own, hash));
      }
    },
    room: () => diskRoom(base, reserveBytes),
  };
}
