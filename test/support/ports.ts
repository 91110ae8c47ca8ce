import { systemClock } from '../../src/adapters/system-clock.ts';
import { reserveFreePorts } from '../../src/cli/dev/free-ports.ts';
import { dropStaleReservations } from '../../src/supervisor/services/port-reservations.ts';
import { tempDir } from './temp.ts';

/** Returns loopback ports that no local cluster, other test or outgoing connection takes during this run. */
export async function freePorts(count: number): Promise<number[]> {
  await dropStaleReservations(systemClock);
  return reserveFreePorts(tempDir('ports'), count, systemClock);
}
