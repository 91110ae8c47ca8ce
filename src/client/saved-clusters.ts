/** Reads and changes the user's saved clusters. Each is one ordinary client configuration, which `--config` takes too. */
import { mkdirSync } from 'node:fs';
import { dirname } from 'node:path';
import { stringify } from 'yaml';
import type { Identity } from '../api/identity.ts';
import { loadTls } from '../api/tls.ts';
import { lifetimeOf } from '../api/validity.ts';
import { readTextOrNull, removeDurable, removeStrayTmp, writeTextAtomic } from '../base/files.ts';
import { type ClientConfig, loadClientConfig, parseClientConfig } from '../config/client.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import {
  clusterFile,
  defaultClusterName,
  requireClusterFile,
  savedClusterNames,
  selectionFile,
} from './cluster-directory.ts';

type Env = Record<string, string | undefined>;

export interface SavedCluster {
  name: string;
  file: string;
  /** Commands use it unless something names another one. */
  selected: boolean;
  clusterId: string;
  /** The holder of the certificate. */
  identity: Pick<Identity, 'role' | 'name'>;
  /** When the certificate expires, in ISO 8601. */
  until: string;
  addresses: string[];
  /** Destinations for ssh, by the voter's address. */
  ssh: Record<string, string>;
  /** Destinations for ssh of all hosts that `setup` knows, by nodeId. */
  hosts: Record<string, string>;
}

export interface ClusterToSave {
  name: string;
  /** The text that `operator create` prints, or that of a saved file. */
  operatorFile: string;
  /** Default: those of `operatorFile`. */
  ssh?: Record<string, string>;
  /** Default: those of `operatorFile`. */
  hosts?: Record<string, string>;
  /** The current voters, for an `operatorFile` that is older than they are. Default: those of `operatorFile`. */
  voters?: { nodeId: string; address: string }[];
  /** Overwrite the file of another cluster with this name, or a damaged one. Default: refuse. */
  replace?: boolean;
  /** The path that `operatorFile` was read from, for errors and relative paths. Default: that of the saved file. */
  from?: string;
}

function readSaved(env: Env, name: string): SavedCluster {
  const { file, addresses, ssh = {}, hosts = {}, tls } = loadClientConfig(clusterFile(env, name));
  const { identity, cert } = loadTls(tls);
  return {
    name,
    file,
    selected: defaultClusterName(env) === name,
    clusterId: identity.clusterId,
    identity: { role: identity.role, name: identity.name },
    until: new Date(lifetimeOf(cert).endsMs).toISOString(),
    addresses,
    ssh,
    hosts,
  };
}

/** Returns null if no cluster has this name. Throws ClusterError 'config' for a damaged file. */
export const findSavedCluster = (env: Env, name: string): SavedCluster | null =>
  savedClusterNames(env).includes(name) ? readSaved(env, name) : null;

/** Sorted by name. It leaves out damaged files, and passes each to `onDamaged`. */
export function listSavedClusters(env: Env, onDamaged?: (name: string, error: ClusterError) => void): SavedCluster[] {
  return savedClusterNames(env).flatMap((name) => {
    try {
      return readSaved(env, name);
    } catch (thrown) {
      onDamaged?.(name, asClusterError(thrown));
      return [];
    }
  });
}

/**
 * Creates or updates a saved cluster, atomically. The first one becomes the selected one, and a later one never changes
 * the selection. Throws ClusterError 'usage' (invalid name, or that of another cluster), 'config' and 'disk'.
 */
export function saveCluster(env: Env, cluster: ClusterToSave): SavedCluster {
  const { name, operatorFile, voters, replace = false } = cluster;
  const file = clusterFile(env, name);
  const from = cluster.from ?? file;
  const given = parseClientConfig(operatorFile, from);
  const { ca, cert, key, identity } = loadTls(given.tls);
  if (!replace) refuseOtherCluster(env, name, identity.clusterId);
  const { ssh = given.ssh, hosts = given.hosts } = cluster;
  const settings: Omit<ClientConfig, 'file' | 'warnings'> = {
    addresses: voters?.map(({ address }) => address) ?? given.addresses,
    nodes: voters?.map(({ nodeId }) => nodeId) ?? given.nodes,
    relay: given.relay,
    ssh: unlessEmpty(ssh),
    hosts: unlessEmpty(hosts),
    tls: { ca: String(ca), cert: String(cert), key: String(key) },
  };
  const text = stringify(settings);
  parseClientConfig(text, from);
  const selected = defaultClusterName(env) ?? (savedClusterNames(env).length === 0 ? name : null);
  writePrivately(file, text);
  if (selected !== null) writePrivately(selectionFile(env), `${selected}\n`);
  return readSaved(env, name);
}

const unlessEmpty = (record?: Record<string, string>): Record<string, string> | undefined =>
  Object.keys(record ?? {}).length === 0 ? undefined : record;

/** The file may hold the only copy of a key, and manifests that name it would deploy elsewhere. */
function refuseOtherCluster(env: Env, name: string, clusterId: string): void {
  const saved = findSavedCluster(env, name);
  if (saved === null || saved.clusterId === clusterId) return;
  throw new ClusterError('usage', `another cluster is saved as ${name}`, {
    seen: `${saved.clusterId} at ${saved.addresses.join(', ')}`,
    wanted: clusterId,
    next: `choose another name, or remove that one first: claudecluster clusters remove ${name}`,
  });
}

/** Throws ClusterError 'usage' if no cluster has this name, and 'disk'. */
export function selectCluster(env: Env, name: string): void {
  requireClusterFile(env, name);
  writePrivately(selectionFile(env), `${name}\n`);
}

/** Deletes the file, also a damaged one. Throws like `selectCluster`. */
export function removeCluster(env: Env, name: string): void {
  const file = requireClusterFile(env, name);
  onDisk(file, () => {
    if (readTextOrNull(selectionFile(env))?.trim() === name) removeDurable(selectionFile(env));
    removeDurable(file);
  });
}

function writePrivately(file: string, text: string): void {
  onDisk(file, () => {
    mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
    removeStrayTmp(dirname(file));
    writeTextAtomic(file, text);
  });
}

function onDisk(file: string, change: () => void): void {
  try {
    change();
  } catch (cause) {
    const next = 'check the permissions and the free space there, or set XDG_CONFIG_HOME to another directory';
    throw new ClusterError('disk', `cannot change ${file}`, { seen: (cause as Error).message, next }, cause);
  }
}
