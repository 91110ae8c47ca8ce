/** contrib/examples/nats keeps its quorum and its writes through deployments and faults. */
import { proveQuorum } from './support/quorum.ts';
import { nats } from './support/quorum-nats.ts';

proveQuorum(nats);
