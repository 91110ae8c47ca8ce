/** contrib/examples/patroni keeps its quorum and its writes through deployments and faults. */
import { proveQuorum } from './support/quorum.ts';
import { patroni } from './support/quorum-patroni.ts';

proveQuorum(patroni);
