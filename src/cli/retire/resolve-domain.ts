/** Asks where a domain leads, as this computer sees it. */
import { lookup, Resolver } from 'node:dns/promises';

export interface DnsAnswer {
  /** Of its A and AAAA records. Empty if it has none, or if a query has failed. */
  addresses: string[];
  /** The longest TTL among them. 0 if it is unknown. */
  ttlMs: number;
}

export interface NameService {
  resolver: { [Query in 'resolve4' | 'resolve6']: (name: string, options: { ttl: true }) => Promise<DnsRecord[]> };
  /** The system's own resolution. */
  lookUp(name: string): Promise<{ address: string }[]>;
}

interface DnsRecord {
  address: string;
  /** In seconds. */
  ttl: number;
}

const systemNames = (): NameService => ({
  resolver: new Resolver({ timeout: 3_000, tries: 2 }),
  lookUp: (name) => lookup(name, { all: true }),
});

/**
 * DNS comes first, because it has the TTL, and because a user may have put the new server into /etc/hosts to try it. The
 * system's resolution finds the names of a VPN. Never rejects.
 */
export async function resolveDomain(name: string, { resolver, lookUp } = systemNames()): Promise<DnsAnswer> {
  const orNone = ({ code = '' }: NodeJS.ErrnoException): DnsRecord[] | null =>
    ['ENODATA', 'ENOTFOUND'].includes(code) ? [] : null;
  const answers = await Promise.all([
    resolver.resolve4(name, { ttl: true }).catch(orNone),
    resolver.resolve6(name, { ttl: true }).catch(orNone),
  ]);
  const records = answers.flatMap((answer) => answer ?? []);
  if (records.length === 0) {
    const found = await lookUp(name).catch(() => []);
    return { addresses: found.map(({ address }) => address), ttlMs: 0 };
  }
  // The query that has failed may hide a record of the old server.
  if (answers.includes(null)) return { addresses: [], ttlMs: 0 };
  return {
    addresses: records.map(({ address }) => address),
    ttlMs: 1_000 * Math.max(...records.map(({ ttl }) => ttl)),
  };
}
