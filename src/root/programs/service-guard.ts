/** `service-guard.js NAME[:PART]` runs as root before each start of a service's `web`, a replica or its database. */

import { engines } from '../../services/databases.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { portClaims } from '../../systemd/service-paths.ts';
import { runBeforeStart } from '../service/before-start.ts';
import { prepareDatabaseStart } from '../service/database-port.ts';
import { prepareInstanceStart, prepareReplicaStart } from '../service/replicas.ts';

runBeforeStart((guard, log, part) => {
  const engine = engines.find(({ field }) => field === part);
  if (engine) return prepareDatabaseStart(guard, engine, portClaims(hostPaths()), log);
  return part === undefined ? prepareInstanceStart(guard, log) : prepareReplicaStart(guard, part, log);
});
