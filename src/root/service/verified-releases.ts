/** How root's queue and the deadline watcher verify the releases of a service. */
import type { ServiceReleases } from '../../guard/service/ports.ts';
import { compareRelease } from '../../release/stored-list.ts';
import { verifyRelease } from '../../release/verify.ts';
import { ensureCopy } from '../../services/writable.ts';
import { readAdoption } from '../../systemd/adoption-record.ts';

/** Other services see their releases read-only, so they can neither change a file unnoticed nor one that is shared. */
export const isReadOnly = (base: string): boolean => readAdoption(base)?.asRoot !== true;

/** @param wasCompared whether the caller has just compared the release with its list */
export const createVerifier = (
  base: string,
  wasCompared?: (hash: string) => boolean,
): Pick<ServiceReleases, 'verify' | 'hash'> => ({
  async verify(hash) {
    if (!isReadOnly(base)) await verifyRelease(base, hash);
    else if (!wasCompared?.(hash)) await compareRelease(base, hash);
    await ensureCopy(base, hash, 'writable');
  },
  hash: (hash) => verifyRelease(base, hash),
});
