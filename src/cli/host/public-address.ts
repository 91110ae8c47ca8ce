/** The addresses at which clients reach this host: `publicAddress` of the node's configuration. */
import { isDeepStrictEqual } from 'node:util';
import { publicAddressesMax, publicAddressSchema } from '../../cluster/members/records.ts';
import { ClusterError } from '../../errors.ts';
import type { HostPaths } from '../../systemd/host-paths.ts';
import { changeNode, editNodeConfig } from './change-node.ts';

/** Returns each address once, without brackets. Throws ClusterError 'usage'. */
export function parsePublicAddresses(given: readonly string[] = []): string[] {
  const addresses = [...new Set(given.map((one) => one.replace(/^\[(.*)\]$/, '$1').toLowerCase()))];
  const invalid = addresses.find((one) => !publicAddressSchema.safeParse(one).success);
  if (invalid !== undefined) {
    throw new ClusterError('usage', `${JSON.stringify(invalid)} is not an IP address`, {
      wanted: 'an address for a DNS record, such as 192.0.2.10 or 2001:db8::10',
    });
  }
  if (addresses.length <= publicAddressesMax) return addresses;
  const [seen, wanted] = [`${addresses.length}`, `at most ${publicAddressesMax}`];
  throw new ClusterError('usage', 'too many public addresses', { seen, wanted });
}

/** Requires root. The daemon reports the change with its next heartbeat, without a restart. Throws ClusterError. */
export async function setPublicAddresses(paths: HostPaths, given: string[], clear: boolean): Promise<object> {
  if (clear === given.length > 0) {
    throw new ClusterError('usage', 'pass either the public addresses of this host, or --clear', {
      next: 'claudecluster node public-address 192.0.2.10',
    });
  }
  const publicAddresses = parsePublicAddresses(given);
  return changeNode(paths, 'public-address', async ({ config }) => {
    const changed = !isDeepStrictEqual(config.publicAddress ?? [], publicAddresses);
    if (changed) {
      editNodeConfig(paths, (document) =>
        clear ? document.delete('publicAddress') : document.set('publicAddress', publicAddresses),
      );
    }
    return { verb: 'public-address', nodeId: config.nodeId, publicAddresses, changed };
  });
}
