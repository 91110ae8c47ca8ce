/** What a node's configuration says of the room that releases may take. The daemon reads it, and on an installed host root as well. */
import { z } from 'zod';
import { defaultPushBytesMax } from './room.ts';

/** The configuration keys that limit the disk space of releases. The daemon and the root helper both read them. */
export const releaseBounds = {
  /** Number of releases kept on disk in addition to those in use. */
  keepReleases: z.int().min(1).max(100).default(3),
  /** Bytes of the disk that releases leave free, for the store and the daemon. Default: 2 GiB, or a tenth of a smaller disk. */
  diskReserveBytes: z.int().nonnegative().optional(),
  /** Maximum size of a pushed build. */
  pushBytesMax: z.int().positive().default(defaultPushBytesMax),
};
