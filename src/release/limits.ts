/** The schema of the release limits. It is apart from disk-space.ts, which the guard of a host loads without zod. */
import { z } from 'zod';
import { defaultPushBytesMax } from './disk-space.ts';

/** The configuration keys that limit the disk space of releases. The daemon and the root helper both read them. */
export const releaseLimits = {
  /** Number of releases kept on disk in addition to those in use. */
  keepReleases: z.int().min(1).max(100).default(3),
  /** Bytes of the disk that releases leave free, for the store and the daemon. Default: 2 GiB, or a tenth of a smaller disk. */
  diskReserveBytes: z.int().nonnegative().optional(),
  /** Maximum size of a pushed build. */
  pushBytesMax: z.int().positive().default(defaultPushBytesMax),
};
