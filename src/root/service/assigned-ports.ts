/** Keeps the assigned ports apart from the fixed ones, because the firewall closes every assigned port. */

import { dirname, join } from 'node:path';
import { namesIn, quietly } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { isServiceName } from '../../base/service-names.ts';
import { specOf } from '../../guard/service/files.ts';
import type { Clock } from '../../ports/clock.ts';
import { claimPort, releasePort, takePort } from '../../services/port-claims.ts';
import { listeningSockets } from '../../services/sockets.ts';
import { fixedPortsOf } from '../../services/spec.ts';
import { hostNet } from '../../systemd/listeners.ts';

/** The fixed ports of every release on this host. A stopped or staged one does not listen yet. */
const fixedPorts = (services: string): number[] =>
  namesIn(services)
    .filter(isServiceName)
    .map((name) => join(services, name))
    .flatMap((base) =>
      namesIn(nodePaths(base).releases).flatMap((release) => fixedPortsOf(specOf(base, release) ?? {})),
    );

/** See `claimPort`. `claims` lies beside the directories of the services. */
export function assignPort(claims: string, owner: string, clock: Pick<Clock, 'randomId'>): number {
  return claimPort(claims, owner, clock, hostNet, (port) => !fixedPorts(dirname(claims)).includes(port));
}

/** See `takePort`. */
export const assignGivenPort = (claims: string, owner: string, port: number): boolean =>
  !fixedPorts(dirname(claims)).includes(port) && takePort(claims, owner, port);

/** Ends an idle claim on a port that a manifest has fixed. Its owner gets another port at its next start. Never throws. */
export function yieldToFixedPort(claims: string, port: number): void {
  quietly(() => {
    if (!namesIn(claims).includes(String(port))) return;
    if (!listeningSockets(hostNet).some((socket) => socket.port === port)) releasePort(claims, port);
  });
}
