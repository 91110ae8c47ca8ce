/** host:port, and which hosts are this one. */
import { isIP } from 'node:net';

/** host:port, with an IPv6 host in brackets. */
export const addressPattern = /^(\[[0-9a-fA-F:]+\]|[^\s:/]+):\d{1,5}$/;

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
