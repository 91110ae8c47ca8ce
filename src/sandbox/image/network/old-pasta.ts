/** Makes up for two faults of an old pasta, on a host where it must carry TCP because the bypass fails. */
import { createSocket } from 'node:dgram';
import { setTimeout as sleep } from 'node:timers/promises';
import { hasOldPasta } from '../../../services/network.ts';
import { assembleFilter, type Rule, system } from '../seccomp.ts';
import { innerAddresses } from './addresses.ts';
import type { InnerSockets } from './inner-sockets.ts';

const [solSocket, soKeepalive] = [1, 9];

/**
 * It answers no keepalive probe. The kernel then ends a healthy connection, and Node.js fails every request that takes
 * more than 11 s. pasta terminates TCP, so the probes would never leave the host anyway. Under this seccomp filter, a
 * request for them succeeds and has no effect. Returns it in hexadecimal, or null if pasta needs none.
 */
export function keepaliveFilter(): string | null {
  if (system === undefined || !hasOldPasta()) return null;
  const when: Rule['when'] = [
    ['call', 'equals', system.setsockopt],
    ['second', 'equals', solSocket],
    ['third', 'equals', soKeepalive],
  ];
  return assembleFilter([{ when, errno: 0 }]);
}

/** The prefix of RFC 6666, which routers discard. */
const discard = { address: '100::1', port: 9 };
/** Linux checks a new interface's addresses for about two seconds. */
const announcements = { count: 10, everyMs: 400 };

/**
 * It sends IPv6 clients to the source of the image's latest packet, and Linux's checks of a new address have none. So the
 * image's address sends empty datagrams until those are over. Never rejects.
 */
export async function announceIpv6(sockets: InnerSockets): Promise<void> {
  const bound = hasOldPasta() ? await sockets.bind('udp', innerAddresses.IPv6, 0).catch(() => null) : null;
  if (bound === null) return;
  const socket = createSocket('udp6').on('error', () => {});
  socket.bind(bound as object);
  for (let sent = 0; sent < announcements.count; sent += 1) {
    socket.send('', discard.port, discard.address);
    await sleep(announcements.everyMs);
  }
  socket.close();
}
