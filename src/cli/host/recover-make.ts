/**
 * All that a cluster which is founded anew needs on its first host, made beside what is there: the store, a root and CAs that no
 * former member knows, and the number of this founding. Nothing of it is in use before `switchOver`.
 */
import {
  closeSync,
  createReadStream,
  existsSync,
  fsyncSync,
  mkdirSync,
  openSync,
  rmSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { parse, parseDocument, stringify } from 'yaml';
import { writeJsonAtomic, writeTextAtomic } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { unsealChunks } from '../../base/sealed-file.ts';
import { readPemText, readWritten } from '../../base/written-text.ts';
import type { ManagedEtcd } from '../../daemon/compose/context.ts';
import type { NodeConfig } from '../../daemon/config.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { readIssuingCas } from '../../grpc/issuing.ts';
import type { SnapshotTool } from '../../host/backup/tool.ts';
import { readSnapshot } from '../../host/backup/verify.ts';
import { type Owner, whileOwner } from '../../host/managers/systemd/as-owner.ts';
import type { HostPlaces } from '../../host/managers/systemd/places.ts';
import { appliedIndexOf } from '../../host/recover/database.ts';
import { lookInside } from '../../host/recover/inside.ts';
import { type LogEntry, writesAfter } from '../../host/recover/log.ts';
import { asideDir, freshDir, recoveryDir } from '../../host/recover/progress.ts';
import { restoreSnapshot } from '../../host/recover/restore.ts';
import { swapIn } from '../../host/recover/swap.ts';
import {
  firstFounding,
  foundingAfter,
  isFounding,
  isLater,
  noteFounding,
  readFounding,
} from '../../members/founding.ts';
import { foundCluster } from './found.ts';
import { writeVoterFiles } from './node-files.ts';

/** Where a cluster's data is taken from. */
export type Source = { kind: 'survivor' } | { kind: 'snapshot'; file: string; key?: string | undefined };

export interface MakeDeps {
  config: NodeConfig;
  etcd: ManagedEtcd;
  places: HostPlaces;
  owner: Owner;
  /** Used in the names of archived directories. */
  id: string;
  /** Random, 8 hex digits. */
  foundingId: string;
  /** Finds the tool that restores snapshots. Throws ClusterError 'operator-needed' if etcd or the tool is missing. */
  tool(): Promise<SnapshotTool>;
  /** Prints a progress message. */
  say(text: string): Promise<void>;
}

/** The entries of data/ that a recovery replaces. */
const changed = [
  'etcd',
  'tls/etcd',
  'tls/peer',
  'trust.json',
  'issuing.json',
  'bootstrap.json',
  'founding.json',
  'etcd-others.json',
];
const operatorDir = ({ operatorConfig }: HostPlaces): string => dirname(operatorConfig);
/**
 * Only root may read it: with `root.key` it can create CAs that new hosts trust. It is deleted once it has been
 * printed.
 */
export const recoveryKeyFile = (places: HostPlaces): string => join(operatorDir(places), 'recovery.key');

const snapshotOf = (data: string): string => join(recoveryDir(data), 'store.db');

/**
 * Checks whether this host was set up only to restore the data and never belonged to the cluster. Its node CA is then
 * new, and no other node trusts it. Call between `switchOver` and `endRecovery`. Throws errno errors.
 * @param aside the directory with the previous data
 */
export async function isNewHost({ config, owner }: MakeDeps, aside: string): Promise<boolean> {
  const { data } = nodePaths(config.own);
  return whileOwner(owner, async () => {
    const former = join(aside, databaseFile);
    const { clusterId } = readIssuingCas(data).nodes;
    const [own, now] = existsSync(former)
      ? await Promise.all([lookInside(former, clusterId), lookInside(snapshotOf(data), clusterId)])
      : [null, null];
    return own !== null && now !== null && !own.created.some((at) => now.created.includes(at));
  });
}

/**
 * Prepares the new store, CAs and generation beside the current data. Discards the leftovers of an earlier attempt.
 * Throws ClusterError 'verify-failed', 'refused', 'operator-needed' or 'disk'.
 */
export async function makeFresh(deps: MakeDeps, source: Source): Promise<void> {
  const { config, etcd, places, owner, foundingId } = deps;
  const { data } = nodePaths(config.own);
  const [recovery, fresh] = [recoveryDir(data), freshDir(data)];
  const snapshot = snapshotOf(data);
  // Open the file as root, because the daemon's user may not be able to read it.
  const chunks = source.kind === 'survivor' ? null : openSource(source);
  const { sealedRoot, recoveryKey } = await whileOwner(owner, async () => {
    rmSync(recovery, { recursive: true, force: true });
    mkdirSync(fresh, { recursive: true, mode: 0o700 });
    await writeChunks(snapshot, chunks ?? createReadStream(ownDatabase(data)));
    if (source.kind === 'snapshot') await needWhole(snapshot, source.file);
    const cas = readIssuingCas(data);
    const { clusterId } = cas.nodes;
    const before = await lookInside(snapshot, clusterId);
    if (before === null) throw otherCluster(clusterId, source);
    const founding = foundingAfter(
      latest([readFounding(data) ?? firstFounding, ...before.foundings.filter(isFounding)]),
      foundingId,
    );
    const hashed = source.kind === 'snapshot';
    const { nodeId: name } = config;
    const token = `${clusterId}-${founding}`;
    const later = source.kind === 'survivor' ? await onlyInLog(deps) : [];
    const dataDir = join(fresh, 'etcd');
    await restoreSnapshot(await deps.tool(), { snapshot, hashed, dataDir, name, peer: etcd.peer, token, later });
    const addresses = { nodeId: name, node: config.advertise, join: '', etcdClient: etcd.client, etcdPeer: etcd.peer };
    const { files, ...root } = await foundCluster(clusterId, addresses, {
      known: cas.nodes,
      lifeMs: config.certificates.lifeMs,
    });
    if (files.voter === undefined) throw new ClusterError('internal', 'the recovered cluster has no voter');
    writeVoterFiles(fresh, files.trust, files.voter);
    writeJsonAtomic(join(fresh, 'trust.json'), files.trust);
    writeJsonAtomic(join(fresh, 'etcd-others.json'), { v: 1, clients: [] });
    noteFounding(fresh, founding);
    return root;
  });
  const rootDir = join(operatorDir(places), 'fresh');
  mkdirSync(rootDir, { recursive: true, mode: 0o700 });
  writeFileSync(join(rootDir, 'root.key'), sealedRoot, { mode: 0o600 });
  writeFileSync(join(rootDir, 'recovery.key'), `${recoveryKey}\n`, { mode: 0o600 });
}

/**
 * Switches to the prepared data; safe to repeat after a crash. Returns the path of the previous data. Throws errno
 * errors.
 */
export async function switchOver({ config, places, owner, id }: MakeDeps): Promise<string> {
  const { data } = nodePaths(config.own);
  const aside = asideDir(data, id);
  await whileOwner(owner, async () => swapIn({ place: data, fresh: freshDir(data), aside }, changed));
  const operator = operatorDir(places);
  const fresh = join(operator, 'fresh');
  swapIn({ place: operator, fresh, aside: join(operator, `before-${id}`) }, ['root.key', 'recovery.key']);
  rmSync(fresh, { recursive: true, force: true });
  // A former voter could answer for the old cluster, so root's client contacts only this node and follows its
  // redirects.
  const client = parse(readWritten(places.operatorConfig)) as object;
  const own = { addresses: [config.advertise], nodes: [config.nodeId] };
  writeTextAtomic(places.operatorConfig, stringify({ ...client, ...own }), undefined, 0o600);
  // The former etcd members do not belong to the recovered cluster.
  const document = parseDocument(readWritten(places.nodeConfig));
  document.setIn(['etcd', 'others'], []);
  writeTextAtomic(places.nodeConfig, document.toString(), undefined, 0o644);
  return aside;
}

const latest = (foundings: string[]): string => foundings.reduce((one, other) => (isLater(other, one) ? other : one));

const databaseFile = 'etcd/member/snap/db';

function ownDatabase(data: string): string {
  const file = join(data, databaseFile);
  if (existsSync(file)) return file;
  const next = 'claudecluster recover --from-snapshot FILE; claudecluster backup list shows the snapshots on this host';
  throw new ClusterError('refused', 'this host has no store to recover from', { seen: `${file} does not exist`, next });
}

/**
 * The last writes before an outage may exist only in etcd's write-ahead log. An unreadable log does not stop a
 * recovery.
 */
async function onlyInLog({ config, say }: MakeDeps): Promise<LogEntry[]> {
  const { data } = nodePaths(config.own);
  try {
    const later = writesAfter(join(data, 'etcd/member/wal'), appliedIndexOf(ownDatabase(data)));
    if (later.length > 0) await say(`replaying ${later.length} writes from etcd's write-ahead log`);
    return later;
  } catch (thrown) {
    await say(
      `Cannot read etcd's write-ahead log: ${asClusterError(thrown).message}. The last writes before the outage may be lost. Check that \`claudecluster status\` shows what you expect.`,
    );
    return [];
  }
}

function openSource({ file, key }: { file: string; key?: string | undefined }): AsyncIterable<Uint8Array> {
  try {
    const chunks = createReadStream('', { fd: openSync(file, 'r') });
    return key === undefined ? chunks : unsealChunks(chunks, readPemText(key));
  } catch (cause) {
    throw new ClusterError('usage', `cannot read ${file}`, { seen: asClusterError(cause).message }, cause);
  }
}

async function writeChunks(file: string, chunks: AsyncIterable<Uint8Array>): Promise<void> {
  const fd = openSync(file, 'w', 0o600);
  try {
    for await (const chunk of chunks) for (let at = 0; at < chunk.length; ) at += writeSync(fd, chunk, at);
    fsyncSync(fd);
  } catch (cause) {
    const seen = asClusterError(cause).message;
    throw new ClusterError(
      'verify-failed',
      'the data cannot be copied',
      { seen, next: 'check the disk and the decryption key' },
      cause,
    );
  } finally {
    closeSync(fd);
  }
}

async function needWhole(snapshot: string, file: string): Promise<void> {
  const { broken } = await readSnapshot(snapshot);
  if (broken === '') return;
  const next = 'choose another snapshot: claudecluster backup list';
  throw new ClusterError('verify-failed', `${file} is not an intact snapshot`, { seen: broken, next });
}

function otherCluster(clusterId: string, source: Source): ClusterError {
  const what = source.kind === 'survivor' ? 'the store of this host' : source.file;
  return new ClusterError('refused', `${what} does not belong to cluster ${clusterId}`, {
    wanted: `a store of ${clusterId}, which this host belongs to`,
    next: 'on a new host, first run claudecluster init --advertise ADDRESS --cluster ID, with the cluster ID of the backup',
  });
}
