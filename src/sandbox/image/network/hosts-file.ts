/** Keeps a service's domain reachable if the host's /etc/hosts puts it on loopback, which in the image is its own. */
import { findUplink } from './uplink.ts';

/** Returns the text with these domains at `address`, or null if it has none of them on loopback. */
export function moveOffLoopback(hosts: string, domains: string[], address: string): string | null {
  const moved = new Set<string>();
  const lines = hosts.split('\n').map((line) => {
    const [first = '', ...names] = line.replace(/#.*/, '').trim().split(/\s+/);
    const isMoved = (name: string): boolean => domains.includes(name.toLowerCase());
    if (!/^(127\.|::1$)/.test(first) || !names.some(isMoved)) return line;
    for (const name of names.filter(isMoved)) moved.add(name);
    const kept = names.filter((name) => !isMoved(name));
    return kept.length === 0 ? '' : [first, ...kept].join(' ');
  });
  return moved.size === 0 ? null : [[address, ...moved].join(' '), ...lines].join('\n');
}

/** Returns the host's text as an image with its own network needs it. */
export function hostsInOwnNetwork(hosts: string, domains: string[]): string {
  const address = domains.length === 0 ? undefined : findUplink()?.address;
  return (address && moveOffLoopback(hosts, domains, address)) || hosts;
}
