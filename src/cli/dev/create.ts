/**
 * Creates the directory of a local cluster: ports, configuration, each node's first release, and a disposable
 * certificate authority, so that P9 also holds in development. Starts nothing.
 */
import { existsSync, mkdirSync, readFileSync, renameSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { z } from 'zod';
import { type Ca, createCa, crossSignCa, issueCert } from '../../api/ca.ts';
import { loadCa, writeCa, writeIdentity } from '../../api/pem-files.ts';
import { hasTrust, writeIssuingKeys, writeTrust } from '../../api/trust.ts';
import { namesIn } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { shellWord } from '../../base/shell.ts';
import { ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { VersionInfo } from '../../ports/release-info.ts';
import { dropReservations, dropStaleReservations, reservePort } from '../../supervisor/services/port-reservations.ts';
import { claimsIn } from '../../supervisor/services/ports.ts';
import { refuseForeignDirectory } from './directory.ts';
import { reserveFreePorts } from './free-ports.ts';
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
  refuseForeignDirectory(dir);
  mkdirSync(dir, { recursive: true, mode: 0o700 });
  writeFileSync(paths.making, '');
  dropReservations(dir);
  await dropStaleReservations(deps.clock);
  const ports = await reserveFreePorts(dir, portsNeeded(voters, workers), deps.clock);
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

/** Reserves the ports that a cluster has already. It may have moved, or come from a release without reservations. */
export async function renewReservations({ nodes }: DevCluster, dir: string, clock: Clock): Promise<void> {
  const addresses = nodes.flatMap(({ address, etcd }) => (etcd ? [address, etcd.client, etcd.peer] : address));
  await dropStaleReservations(clock);
  for (const port of [...addresses.map((one) => one.split(':').at(-1)), ...namesIn(claimsIn(dir))])
    reservePort(dir, Number(port));
}

/** Longer than any development cluster lives. */
const longDays = 3_650;
const dayMs = 86_400_000;

/**
 * Writes the CA to DIR/ca, etcd's CA to DIR/ca/etcd, the operator's certificate to DIR/tls, and each node's certificate
 * to its data/tls. Only voters get an etcd certificate and the issuing keys. Keys have mode 0600.
 */
export async function issueCertificates(cluster: DevCluster, dir: string): Promise<void> {
  const paths = devPaths(dir);
  const ca = await createCa(cluster.clusterId);
  await writeCa(paths.ca, ca);
  const etcdCa = await createCa(cluster.clusterId);
  await writeCa(join(paths.ca, 'etcd'), etcdCa);
  const operator = await issueCert(ca, { role: 'operator', name: 'operator', days: longDays });
  await writeIdentity(paths.tls, ca.certPem, operator);
  const installIssuingKeys = await createKeyInstaller(ca, etcdCa);
  const days = cluster.certificateLifeMs === undefined ? longDays : cluster.certificateLifeMs / dayMs;
  for (const { nodeId, base, etcd } of cluster.nodes) {
    const { data } = nodePaths(base);
    const issued = await issueCert(ca, { role: 'node', name: nodeId, days });
    await writeIdentity(join(data, 'tls'), ca.certPem, issued);
    if (etcd === null) continue;
    const forEtcd = await issueCert(etcdCa, { role: 'node', name: nodeId, days });
    await writeIdentity(join(data, 'tls', 'etcd'), etcdCa.certPem, forEtcd);
    installIssuingKeys(data);
  }
}

/**
 * Adds the issuing keys to a cluster that 0.1.0 created. Voters need them to admit nodes, renew certificates and rotate
 * CAs.
 */
export async function completeCertificates(cluster: DevCluster, dir: string): Promise<void> {
  const voters = cluster.nodes.filter(({ etcd }) => etcd !== null).map(({ base }) => nodePaths(base).data);
  const { ca } = devPaths(dir);
  if (voters.some(hasTrust) || !existsSync(join(ca, 'etcd'))) return;
  const installIssuingKeys = await createKeyInstaller(await loadCa(ca), await loadCa(join(ca, 'etcd')));
  for (const data of voters) installIssuingKeys(data);
}

/** As on installed hosts, except that etcd uses one CA for peers and clients, and the root key is discarded. */
async function createKeyInstaller(ca: Ca, etcdCa: Ca): Promise<(data: string) => void> {
  const root = await createCa(ca.clusterId);
  const [nodes, etcd] = await Promise.all([crossSignCa(root, ca), crossSignCa(root, etcdCa)]);
  const authorities = { nodes: ca.certPem, etcd: etcdCa.certPem, peers: etcdCa.certPem };
  const trust = { clusterId: ca.clusterId, root: root.certPem, authorities, certified: { nodes, etcd, peers: etcd } };
  return (data) => {
    writeTrust(data, trust);
    writeIssuingKeys(data, { nodes: ca.keyPem, etcd: etcdCa.keyPem, peers: etcdCa.keyPem });
  };
}
