/** A local cluster as a plain value: its nodes, their addresses and paths, and the text of its configuration files. */
import { join } from 'node:path';
import { stringify } from 'yaml';
import { quoted } from '../../base/shell.ts';
import type { Bootstrap } from '../../cluster/members/bootstrap-files.ts';
import type { NodeRole } from '../../ports/membership.ts';

export interface DevNode {
  nodeId: string;
  role: NodeRole;
  address: string;
  base: string;
  /** host:port of its etcd member; null on a worker. */
  etcd: { client: string; peer: string } | null;
}

/** DIR/dev.json: describes what `dev up` created, so that the cluster can be stopped and started again. */
export interface DevCluster {
  v: 1;
  clusterId: string;
  heartbeatMs: number;
  /** Lifetime of node certificates. If absent, they outlive the cluster. */
  certificateLifeMs?: number | undefined;
  nodes: DevNode[];
}

export interface DevPaths {
  dir: string;
  /** Exists once the cluster is complete. */
  marker: string;
  /** Written when creation begins. */
  making: string;
  config: string;
  ca: string;
  tls: string;
  bin: string;
}

export function devPaths(dir: string): DevPaths {
  return {
    dir,
    marker: join(dir, 'dev.json'),
    making: join(dir, 'dev.making'),
    config: join(dir, 'config.yaml'),
    ca: join(dir, 'ca'),
    tls: join(dir, 'tls'),
    bin: join(dir, 'bin', 'claudecluster'),
  };
}

/** Counts the ports that a cluster needs: one per node for gRPC, and two more per voter for etcd. */
export function portsNeeded(voters: number, workers: number): number {
  return voters * 3 + workers;
}

/** @param ports `portsNeeded` distinct free ports */
export function layOut(
  dir: string,
  how: { clusterId: string; voters: number; workers: number; heartbeatMs: number; ports: number[] },
): DevCluster {
  const ports = [...how.ports];
  const next = (): string => `127.0.0.1:${ports.shift() ?? 0}`;
  const nodes: DevNode[] = [];
  for (let index = 1; index <= how.voters; index++) {
    const nodeId = `n${index}`;
    nodes.push({
      nodeId,
      role: 'voter',
      address: next(),
      base: join(dir, nodeId),
      etcd: { client: next(), peer: next() },
    });
  }
  for (let index = 1; index <= how.workers; index++) {
    const nodeId = `w${index}`;
    nodes.push({ nodeId, role: 'worker', address: next(), base: join(dir, nodeId), etcd: null });
  }
  return { v: 1, clusterId: how.clusterId, heartbeatMs: how.heartbeatMs, nodes };
}

/**
 * Returns a node's config.yaml. Its paths are relative, so the directory can be moved.
 * @param externalEtcd the `etcd` section for all voters, if they use an external etcd
 */
export function nodeConfigText(cluster: DevCluster, node: DevNode, externalEtcd?: object): string {
  const tls = nodeTls(node);
  const others = cluster.nodes.flatMap((each) => (each.etcd && each !== node ? [each.etcd.client] : []));
  const voters = cluster.nodes.flatMap((each) => (each.role === 'voter' ? [each.address] : []));
  return stringify({
    nodeId: node.nodeId,
    role: node.role,
    listen: node.address,
    heartbeatMs: cluster.heartbeatMs,
    ...(cluster.certificateLifeMs === undefined ? {} : { certificates: { lifeMs: cluster.certificateLifeMs } }),
    tls,
    // A worker has no access to the store, and no certificate for it (design/membership.md).
    ...(node.etcd ? { etcd: externalEtcd ?? { ...node.etcd, others, tls: etcdTls(node) } } : { voters }),
  });
}

function nodeTls(node: DevNode): { ca: string; cert: string; key: string } {
  const dir = join('data', 'tls');
  return { ca: join(dir, 'ca.pem'), cert: join(dir, `${node.nodeId}.pem`), key: join(dir, `${node.nodeId}.key`) };
}

/** etcd has its own CA, so an operator's or a viewer's certificate gives no access to it (P9). */
function etcdTls(node: DevNode): { ca: string; cert: string; key: string } {
  const dir = join('data', 'tls', 'etcd');
  return { ca: join(dir, 'ca.pem'), cert: join(dir, `${node.nodeId}.pem`), key: join(dir, `${node.nodeId}.key`) };
}

/** Returns the client's config.yaml, which uses the operator's certificate. */
export function clientConfigText(cluster: DevCluster): string {
  return stringify({
    addresses: cluster.nodes.map(({ address }) => address),
    tls: { ca: join('tls', 'ca.pem'), cert: join('tls', 'operator.pem'), key: join('tls', 'operator.key') },
  });
}

export function bootstrapOf(cluster: DevCluster): Bootstrap {
  return {
    clusterId: cluster.clusterId,
    kind: 'new',
    initialCluster: cluster.nodes.flatMap((node) => (node.etcd ? [{ name: node.nodeId, peer: node.etcd.peer }] : [])),
    nodes: cluster.nodes.map(({ nodeId }) => nodeId),
  };
}

/** Returns a shell wrapper for one bundle. Paths are quoted, because they may contain any character. */
export function wrapperText(node: string, bundle: string, config: string): string {
  return [
    '#!/bin/sh',
    `[ -n "$CLAUDECLUSTER_CONFIG" ] || CLAUDECLUSTER_CONFIG=${quoted(config)}`,
    'export CLAUDECLUSTER_CONFIG',
    `exec ${quoted(node)} ${quoted(bundle)} "$@"`,
    '',
  ].join('\n');
}
