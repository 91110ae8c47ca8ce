/** Follows `publicAddress` in the node's configuration. It needs no restart, which two voters could not afford. */
import { statSync } from 'node:fs';
import type { NodeRecord } from '../cluster/members/records.ts';
import { ingressOf, loadNodeConfig, type NodeConfig } from './config.ts';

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
