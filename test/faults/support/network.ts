/**
 * A network namespace for the cluster, with only a loopback interface. Packets to a port can be dropped silently, as in
 * a partition between hosts, so no connection is refused. Needs root.
 */
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { chmodSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { undoAfterPart } from '../../../scripts/checks/leftovers.js';
import { loadNodeConfig } from '../../../src/config/node.ts';
import type { DevCluster, DevNode } from '../../support/dev-cluster.ts';
import { removeDir, tempDir } from '../../support/temp.ts';

export type Port = 'grpc' | 'etcd-client' | 'etcd-peer';

export interface Network {
  /** Drops packets to this port of the node. The node's outgoing traffic is unaffected. */
  cut(node: DevNode, ...ports: Port[]): void;
  /** Stops dropping packets. */
  mend(): void;
  close(): void;
}

/** FAULTS_AS_USER=1: behave as for a non-root user. */
export const isRoot = process.getuid?.() === 0 && process.env.FAULTS_AS_USER !== '1';

/**
 * Creates the namespace. From now on, every program started with `process.execPath` runs in it: the CLI, the cluster
 * that it starts, and the write probe.
 */
export function createNetwork(): Network {
  const name = `faults-${process.pid}-${randomBytes(3).toString('hex')}`;
  const dir = tempDir('network');
  const inside = (...argv: string[]): unknown =>
    execFileSync('ip', ['netns', 'exec', name, ...argv], { stdio: 'pipe' });
  undoAfterPart('ip', 'netns', 'delete', name);
  execFileSync('ip', ['netns', 'add', name]);
  execFileSync('ip', ['-n', name, 'link', 'set', 'lo', 'up']);
  inside('nft', 'add table inet faults');
  inside('nft', 'add chain inet faults arriving { type filter hook input priority 0; }');
  const outside = process.execPath;
  const node = join(dir, 'node');
  writeFileSync(node, `#!/bin/sh\nexec ip netns exec ${name} ${outside} "$@"\n`);
  chmodSync(node, 0o755);
  process.execPath = node;
  return {
    cut(node, ...ports) {
      for (const port of ports) inside('nft', `add rule inet faults arriving tcp dport ${numberOf(node, port)} drop`);
    },
    mend: () => void inside('nft', 'flush chain inet faults arriving'),
    close() {
      process.execPath = outside;
      execFileSync('ip', ['netns', 'del', name]);
      removeDir(dir);
    },
  };
}

function numberOf({ base }: DevNode, port: Port): number {
  const { listen, etcd } = loadNodeConfig(join(base, 'config.yaml'));
  const member = etcd && 'client' in etcd ? etcd : null;
  if (port !== 'grpc' && member === null) throw new Error(`${base} runs no etcd`);
  const address = port === 'grpc' || member === null ? listen : port === 'etcd-peer' ? member.peer : member.client;
  return Number(address.slice(address.lastIndexOf(':') + 1));
}

/** Wraps the cluster so that stopping it also closes the network. */
export function inNetwork(cluster: DevCluster, network: Network): DevCluster {
  return {
    ...cluster,
    async stop() {
      network.mend();
      await cluster.stop();
      network.close();
    },
  };
}
