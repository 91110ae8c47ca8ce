/** The addresses of an image's network, and their binary form. */
import { isIPv6, SocketAddress } from 'node:net';
import type { Family } from './uplink.ts';

/**
 * With the host's own address, the image could not reach the host. Cluster software ignores link-local addresses, so
 * these are private ones. They hide only four addresses of IPv4.
 */
export const innerAddresses: Record<Family, string> = { IPv4: '10.251.77.2', IPv6: 'fdcc:1b5e:77a9::2' };
export const gateways: Record<Family, string> = { IPv4: '10.251.77.1', IPv6: 'fdcc:1b5e:77a9::1' };

/** AF_INET or AF_INET6. */
export const familyNumberOf = (address: string): number => (isIPv6(address) ? 10 : 2);

/** In network order. An IPv6 address has no zone. */
export function addressBytes(address: string): Buffer {
  if (!isIPv6(address)) return Buffer.from(address.split('.').map(Number));
  const digitsOf = (groups = ''): string => groups.replace(/(\w+):?/g, (_, group: string) => group.padStart(4, '0'));
  const hexadecimal = address.replace(/\d+\.[\d.]+$/, (four) =>
    addressBytes(four).toString('hex').replace(/.{4}/, '$&:'),
  );
  const [head, tail] = hexadecimal.split('::');
  return Buffer.from(digitsOf(head) + digitsOf(tail).padStart(32 - digitsOf(head).length, '0'), 'hex');
}

/** The reverse of `addressBytes`, in the shortest form. */
export function addressText(bytes: Buffer): string {
  if (bytes.length === 4) return bytes.join('.');
  const groups = bytes.toString('hex').replace(/.{4}(?!$)/g, '$&:');
  return new SocketAddress({ address: groups, family: 'ipv6' }).address;
}
