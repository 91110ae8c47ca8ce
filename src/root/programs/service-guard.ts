/** `service-guard.js NAME[:REPLICA]` runs as root before each start of a service's `web`, or of a replica. */

import { runBeforeStart } from '../service/before-start.ts';
import { prepareInstanceStart, prepareReplicaStart } from '../service/replicas.ts';

runBeforeStart((guard, log, replica) =>
  replica === undefined ? prepareInstanceStart(guard, log) : prepareReplicaStart(guard, replica, log),
);
