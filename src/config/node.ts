/** The configuration of a node. All other code trusts the resulting type. */

import { dirname, resolve } from 'node:path';
import { z } from 'zod';
import { hostAndPort } from '../base/address.ts';
import { publicAddressesMax, publicAddressSchema } from '../cluster/members/records.ts';
import { ClusterError } from '../errors.ts';
import { defaultPushBytesMax, keptReleases } from '../release/disk-space.ts';
import { parseProxySettings } from '../services/proxy-settings.ts';
import { absolutePem, absoluteTls, checkSettings, hostPort, nodeId, readSettings, tlsSchema } from './file.ts';

const fixedHostPort = hostPort.refine((address) => {
  const { port } = hostAndPort(address);
  return port >= 1 && port <= 65_535;
}, 'host:port with a port from 1 to 65535');
export const ms = z.int().positive();

const managedEtcd = z.strictObject({
  /** host:port for clients and for peers; both TLS. */
  client: hostPort,
  peer: hostPort,
  /** Client addresses of the other members, used when this node's member does not respond. */
  others: z.array(hostPort).default([]),
  /** etcd's own timing, ms. */
  heartbeatMs: ms.default(100),
  electionMs: ms.default(1000),
  /**
   * Certificates for etcd, from a separate CA, because etcd gives every client the whole store (P9). Default: the
   * node's.
   */
  tls: tlsSchema.optional(),
  /** Certificates for traffic between members, from a separate CA. Default: `etcd.tls`. */
  peerTls: tlsSchema.optional(),
  /** The etcd binary. */
  binary: z.string().default('etcd'),
});

const externalEtcd = z.strictObject({
  /** host:port of each member of an external etcd. */
  endpoints: z.array(hostPort).min(1),
  /** Client certificates for it. Default: the node's. */
  tls: tlsSchema.optional(),
  /** Prefix of every key, for a shared etcd. The same on every node. Default: none. */
  prefix: z
    .string()
    .regex(/^(\/[A-Za-z0-9._-]+)*$/, 'a path, /like/this')
    .default(''),
});

/** A member that the node runs, or an external etcd. */
export const etcdSchema = z.union([managedEtcd, externalEtcd]);
export type EtcdConfig = z.infer<typeof etcdSchema>;

export const certificatesSchema = z.strictObject({
  /** Lifetime of node certificates, in ms. They are renewed after half of it. Default: 30 days on installed hosts. */
  lifeMs: ms.min(10_000).optional(),
});

export const httpSchema = z.strictObject({
  /** Addresses other than loopback require a cluster certificate. Default: 127.0.0.1:7425 on installed hosts. */
  listen: hostPort.or(z.literal('none')).optional(),
  /** Allow read-only access without a login, for example for a wall display. */
  anonymous: z.boolean().default(false),
});

export const probeSchema = z.strictObject({
  /** Interval between writes to the store, in ms. 0 disables the probe. */
  everyMs: z.int().min(50).max(60_000).or(z.literal(0)).default(0),
});

export const backupSchema = z.strictObject({
  /** Interval between backups, in ms; 0 means only before updates. Default: a day. */
  everyMs: z.int().nonnegative().default(86_400_000),
  /** Number of backups to keep on this disk. */
  keep: z.int().min(1).max(1000).default(14),
  /** Maximum age, in ms. The newest backup is always kept. Default: 30 days. */
  keepMs: ms.default(30 * 86_400_000),
  /** A P-256 key that backups are encrypted for, as PEM or a path. Default: no encryption. */
  publicKey: z.string().optional(),
  /** Start an update only if its backup succeeded. */
  required: z.boolean().default(false),
});

const hook = z.strictObject({
  /** The command: no shell, argv[0] is looked up in PATH. */
  argv: z.array(z.string().min(1)).min(1),
  timeoutMs: ms.max(600_000).default(30_000),
});

/**
 * Settings that may get new values, with the fallback for an unknown one. An unknown value must not prevent a start.
 */
const extensibleSettings = {
  logLevel: { known: ['debug', 'info', 'warn', 'error'], instead: 'info' },
  stragglers: { known: ['update', 'leave'], instead: 'leave' },
  approval: { known: ['none', 'required'], instead: 'required' },
} as const;

const nodeConfigSchema = z.strictObject({
  service: z.string().default('claudecluster'),
  nodeId,
  role: z.enum(['voter', 'worker']).default('voter'),
  /** Relative to the configuration file. Default: its directory. */
  base: z.string().default('.'),
  /**
   * On an installed host: the directory that the daemon writes, with its store and keys. There `base` belongs to root,
   * and only the root helper changes it. Default: base.
   */
  own: z.string().optional(),
  /** The gRPC address to listen on. Other nodes connect to `advertise`, which defaults to it. */
  listen: hostPort,
  advertise: hostPort.optional(),
  /** Address of the join listener, which is open while a token exists. Default: none. */
  join: hostPort.optional(),
  /** Whether an operator must approve a host that joins with a token. The same on every voter. */
  approval: z.enum(extensibleSettings.approval.known).default('none'),
  /** Required on voters. A worker's file from 0.1.0 has it in place of `voters`, and it is then ignored. */
  etcd: etcdSchema.optional(),
  /** gRPC addresses of the voters that a worker contacts first. They tell it about the others. */
  voters: z.array(hostPort).min(1).optional(),
  /** The nodeIds that may answer at these addresses. Default: any node, until a voter has sent the list of voters. */
  voterIds: z.array(nodeId).min(1).optional(),
  tls: tlsSchema,
  /** Settings for the node certificates that a voter issues. The same on every voter. */
  certificates: certificatesSchema.prefault({}),
  /** Membership heartbeat, ms. */
  heartbeatMs: ms.default(5000),
  /** Lease of the node's record and of the leadership, ms. etcd counts whole seconds, and at least 2. */
  leaseMs: ms.default(5000),
  /** With `require: signed` the node accepts only signed releases, as with an unknown value. The same on every node. */
  releases: z
    .strictObject({ require: z.enum(['none', 'signed']).catch('signed').default('none') })
    .default({ require: 'none' }),
  /** Number of releases kept on disk in addition to those in use. */
  keepReleases: z.int().min(1).max(keptReleases.max).default(keptReleases.default),
  /** Bytes of the disk that releases leave free, for the store and the daemon. Default: 2 GiB, or a tenth of a smaller disk. */
  diskReserveBytes: z.int().nonnegative().optional(),
  /** Maximum size of a pushed build. */
  pushBytesMax: z.int().positive().default(defaultPushBytesMax),
  /** Backups of the store, which the leader writes to its own disk. The same on every voter. */
  backup: backupSchema.prefault({}),
  /** For this many ms after its update, a committed release that keeps failing still rolls back. */
  probationMs: ms.default(600_000),
  /** Allow `claudecluster exec` on this node. Default: true, except on installed hosts. */
  exec: z.boolean().optional(),
  /** Allow `claudecluster nodes reboot` for this host. Only root's program reads it. Default: true. */
  reboot: z.boolean().optional(),
  /** Restart a database after an update of its package. Only root's program reads it. Default: true. */
  restartDatabases: z.boolean().optional(),
  /** Size and number of the audit log's files. */
  audit: z
    .strictObject({
      fileBytes: z.int().min(65_536).max(100_000_000).default(2_000_000),
      files: z.int().min(2).max(1_000).default(32),
    })
    .prefault({}),
  /** Run around a restart for an update; a failure of the first stops the activation. */
  hooks: z
    .strictObject({
      beforeRestart: hook.optional(),
      afterRestart: hook.optional(),
      /** The leader runs it for each notification, which it gets on standard input. The same on every voter. */
      notice: hook.optional(),
    })
    .default({}),
  /** /metrics for Prometheus. Addresses other than loopback require a cluster certificate. Default: disabled. */
  metrics: z.strictObject({ listen: hostPort }).optional(),
  /** Where load balancers ask whether a service is ready. It needs no login. Default: disabled. */
  services: z.strictObject({ listen: fixedHostPort.optional() }).nullish(),
  /** The addresses at which clients reach this host, for the DNS records of domains. Default: unknown. */
  publicAddress: z
    .preprocess(
      (given) => (typeof given === 'string' ? [given] : given),
      z.array(publicAddressSchema).min(1).max(publicAddressesMax),
    )
    .optional(),
  /** Where the proxy listens. `parseProxySettings` checks the values, because root's programs read them too. */
  proxy: z.strictObject({ listen: z.unknown(), trusted: z.unknown(), peerPort: z.unknown() }).partial().nullish(),
  /** Where a voter serves the page. */
  http: httpSchema.optional(),
  /** Lets a voter write to the store continuously, to measure gaps in its availability. */
  probe: probeSchema.prefault({}),
  /** Number of finished updates that keep their record and events. The same on every voter. */
  history: z.strictObject({ keep: z.int().min(1).max(1_000).default(50) }).prefault({}),
  /** Whether the leader updates a node that returns with an outdated release. */
  stragglers: z.enum(extensibleSettings.stragglers.known).default('update'),
  logLevel: z.enum(extensibleSettings.logLevel.known).default('info'),
});
export type NodeConfig = Omit<z.infer<typeof nodeConfigSchema>, 'own'> & {
  file: string;
  own: string;
  advertise: string;
  /** Warnings, such as ignored keys, to log once at startup. */
  warnings: string[];
};

/** The configuration of a node that connects to the store directly. */
export type ConfigWithEtcd = NodeConfig & { etcd: EtcdConfig };

function replaceUnknownValues(value: unknown): string[] {
  if (typeof value !== 'object' || value === null) return [];
  const settings = value as Record<string, unknown>;
  return Object.entries(extensibleSettings).flatMap(([name, { known, instead }]) => {
    const given = settings[name];
    if (typeof given !== 'string' || (known as readonly string[]).includes(given)) return [];
    settings[name] = instead;
    return [`${name}: unknown value ${JSON.stringify(given)}, using ${instead} (known values: ${known.join(', ')})`];
  });
}

/** Reads a node's configuration; all paths in the result are absolute. Throws ClusterError 'config'. */
export function loadNodeConfig(path: string): NodeConfig {
  const file = resolve(path);
  const { config, warnings } = checkSettings(nodeConfigSchema, readSettings(file), file, replaceUnknownValues);
  const dir = dirname(file);
  requireClusterAccess(config, file);
  parseProxySettings(config.proxy);
  const { etcd, ...others } = config;
  const { publicKey } = config.backup;
  return {
    ...others,
    file,
    base: resolve(dir, config.base),
    own: resolve(dir, config.own ?? config.base),
    advertise: config.advertise ?? config.listen,
    tls: absoluteTls(config.tls, dir),
    backup: { ...config.backup, ...(publicKey === undefined ? {} : { publicKey: absolutePem(publicKey, dir) }) },
    ...(etcd !== undefined && config.role === 'voter' && { etcd: withAbsolutePaths(etcd, dir) }),
    warnings,
  };
}

function withAbsolutePaths(etcd: EtcdConfig, dir: string): EtcdConfig {
  const tls = etcd.tls === undefined ? {} : { tls: absoluteTls(etcd.tls, dir) };
  if ('endpoints' in etcd) return { ...etcd, ...tls };
  return { ...etcd, ...tls, ...(etcd.peerTls === undefined ? {} : { peerTls: absoluteTls(etcd.peerTls, dir) }) };
}

function requireClusterAccess({ role, etcd, voters, backup }: z.infer<typeof nodeConfigSchema>, file: string): void {
  if (backup.required && etcd !== undefined && 'endpoints' in etcd) {
    const next = 'remove backup.required, and back up the external etcd separately';
    throw new ClusterError(
      'config',
      `${file}: backup.required: this node does not back up an external etcd (etcd.endpoints)`,
      { next },
    );
  }
  if (etcd !== undefined || (role === 'worker' && voters !== undefined)) return;
  const missing = role === 'worker' ? 'voters' : 'etcd';
  const next =
    role === 'worker'
      ? 'write `voters: [HOST:PORT]`, with the gRPC address (`listen`) of at least one voter'
      : 'write `etcd: { client: HOST:PORT, peer: HOST:PORT }` to run an etcd member, or `etcd: { endpoints: [HOST:PORT] }`';
  throw new ClusterError('config', `${file}: ${missing}: a ${role} needs it to reach its cluster`, { next });
}

/** Throws ClusterError 'config' if the node has no direct access to the store. */
export function withEtcd(config: NodeConfig): ConfigWithEtcd {
  const { etcd, nodeId, file } = config;
  if (etcd !== undefined) return { ...config, etcd };
  throw new ClusterError(
    'config',
    `${nodeId} has no direct access to the store: it reaches its cluster through voters`,
    {
      nodeId,
      seen: `${file} has no etcd section`,
      next: 'run this on a voter',
    },
  );
}

/** host:port of each member that this voter knows of, its own first. */
export const storeEndpoints = ({ etcd }: Pick<ConfigWithEtcd, 'etcd'>): string[] =>
  'endpoints' in etcd ? etcd.endpoints : [etcd.client, ...etcd.others];

/** The key prefix, as an option for a store connection. */
export const storePrefix = ({ etcd }: Pick<NodeConfig, 'etcd'>): { prefix?: string } =>
  etcd !== undefined && 'endpoints' in etcd ? { prefix: etcd.prefix } : {};

/** True on an installed host, where root owns the releases and only the root helper changes them. */
export function isInstalled({ base, own }: Pick<NodeConfig, 'base' | 'own'>): boolean {
  return own !== base;
}

/**
 * A local cluster gets certificates that outlive it: its keys never leave the machine, and it needs no manual renewal.
 */
export const certificateLifeMs = (config: Pick<NodeConfig, 'base' | 'own' | 'certificates'>): number =>
  config.certificates.lifeMs ?? (isInstalled(config) ? 30 : 3_650) * 86_400_000;

/**
 * The interval of the checks that an idle node repeats, in ms. At half a heartbeat they coincide with its other polls.
 * A long heartbeat does not delay them further, because they are safeguards.
 */
export const idleCheckMs = ({ heartbeatMs }: Pick<NodeConfig, 'heartbeatMs'>, shortestMs = 1_000): number =>
  Math.min(Math.max(shortestMs, heartbeatMs / 2), 2_500);

/** The certificates that this node presents to etcd. */
export function etcdTlsPaths(config: Pick<NodeConfig, 'etcd' | 'tls'>): NodeConfig['tls'] {
  return config.etcd?.tls ?? config.tls;
}
