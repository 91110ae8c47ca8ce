/** contrib/examples/etcd keeps its quorum and its writes through deployments and faults. */
import { proveQuorum } from './support/quorum.ts';
import { etcd } from './support/quorum-etcd.ts';

proveQuorum(etcd);
