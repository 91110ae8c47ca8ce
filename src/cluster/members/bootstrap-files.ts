/**
 * The two files that say which cluster this node is part of:
 *
 * data/bootstrap.json the cluster to create or join; written by `dev up` and `claudecluster bootstrap`.
 * data/cluster.json   the cluster that this node belongs to; fsynced before etcd runs for the first time.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { errno } from '../../base/files.ts';
import { parseOrNull } from '../../base/parse-as.ts';

export const bootstrapSchema = z.looseObject({
  clusterId: z.string().min(1),
  /** The initial voters: nodeId and etcd peer address (host:port). */
  initialCluster: z.array(z.object({ name: z.string().min(1), peer: z.string().min(1) })).min(1),
  /** `join`: this node's etcd member was added to a running Raft group (`etcdctl member add`). */
  kind: z.enum(['new', 'join']).default('new'),
  /** The nodeIds of the initial nodes, including workers. The initial voters are implied. */
  nodes: z.array(z.string()).default([]),
});

export type Bootstrap = z.infer<typeof bootstrapSchema>;

export const clusterFileSchema = z.looseObject({
  clusterId: z.string().min(1),
  /** The name of this node's etcd member, or null if it runs none. */
  member: z.string().nullable(),
  /**
   * `founding`: etcd may have run, but has not served yet. `member`: it has served, and the cluster relies on its data.
   */
  state: z.enum(['founding', 'member']),
});

export type ClusterFile = z.infer<typeof clusterFileSchema>;

export interface BootstrapPaths {
  /** The node's data directory. */
  data: string;
  bootstrap: string;
  cluster: string;
  /** etcd's --data-dir. */
  etcd: string;
}

export function bootstrapPaths(data: string): BootstrapPaths {
  return {
    data,
    bootstrap: join(data, 'bootstrap.json'),
    cluster: join(data, 'cluster.json'),
    etcd: join(data, 'etcd'),
  };
}

/** Reads the ID of this node's cluster from disk. */
export function knownClusterId(paths: BootstrapPaths): string | null {
  const cluster = readJson(paths.cluster, clusterFileSchema);
  if (cluster !== null && cluster !== 'unreadable') return cluster.clusterId;
  const bootstrap = readJson(paths.bootstrap, bootstrapSchema);
  return bootstrap !== null && bootstrap !== 'unreadable' ? bootstrap.clusterId : null;
}

/**
 * Checks whether this host's bootstrap file lists the node as an initial node, which needs no approval. The bootstrap
 * file of a host that joined later approves no node.
 */
export function isNamed(paths: BootstrapPaths, nodeId: string): boolean {
  const bootstrap = readJson(paths.bootstrap, bootstrapSchema);
  if (bootstrap === null || bootstrap === 'unreadable' || bootstrap.kind === 'join') return false;
  return bootstrap.nodes.includes(nodeId) || bootstrap.initialCluster.some((one) => one.name === nodeId);
}

/** Returns null if the file is missing, and 'unreadable' if it is invalid. */
export function readJson<T>(file: string, schema: z.ZodType<T>): T | 'unreadable' | null {
  let text: string;
  try {
    text = readFileSync(file, 'utf8');
  } catch (error) {
    return errno(error) === 'ENOENT' ? null : 'unreadable';
  }
  return parseOrNull(text, schema) ?? 'unreadable';
}

/** Checks for a write-ahead log. etcd creates one before it contacts any peer. */
export function hasWal(etcdDir: string): boolean {
  try {
    return readdirSync(join(etcdDir, 'member', 'wal')).some((name) => name.endsWith('.wal'));
  } catch (error) {
    // An unreadable directory still counts as data. etcd will report the problem.
    return errno(error) !== 'ENOENT';
  }
}
