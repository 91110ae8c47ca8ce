/**
 * Creates the directory of a local cluster: certificates, configuration and each node's first release. Starts nothing.
 */
import { existsSync, mkdirSync, readFileSync, renameSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { z } from 'zod';
import { nodePaths } from '../../base/paths.ts';
import { shellWord } from '../../base/shell.ts';
import { ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { VersionInfo } from '../../ports/releases.ts';
import {
  bootstrapOf,
  clientConfigText,
  type DevCluster,
  type DevNode,
  devPaths,
  layOut,
  nodeConfigText,
  portsNeeded,
  wrapperText,
} from './layout.ts';
import { refuseForeign } from './place.ts';
import { freePorts } from './ports.ts';

const markerSchema = z.looseObject({
  v: z.literal(1),
  clusterId: z.string(),
  heartbeatMs: z.number(),
  certificateLifeMs: z.number().optional(),
  nodes: z.array(
    z.looseObject({
      nodeId: z.string(),
      role: z.enum(['voter', 'worker']),
      address: z.string(),
      base: z.string(),
      etcd: z.looseObject({ client: z.string(), peer: z.string() }).nullable(),
    }),
  ),
});

/**
 * Reads the cluster that `dev up` created in `dir`, or returns null. Throws ClusterError 'config' if the marker is
 * damaged.
 */
export function readDevCluster(dir: string): DevCluster | null {
  const { marker } = devPaths(dir);
  if (!existsSync(marker)) return null;
  try {
    const cluster = markerSchema.parse(JSON.parse(readFileSync(marker, 'utf8')));
    // The directory may have moved, so node paths are derived from its current location.
    return { ...cluster, nodes: cluster.nodes.map((node) => ({ ...node, base: join(dir, node.nodeId) })) };
  } catch (cause) {
    throw new ClusterError(
      'config',
      `${marker} cannot be read`,
      {
        seen: (cause as Error).message.slice(0, 200),
        next: `claudecluster dev down --purge --dir ${shellWord(dir)}, then run dev up again`,
      },
      cause,
    );
  }
}

export interface CreateRequest {
  dir: string;
  voters: number;
  workers: number;
  heartbeatMs: number;
  /** Lifetime of node certificates. Default: they outlive the cluster. */
  certificateLifeMs?: number;
  /** The `etcd` section of the voters' configuration. Default: each voter runs its own etcd member. */
  etcd?: object;
  /** A verified release directory; `version` is its version.json. */
  release: string;
  version: VersionInfo;
}

/** Injected, so that tests need neither certificates nor real releases. */
export interface CreateDeps {
  clock: Clock;
  execPath: string;
  /** Puts the release at `from` into `<base>/releases/<hash>`, verified. */
  importRelease(base: string, from: string): Promise<unknown>;
  /** Creates the cluster's CA and issues certificates for the nodes and the operator. */
  issueCertificates(cluster: DevCluster, dir: string): Promise<void>;
}

/** Creates the directory. The marker is written last, so an incomplete directory is never mistaken for a cluster. */
export async function createDevCluster(deps: CreateDeps, request: CreateRequest): Promise<DevCluster> {
  const { dir, voters, workers, heartbeatMs, certificateLifeMs } = request;
  const paths = devPaths(dir);
  refuseForeign(dir);
  mkdirSync(dir, { recursive: true, mode: 0o700 });
  writeFileSync(paths.making, '');
  const ports = await freePorts(portsNeeded(voters, workers), deps.clock);
  const clusterId = `dev-${deps.clock.randomId(4)}`;
  const laidOut = layOut(dir, { clusterId, voters, workers, heartbeatMs, ports });
  const cluster = certificateLifeMs === undefined ? laidOut : { ...laidOut, certificateLifeMs };
  for (const node of cluster.nodes) await createNode(deps, cluster, node, request);
  await deps.issueCertificates(cluster, dir);
  writeFileSync(paths.config, clientConfigText(cluster));
  const [first] = cluster.nodes;
  if (first) writeWrapper(paths.bin, deps.execPath, join(nodePaths(first.base).dist, 'index.js'), paths.config);
  writeFileSync(`${paths.marker}.tmp`, `${JSON.stringify(cluster, null, 2)}\n`);
  renameSync(`${paths.marker}.tmp`, paths.marker);
  return cluster;
}

async function createNode(deps: CreateDeps, cluster: DevCluster, node: DevNode, request: CreateRequest): Promise<void> {
  const paths = nodePaths(node.base);
  for (const path of [paths.releases, paths.data, paths.run, paths.log])
    mkdirSync(path, { recursive: true, mode: 0o755 });
  writeFileSync(join(node.base, 'config.yaml'), nodeConfigText(cluster, node, request.etcd));
  writeFileSync(join(paths.data, 'bootstrap.json'), `${JSON.stringify(bootstrapOf(cluster), null, 2)}\n`);
  await deps.importRelease(node.base, request.release);
  if (!existsSync(paths.dist)) symlinkSync(join('releases', request.version.buildHash), paths.dist);
  const bundle = join(paths.dist, 'index.js');
  writeWrapper(join(node.base, 'bin', 'claudecluster'), deps.execPath, bundle, join(node.base, 'config.yaml'));
}

function writeWrapper(file: string, execPath: string, bundle: string, config: string): void {
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, wrapperText(execPath, bundle, config), { mode: 0o755 });
}
