/** Network addresses in the form host:port: parses them, classifies them and listens on them. */
import { type AddressInfo, isIP, type Server } from 'node:net';
import { ClusterError } from '../errors.ts';

/** host:port, with an IPv6 host in brackets. */
export const addressPattern = /^(\[[0-9a-fA-F:]+\]|[^\s:/]+):\d{1,5}$/;

/** A nodeId is a label of a host name. */
export const nodeIdPattern = /^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$/;

export const isAddress = (text: string): boolean => addressPattern.test(text);

/** Splits an address. An IPv6 host is returned without brackets. */
export function hostAndPort(address: string): { host: string; port: number } {
  const colon = address.lastIndexOf(':');
  return { host: address.slice(0, colon).replace(/^\[|\]$/g, ''), port: Number(address.slice(colon + 1)) };
}

/**
 * Whether the host is a loopback address or localhost. A name that only starts like one belongs to another site (DNS
 * rebinding).
 * @param host without port; an IPv6 address without brackets
 */
export function isLoopback(host: string): boolean {
  if (isIP(host) === 4) return host.startsWith('127.');
  return host === 'localhost' || (isIP(host) === 6 && /^[0:]+:0{0,3}1$/.test(host));
}

/** Redacts a URL for display, because its password, path and query may be secrets. */
export function withoutSecrets(url: string): string {
  const { origin, pathname, search } = new URL(url);
  return pathname === '/' && search === '' ? origin : `${origin}/…`;
}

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

/** An address, or a network in CIDR notation. */
export function isNetwork(value: unknown): value is string {
  const [, address = '', bits = '0'] = /^([\da-f:.]+)(?:\/(0|[1-9]\d{0,2}))?$/i.exec(String(value)) ?? [];
  return typeof value === 'string' && isIP(address) !== 0 && Number(bits) <= (isIP(address) === 4 ? 32 : 128);
}
