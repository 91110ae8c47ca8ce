/** Follows `publicAddress` in the node's configuration. It needs no restart, which two voters could not afford. */

import { statSync } from 'node:fs';
import { isDeepStrictEqual } from 'node:util';
import type { NodeRecord } from '../cluster/members/records.ts';
import { isInstalled, loadNodeConfig, type NodeConfig } from '../config/node.ts';
import { defaultProxySettings } from '../ports/proxy.ts';
import { parseProxySettings } from '../services/proxy-settings.ts';
import { proxyAddresses } from '../supervisor/services/ports.ts';

/** Returns a function for each heartbeat. It reads the file only after a change, and never throws. */
export function followIngress(config: NodeConfig): () => Pick<NodeRecord, 'ingress'> {
  let ingress = ingressOf(config);
  let seen = '';
  return () => {
    try {
      const { ino, ctimeMs, size } = statSync(config.file);
      const now = `${ino} ${ctimeMs} ${size}`;
      if (now !== seen) {
        seen = now;
        ingress = ingressOf({ ...config, publicAddress: loadNodeConfig(config.file).publicAddress });
      }
    } catch {
      // The file is being edited. The last valid addresses stay.
    }
    return ingress === undefined ? {} : { ingress };
  };
}

/** What the leader needs to know about requests to domains on this node. Undefined if everything has its default. */
export function ingressOf(config: NodeConfig): NodeRecord['ingress'] {
  const proxy = (isInstalled(config) ? null : proxyAddresses(config.base)) ?? parseProxySettings(config.proxy);
  const ingress = {
    ...(config.publicAddress && { publicAddresses: config.publicAddress }),
    ...(!isDeepStrictEqual(proxy, defaultProxySettings) && { proxy }),
  };
  return Object.keys(ingress).length === 0 ? undefined : ingress;
}
