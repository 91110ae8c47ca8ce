/** A server at its address, or words for who has to find another one. */
import type { AddressInfo, Server } from 'node:net';
import { ClusterError } from '../errors.ts';
import { hostAndPort } from './address.ts';

/**
 * Starts listening and returns the port. Throws ClusterError 'unavailable'.
 * @param address host:port; port 0 picks a free port
 * @param next advice for the user if the address is in use
 */
export async function listenAt(server: Server, address: string, next: string): Promise<number> {
  const { host, port } = hostAndPort(address);
  await new Promise<void>((done, fail) => {
    // The handler stays attached, so that a later server error does not crash the process.
    server.on('error', fail);
    server.listen(port, host, done);
  }).catch((cause: Error) => {
    throw new ClusterError('unavailable', `cannot listen on ${address}`, { seen: cause.message, next }, cause);
  });
  return (server.address() as AddressInfo).port;
}
