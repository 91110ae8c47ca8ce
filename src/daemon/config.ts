/**
 * Parses config.yaml of a node or a client (CLI, MCP); all other code trusts the resulting types. Required values are
 * checked strictly. Unknown keys only cause a warning, because after a rollback the older release must start with the
 * newer one's configuration (P11).
 */
import { readFileSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { z } from 'zod';
import { isPem } from '../api/pem-files.ts';
import { addressPattern, hostAndPort, nodeIdPattern } from '../base/address.ts';
import { orElse } from '../base/files.ts';
import { inlineConfig, readInlineConfig } from '../base/inline-config.ts';
import { sshDestination } from '../base/ssh.ts';
import { decodeText, encodingOf, findPasteArtifact } from '../base/user-text.ts';
import { lineOf, parseSettings } from '../base/yaml-file.ts';
import { type NodeRecord, publicAddressesMax, publicAddressSchema } from '../cluster/members/records.ts';
import { ClusterError } from '../errors.ts';
import { defaultProxySettings } from '../ports/proxy.ts';
import { releaseLimits } from '../release/limits.ts';
import { releaseRules } from '../release/signed/admit.ts';
import { parseProxySettings } from '../services/proxy-settings.ts';
import { proxyAddresses } from '../supervisor/services/ports.ts';
import { dropUnknownKeys } from './unknown-keys.ts';

export const hostPort = z.string().regex(addressPattern, 'host:port');
const fixedHostPort = hostPort.refine((address) => {
  const { port } = hostAndPort(address);
  return port >= 1 && port <= 65_535;
}, 'host:port with a port from 1 to 65535');
export const ms = z.int().positive();

export const tlsSchema = z.strictObject({
  /** PEM files; relative paths are relative to the configuration file. */
  ca: z.string(),
  cert: z.string(),
  key: z.string(),
});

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

const nodeId = z.string().regex(nodeIdPattern, 'lower-case letters, digits and dashes, as a host name label');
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
  /** Required on voters. A worker may have it from 0.1.0, and uses it only while no voter accepts its stream. */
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
  /** With `require: signed` the node accepts only signed releases. The same on every node. */
  releases: releaseRules.default({ require: 'none' }),
  ...releaseLimits,
  /** Backups of the store, which the leader writes to its own disk. The same on every voter. */
  backup: backupSchema.prefault({}),
  /** For this many ms after its update, a committed release that keeps failing still rolls back. */
  probationMs: ms.default(600_000),
  /** Allow `claudecluster exec` on this node. Default: true, except on installed hosts. */
  exec: z.boolean().optional(),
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

interface Settings {
  value: object;
  text: string;
  encoding: string;
}

/** Other tools take their manifest with --config. Throws ClusterError 'config' if `text` is that of a service. */
export function refuseManifest(text: string, file: string): void {
  if (!/^(run|unit):/m.test(text) || /^tls:/m.test(text)) return;
  throw new ClusterError('config', `${file} is the manifest of a service, not the configuration of a cluster`, {
    wanted: 'in --config or CLAUDECLUSTER_CONFIG, the file with the addresses of the cluster and your certificate',
    next: '`deploy` finds claudecluster.yaml in the directory that it deploys; for another one, pass --manifest FILE',
  });
}

function readSettings(file: string): Settings {
  let bytes: Buffer;
  try {
    bytes = file === inlineConfig ? readInlineConfig() : readFileSync(file);
  } catch (cause) {
    throw new ClusterError(
      'config',
      `cannot read ${file}`,
      { seen: (cause as Error).message, next: 'pass --config FILE or set CLAUDECLUSTER_CONFIG' },
      cause,
    );
  }
  const text = decodeText(bytes);
  refuseManifest(text, file);
  return { value: parseSettings(text, file), text, encoding: encodingOf(bytes) };
}

/** Validates the settings. Unknown keys are dropped, each with a warning. */
function check<T>(schema: z.ZodType<T>, { value, text }: Settings, file: string): { config: T; warnings: string[] } {
  const { known, warnings } = dropUnknownKeys(schema, value);
  warnings.push(...replaceUnknownValues(known));
  const odd = findPasteArtifact(text);
  // An invisible character in pasted text can hide a setting or change its value.
  if (odd !== null && (warnings.length > 0 || JSON.stringify(value).includes('\ufffd'))) warnings.push(odd);
  const parsed = schema.safeParse(known);
  if (parsed.success) return { config: parsed.data, warnings: warnings.map((text) => `${file}: ${text}`) };
  const issue = parsed.error.issues[0];
  const where = issue?.path.join('.') || '(top)';
  // A missing key may be present under a mistyped name.
  const causes = [...new Set([lineOf(text, issue?.path ?? []), ...warnings, odd ?? ''])].filter(Boolean);
  const seen = causes.length === 0 ? {} : { seen: causes.join('; ') };
  throw new ClusterError('config', `${file}: ${where}: ${issue?.message ?? 'invalid value'}`, {
    ...seen,
    next: 'see docs/operating/reference.md, "Configuration"',
  });
}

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

function absoluteTls<T extends { ca: string; cert: string; key: string }>(paths: T, dir: string): T {
  const at = (given: string): string => absolutePem(given, dir);
  return { ...paths, ca: at(paths.ca), cert: at(paths.cert), key: at(paths.key) };
}

/** A client's file may contain the certificates inline, so that its owner needs only one file. */
const absolutePem = (given: string, dir: string): string => (isPem(given) ? given : resolve(dir, given));

/** Reads a node's configuration; all paths in the result are absolute. Throws ClusterError 'config'. */
export function loadNodeConfig(path: string): NodeConfig {
  const file = resolve(path);
  const settings = readSettings(file);
  const { config, warnings } = check(nodeConfigSchema, settings, file);
  if (settings.encoding !== 'UTF-8') {
    warnings.push(
      `${file}: the encoding is ${settings.encoding}; save it as UTF-8, because releases up to 0.4.0 cannot start with it`,
    );
  }
  const dir = dirname(file);
  requireClusterAccess(config, file);
  parseProxySettings(config.proxy);
  const etcd = config.etcd === undefined ? undefined : withAbsolutePaths(config.etcd, dir);
  const { publicKey } = config.backup;
  return {
    ...config,
    file,
    base: resolve(dir, config.base),
    own: resolve(dir, config.own ?? config.base),
    advertise: config.advertise ?? config.listen,
    tls: absoluteTls(config.tls, dir),
    backup: { ...config.backup, ...(publicKey === undefined ? {} : { publicKey: absolutePem(publicKey, dir) }) },
    ...(etcd === undefined ? {} : { etcd }),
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

/** What the leader needs to know about requests to domains on this node. Undefined if everything has its default. */
export function ingressOf(config: NodeConfig): NodeRecord['ingress'] {
  const proxy = (isInstalled(config) ? null : proxyAddresses(config.base)) ?? parseProxySettings(config.proxy);
  const ingress = {
    ...(config.publicAddress && { publicAddresses: config.publicAddress }),
    ...(!isDeepStrictEqual(proxy, defaultProxySettings) && { proxy }),
  };
  return Object.keys(ingress).length === 0 ? undefined : ingress;
}

/** The certificates that this node presents to etcd. */
export function etcdTlsPaths(config: Pick<NodeConfig, 'etcd' | 'tls'>): NodeConfig['tls'] {
  return config.etcd?.tls ?? config.tls;
}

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
  return checkClientConfig({ value: parseSettings(text, file), text, encoding: 'UTF-8' }, file);
}

function checkClientConfig(settings: Settings, file: string): ClientConfig {
  const { config, warnings } = check(clientConfigSchema, settings, file);
  for (const address of Object.keys(config.ssh ?? {}).filter((one) => !config.addresses.includes(one))) {
    warnings.push(`${file}: ssh.${address} is ignored: it is not one of \`addresses\``);
  }
  return { ...config, file, warnings, tls: absoluteTls(config.tls, dirname(file)) };
}
