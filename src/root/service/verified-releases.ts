/** How root's queue and the deadline watcher verify the releases of a service. */
import type { ServiceReleases } from '../../guard/service/ports.ts';
import { compareRelease } from '../../release/stored-list.ts';
import { verifyRelease } from '../../release/verify.ts';
import { ensureCopy } from '../../services/writable.ts';
import { readAdoption } from '../../systemd/adoption-record.ts';

/** Other services see their releases read-only, so they can neither change a file unnoticed nor one that is shared. */
export const isReadOnly = (base: string): boolean => readAdoption(base)?.asRoot !== true;

export const createVerifier = (base: string): Pick<ServiceReleases, 'verify' | 'hash'> => ({
  async verify(hash) {
    await (isReadOnly(base) ? compareRelease(base, hash) : verifyRelease(base, hash));
    await ensureCopy(base, hash, 'writable');
  },
  hash: (hash) => verifyRelease(base, hash),
});
