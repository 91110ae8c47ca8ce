import { expect, it } from 'vitest';
import { type DnsAnswer, resolveDomain } from './resolve-domain.ts';

/** An address, or the code of an error. */
const answering = (answer: string) => async () => {
  if (/^E[A-Z]+$/.test(answer)) throw Object.assign(new Error(answer), { code: answer });
  return [{ address: answer, ttl: answer.includes(':') ? 600 : 60 }];
};

it.each<[string, [a: string, aaaa: string, system: string], DnsAnswer]>([
  [
    'both kinds of records',
    ['192.0.2.1', '2001:db8::1', '192.0.2.9'],
    { addresses: ['192.0.2.1', '2001:db8::1'], ttlMs: 600_000 },
  ],
  ['DNS, and not /etc/hosts', ['192.0.2.1', 'ENODATA', '192.0.2.9'], { addresses: ['192.0.2.1'], ttlMs: 60_000 }],
  ["the system's answer if DNS has none", ['ENOTFOUND', 'ETIMEOUT', '10.0.0.9'], { addresses: ['10.0.0.9'], ttlMs: 0 }],
  ['nothing if one query fails', ['192.0.2.1', 'ESERVFAIL', '192.0.2.1'], { addresses: [], ttlMs: 0 }],
  ['nothing for an unknown name', ['ENOTFOUND', 'ENOTFOUND', 'ENOTFOUND'], { addresses: [], ttlMs: 0 }],
])('the check of a domain takes %s', async (_, [a, aaaa, system], expected) => {
  const resolver = { resolve4: answering(a), resolve6: answering(aaaa) };
  expect(await resolveDomain('shop.example', { resolver, lookUp: answering(system) })).toEqual(expected);
});
