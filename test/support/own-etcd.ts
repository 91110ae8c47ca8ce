import { it } from 'vitest';

/** True if each voter runs its own etcd member. */
export const hasOwnEtcd = process.env.CLUSTER_ETCD !== 'external';

/** A test that needs managed etcd. `CLUSTER_ETCD=external` skips it. */
export const itWithOwnEtcd = it.skipIf(!hasOwnEtcd);
