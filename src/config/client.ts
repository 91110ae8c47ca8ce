/** The configuration of a client: how the CLI and the tools for agents reach a cluster. */

import { dirname, resolve } from 'node:path';
import { z } from 'zod';
import { orElse } from '../base/files.ts';
import { inlineConfig } from '../base/inline-config.ts';
import { sshDestination } from '../base/ssh.ts';
import { parseSettings } from '../base/yaml-file.ts';
import {
  absoluteTls,
  checkSettings,
  hostPort,
  nodeId,
  readSettings,
  refuseManifest,
  type Settings,
  tlsSchema,
} from './file.ts';
import { loadNodeConfig } from './node.ts';

const destination = z.string().refine((given) => orElse(() => sshDestination(given), null), '[USER@]HOST[:PORT]');

const clientConfigSchema = z.strictObject({
  /** gRPC addresses of nodes; any of them will do. */
  addresses: z.array(hostPort).min(1),
  /** The nodeIds that may answer at these addresses. Default: any node of the cluster. */
  nodes: z.array(nodeId).min(1).optional(),
  /**
   * Connect only to these addresses, through `https_proxy` if it is set. The voter that responds relays to the other
   * nodes. Default: true for an app-deployer, otherwise false.
   */
  relay: z.boolean().optional(),
  /** Destinations for ssh, by address. The client uses them if it cannot connect to the address. They imply `relay`. */
  ssh: z.record(hostPort, destination).optional(),
  /** Destinations for ssh of all hosts, by nodeId. Only `setup` uses them. */
  hosts: z.record(nodeId, destination).optional(),
  tls: tlsSchema,
});
export type ClientConfig = z.infer<typeof clientConfigSchema> & { file: string; warnings: string[] };

/** Reads what a client needs from a client's or from a node's configuration. Throws ClusterError 'config'. */
export function loadClientConfig(path: string): ClientConfig {
  const file = path === inlineConfig ? path : resolve(path);
  const settings = readSettings(file);
  if ('nodeId' in settings.value) {
    const { nodeId, advertise, voters = [], voterIds, tls, warnings } = loadNodeConfig(file);
    const nodes = voters.length === 0 ? [nodeId] : voterIds && [nodeId, ...voterIds];
    // A worker's daemon only redirects to the voters, and it may be down.
    return { file, addresses: [advertise, ...voters], ...(nodes && { nodes }), tls, warnings };
  }
  return checkClientConfig(settings, file);
}

/** Like `loadClientConfig`, for the text of a client's own `file`. */
export function parseClientConfig(text: string, file: string): ClientConfig {
  refuseManifest(text, file);
  return checkClientConfig({ value: parseSettings(text, file), text }, file);
}

function checkClientConfig(settings: Settings, file: string): ClientConfig {
  const { config, warnings } = checkSettings(clientConfigSchema, settings, file);
  for (const address of Object.keys(config.ssh ?? {}).filter((one) => !config.addresses.includes(one))) {
    warnings.push(`${file}: ssh.${address} is ignored: it is not one of \`addresses\``);
  }
  return { ...config, file, warnings, tls: absoluteTls(config.tls, dirname(file)) };
}
