/**
 * The units that run the `exec` check of a slot. The two slots differ in their secrets, their port, their mounts and
 * their /tmp, so they cannot share claudecluster-check@NAME.
 */
import type { ServiceSpec, Slot } from '../../ports/services.ts';
import { credentialFile } from '../../systemd/credentials.ts';
import { logIdentifier } from '../../systemd/journal.ts';
import { checkSocketOf, checkUnit, replicaUnit } from '../../systemd/service-paths.ts';
import { formatSocket, writeUnit } from './derived-unit.ts';
import { prepareMounts } from './mounts.ts';
import type { SystemdGuard } from './unit.ts';

/**
 * Returns true if systemd must reload. Throws errno errors.
 * @param complete the result of `readUnitTemplate`
 */
export function writeCheckUnits(
  guard: SystemdGuard,
  slot: Slot,
  { release, spec }: { release: string; spec: ServiceSpec },
  complete: (own: string) => string,
): boolean {
  const { paths, service } = guard;
  const checked = replicaUnit(service, slot);
  const socket = formatSocket(`health check socket of ${slot}`, checkSocketOf(paths, slot), { untilUnneeded: false });
  const program = `[Unit]
Description=%i: health check commands of ${slot} (claudecluster)
PartOf=${checked}
After=${checked}
JoinsNamespaceOf=${checked}
[Service]
Type=exec
ExecStart=/usr/lib/claudecluster/node --v8-pool-size=1 /usr/lib/claudecluster/service-check.js %i
SyslogIdentifier=${logIdentifier(service, slot)}
TimeoutStopSec=2s
MemoryMax=512M
Restart=on-failure
RestartSec=1s
LoadCredential=secrets:${credentialFile(paths, slot)}
${prepareMounts(paths, release, spec, { handOver: false, unit: slot })}`;
  writeUnit(guard, checkUnit(service, slot, 'socket'), socket);
  return writeUnit(guard, checkUnit(service, slot), complete(program));
}
