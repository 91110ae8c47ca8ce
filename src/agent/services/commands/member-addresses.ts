/** Resolves the members in a site's rule for ports, because root's programs have no network. */
import { lookup } from 'node:dns/promises';
import { isIP } from 'node:net';
import { errno } from '../../../base/files.ts';
import { ClusterError } from '../../../errors.ts';
import type { Site } from '../../../ports/proxy.ts';
import { memberAddressesMax } from '../../../services/site.ts';

type Resolve = (name: string) => Promise<string[]>;

const resolveName: Resolve = async (name) => (await lookup(name, { all: true })).map(({ address }) => address);

/** Throws ClusterError 'unavailable' if a name server fails. The host then keeps its rule, and gets the site again. */
export async function withMemberAddresses(site: Site, resolve: Resolve = resolveName): Promise<Site> {
  const { portRule } = site;
  if (!portRule?.members.length) return site;
  const addressesOf = async (member: string): Promise<string[]> => {
    if (isIP(member) !== 0) return [member];
    try {
      return await resolve(member);
    } catch (thrown) {
      // The name of a lost host may be gone for good, and the other members need their sites.
      if (errno(thrown) === 'ENOTFOUND') return [];
      throw new ClusterError('unavailable', `cannot resolve the member ${member}`, { seen: String(thrown) }, thrown);
    }
  };
  const addresses = new Set((await Promise.all(portRule.members.map(addressesOf))).flat());
  return { ...site, portRule: { ...portRule, members: [...addresses].sort().slice(0, memberAddressesMax) } };
}
