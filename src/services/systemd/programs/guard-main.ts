/** `service-guard.js NAME[:REPLICA]` runs as root before each start of a service's `web`, or of a replica. */
import { prepareReplicaStart, withReplicas } from '../replicas.ts';
import { prepareStart } from '../unit.ts';
import { runBeforeStart } from './before-start.ts';

runBeforeStart((guard, log, replica) =>
  replica === undefined ? prepareStart(withReplicas(guard), log) : prepareReplicaStart(guard, replica, log),
);
