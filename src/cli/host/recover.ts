/**
 * The steps of `claudecluster recover`. They prepare a new store, a new generation, and a root and etcd CAs that no
 * former member knows, beside the current data. None of it is used before `switchOver`. After a crash, the same command
 * resumes.
 */
import {
  createReadStream,
  existsSync,
  fsyncSync,
  mkdirSync,
  openSync,
  readFileSync,
  rmSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { parse, parseDocument, stringify } from 'yaml';
import { createAudit } from '../../agent/audit/audit.ts';
import { appliedIndexOf, readDatabaseOrigin } from '../../agent/backup/database.ts';
import type { SnapshotTool } from '../../agent/backup/snapshot-tool.ts';
import { readSnapshot } from '../../agent/backup/verify.ts';
import { readIssuingCas } from '../../api/trust.ts';
import { writeJsonAtomic, writeTextAtomic } from '../../base/files.ts';
import { openFile } from '../../base/open-file.ts';
import { nodePaths } from '../../base/paths.ts';
import { unsealChunks } from '../../base/sealed.ts';
import { readPemFile, readUserText } from '../../base/user-text.ts';
import { type Context, withSession } from '../../client/context.ts';
import {
  firstGeneration,
  isGeneration,
  isLaterGeneration,
  nextGeneration,
  readGeneration,
  saveGeneration,
} from '../../cluster/members/generation.ts';
import type { NodeConfig } from '../../config/node.ts';
import type { ManagedEtcd } from '../../daemon/compose/context.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import {
  asideDir,
  endRecovery,
  freshDir,
  type Recovery,
  recoveryDir,
  swapIn,
  writeRecovery,
} from '../../operator/recover/progress.ts';
import { restoreSnapshot } from '../../operator/recover/restore.ts';
import { type LogEntry, writesAfter } from '../../operator/recover/wal.ts';
import { asOwnerAsync, type Owner } from '../../root/as-owner.ts';
import { daemonUnit, type HostPaths } from '../../systemd/host-paths.ts';
import { stopDaemon } from './archive-node.ts';
import { createClusterFiles } from './new-cluster.ts';
import { writeVoterFiles } from './node-files.ts';
import { startNode } from './wait-until-ready.ts';

/** Allows time for the first start of the new store on a slow host. */
const startMs = 360_000;
/** Lifetime of the join token. An operator has to run a command on each other voter. */
const tokenMs = 4 * 3_600_000;

export interface Recovered {
  clusterId: string;
  nodeId: string;
  /** host:port. */
  address: string;
  /** The directory with the previous data. */
  aside: string;
  /** The data was restored on a host outside the cluster, so workers and client configurations do not trust its CA. */
  newHost: boolean;
  /** Voters that must rejoin. */
  others: string[];
  token: string;
  recoveryKey: string;
}

export type RecoverDeps = Omit<PrepareRecoveryDeps, 'id' | 'generationId' | 'report'>;

/** Throws ClusterError. @param progressRecord the contents of `recovery.json` */
export async function recover(
  ctx: Context,
  deps: RecoverDeps,
  progressRecord: Recovery,
  source: RecoverySource,
): Promise<Recovered> {
  const { config, owner } = deps;
  const { data, audit: dir, auditLock: lock } = nodePaths(config.own);
  const report = (text: string): Promise<void> => ctx.stderr.write(`${text}\n`);
  const prepareDeps = { ...deps, id: progressRecord.id, generationId: ctx.clock.randomId(4), report };
  const recordPhase = (phase: Recovery['phase']): Promise<void> =>
    asOwnerAsync(owner, async () => writeRecovery(data, { ...progressRecord, phase }));
  const warn = (fields: object, message: string): void => void report(`${message}: ${JSON.stringify(fields)}`);
  const audit = createAudit({ ...config.audit, dir, lock, clock: ctx.clock, logger: { warn } });
  const event = {
    who: ctx.user,
    fingerprint: '',
    peer: 'this host',
    method: 'recover',
    what: `from ${progressRecord.from}`,
  };
  const write = (outcome: string, why?: string): Promise<void> =>
    asOwnerAsync(owner, () => audit.write({ ...event, outcome, ...(why === undefined ? {} : { why }) }));
  await write('begun');
  try {
    if (progressRecord.phase === 'making') await recordPhase('making');
    if (progressRecord.phase !== 'starting') {
      await report(`stopping ${daemonUnit}`);
      await stopDaemon(ctx.clock);
    }
    if (progressRecord.phase === 'making') {
      const { tool, version } = await deps.tool();
      await report(`creating a new store from ${progressRecord.from} with ${tool} ${version}`);
      await prepareRecovery(prepareDeps, source);
      await recordPhase('switching');
    }
    const aside = await switchOver(prepareDeps);
    await report(`moved the previous store and etcd's certificates and keys to ${aside}`);
    if (progressRecord.phase !== 'starting') await recordPhase('starting');
    await write('done');
  } catch (thrown) {
    const { code, message } = asClusterError(thrown);
    await write(code, message).catch(() => undefined);
    throw thrown;
  }
  const aside = asideDir(data, progressRecord.id);
  return { ...(await start(ctx, deps)), aside, newHost: await isNewHost(prepareDeps, aside) };
}

/** Removes the recovery's temporary files. Call this after the result has been printed. */
export async function endRecover({ config, paths, owner }: RecoverDeps): Promise<void> {
  rmSync(recoveryKeyFile(paths), { force: true });
  await asOwnerAsync(owner, async () => endRecovery(nodePaths(config.own).data));
}

async function start(ctx: Context, { config, paths }: RecoverDeps): Promise<Omit<Recovered, 'aside' | 'newHost'>> {
  const { nodeId } = config;
  const keyFile = recoveryKeyFile(paths);
  await startNode(ctx, 'start', { config: paths.operatorConfig, nodeId, withinMs: startMs });
  return withSession(ctx, { config: paths.operatorConfig }, async (session) => {
    const { nodes, cluster } = await session.control.status();
    const others = nodes.filter((one) => one.role === 'voter' && one.nodeId !== nodeId).map((one) => one.nodeId);
    const request = { do: 'create-token', role: 'voter', uses: Math.max(2, others.length), ttlMs: tokenMs } as const;
    const { token = '' } = await session.control.changeMembers(request, ctx.user);
    const recoveryKey = existsSync(keyFile) ? readFileSync(keyFile, 'utf8').trim() : '';
    return { clusterId: cluster.id, nodeId, address: config.advertise, others, token, recoveryKey };
  });
}

/** Where a cluster's data is taken from. */
export type RecoverySource = { kind: 'survivor' } | { kind: 'snapshot'; file: string; key?: string | undefined };

export interface PrepareRecoveryDeps {
  config: NodeConfig;
  etcd: ManagedEtcd;
  paths: HostPaths;
  owner: Owner;
  /** Used in the names of archived directories. */
  id: string;
  /** Random, 8 hex digits. */
  generationId: string;
  /** Finds the tool that restores snapshots. Throws ClusterError 'operator-needed' if etcd or the tool is missing. */
  tool(): Promise<SnapshotTool>;
  /** Prints a progress message. */
  report(text: string): Promise<void>;
}

/** The entries of data/ that a recovery replaces. */
const replacedEntries = [
  'etcd',
  'tls/etcd',
  'tls/peer',
  'trust.json',
  'issuing.json',
  'bootstrap.json',
  'founding.json',
  'etcd-others.json',
];
const operatorDir = ({ operatorConfig }: HostPaths): string => dirname(operatorConfig);
/**
 * Only root may read it: with `root.key` it can create CAs that new hosts trust. It is deleted once it has been
 * printed.
 */
export const recoveryKeyFile = (paths: HostPaths): string => join(operatorDir(paths), 'recovery.key');

const snapshotOf = (data: string): string => join(recoveryDir(data), 'store.db');

/**
 * Checks whether this host was set up only to restore the data and never belonged to the cluster. Its node CA is then
 * new, and no other node trusts it. Call between `switchOver` and `endRecovery`. Throws errno errors.
 * @param aside the directory with the previous data
 */
export async function isNewHost({ config, owner }: PrepareRecoveryDeps, aside: string): Promise<boolean> {
  const { data } = nodePaths(config.own);
  return asOwnerAsync(owner, async () => {
    const former = join(aside, databaseFile);
    const { clusterId } = readIssuingCas(data).nodes;
    const [own, now] = existsSync(former)
      ? await Promise.all([readDatabaseOrigin(former, clusterId), readDatabaseOrigin(snapshotOf(data), clusterId)])
      : [null, null];
    return own !== null && now !== null && !own.created.some((at) => now.created.includes(at));
  });
}

/**
 * Prepares the new store, CAs and generation beside the current data. Discards the leftovers of an earlier attempt.
 * Throws ClusterError 'verify-failed', 'refused', 'operator-needed' or 'disk'.
 */
export async function prepareRecovery(deps: PrepareRecoveryDeps, source: RecoverySource): Promise<void> {
  const { config, etcd, paths, owner, generationId } = deps;
  const { data } = nodePaths(config.own);
  const [recovery, fresh] = [recoveryDir(data), freshDir(data)];
  const snapshot = snapshotOf(data);
  // Open the file as root, because the daemon's user may not be able to read it.
  const chunks = source.kind === 'survivor' ? null : openSource(source);
  const { sealedRoot, recoveryKey } = await asOwnerAsync(owner, async () => {
    rmSync(recovery, { recursive: true, force: true });
    mkdirSync(fresh, { recursive: true, mode: 0o700 });
    await writeChunks(snapshot, chunks ?? createReadStream(ownDatabase(data)));
    if (source.kind === 'snapshot') await requireIntact(snapshot, source.file);
    const cas = readIssuingCas(data);
    const { clusterId } = cas.nodes;
    const before = await readDatabaseOrigin(snapshot, clusterId);
    if (before === null) throw otherCluster(clusterId, source);
    const newGeneration = nextGeneration(
      latest([readGeneration(data) ?? firstGeneration, ...before.foundings.filter(isGeneration)]),
      generationId,
    );
    const hashed = source.kind === 'snapshot';
    const { nodeId: name } = config;
    const token = `${clusterId}-${newGeneration}`;
    const later = source.kind === 'survivor' ? await onlyInLog(deps) : [];
    const dataDir = join(fresh, 'etcd');
    await restoreSnapshot(await deps.tool(), { snapshot, hashed, dataDir, name, peer: etcd.peer, token, later });
    const addresses = { nodeId: name, node: config.advertise, join: '', etcdClient: etcd.client, etcdPeer: etcd.peer };
    const { files, ...root } = await createClusterFiles(clusterId, addresses, {
      known: cas.nodes,
      lifeMs: config.certificates.lifeMs,
    });
    if (files.voter === undefined) throw new ClusterError('internal', 'the recovered cluster has no voter');
    writeVoterFiles(fresh, files.trust, files.voter);
    writeJsonAtomic(join(fresh, 'trust.json'), files.trust);
    writeJsonAtomic(join(fresh, 'etcd-others.json'), { v: 1, clients: [] });
    saveGeneration(fresh, newGeneration);
    return root;
  });
  const rootDir = join(operatorDir(paths), 'fresh');
  mkdirSync(rootDir, { recursive: true, mode: 0o700 });
  writeFileSync(join(rootDir, 'root.key'), sealedRoot, { mode: 0o600 });
  writeFileSync(join(rootDir, 'recovery.key'), `${recoveryKey}\n`, { mode: 0o600 });
}

/**
 * Switches to the prepared data; safe to repeat after a crash. Returns the path of the previous data. Throws errno
 * errors.
 */
export async function switchOver({ config, paths, owner, id }: PrepareRecoveryDeps): Promise<string> {
  const { data } = nodePaths(config.own);
  const aside = asideDir(data, id);
  await asOwnerAsync(owner, async () => swapIn({ target: data, fresh: freshDir(data), aside }, replacedEntries));
  const operator = operatorDir(paths);
  const fresh = join(operator, 'fresh');
  swapIn({ target: operator, fresh, aside: join(operator, `before-${id}`) }, ['root.key', 'recovery.key']);
  rmSync(fresh, { recursive: true, force: true });
  // A former voter could answer for the old cluster, so root's client contacts only this node and follows its
  // redirects.
  const client = parse(readUserText(paths.operatorConfig)) as object;
  const own = { addresses: [config.advertise], nodes: [config.nodeId] };
  writeTextAtomic(paths.operatorConfig, stringify({ ...client, ...own }), undefined, 0o600);
  // The former etcd members do not belong to the recovered cluster.
  const document = parseDocument(readUserText(paths.nodeConfig));
  document.setIn(['etcd', 'others'], []);
  writeTextAtomic(paths.nodeConfig, document.toString(), undefined, 0o644);
  return aside;
}

const latest = (generations: string[]): string =>
  generations.reduce((one, other) => (isLaterGeneration(other, one) ? other : one));

const databaseFile = 'etcd/member/snap/db';

function ownDatabase(data: string): string {
  const file = join(data, databaseFile);
  if (existsSync(file)) return file;
  const next = 'claudecluster recover --from-backup FILE; claudecluster backup list shows the backups on this host';
  throw new ClusterError('refused', 'this host has no store to recover from', { seen: `${file} does not exist`, next });
}

/**
 * The last writes before an outage may exist only in etcd's write-ahead log. An unreadable log does not stop a
 * recovery.
 */
async function onlyInLog({ config, report }: PrepareRecoveryDeps): Promise<LogEntry[]> {
  const { data } = nodePaths(config.own);
  try {
    const later = writesAfter(join(data, 'etcd/member/wal'), appliedIndexOf(ownDatabase(data)));
    if (later.length > 0) await report(`replaying ${later.length} writes from etcd's write-ahead log`);
    return later;
  } catch (thrown) {
    await report(
      `Cannot read etcd's write-ahead log: ${asClusterError(thrown).message}. The last writes before the outage may be lost. Check that \`claudecluster status\` shows what you expect.`,
    );
    return [];
  }
}

function openSource({ file, key }: { file: string; key?: string | undefined }): AsyncIterable<Uint8Array> {
  try {
    const chunks = createReadStream('', { fd: openSync(file, 'r') });
    return key === undefined ? chunks : unsealChunks(chunks, readPemFile(key));
  } catch (cause) {
    throw new ClusterError('usage', `cannot read ${file}`, { seen: asClusterError(cause).message }, cause);
  }
}

async function writeChunks(file: string, chunks: AsyncIterable<Uint8Array>): Promise<void> {
  using opened = openFile(file, 'w', 0o600);
  try {
    for await (const chunk of chunks) for (let at = 0; at < chunk.length;) at += writeSync(opened.fd, chunk, at);
    fsyncSync(opened.fd);
  } catch (cause) {
    const seen = asClusterError(cause).message;
    throw new ClusterError(
      'verify-failed',
      'the data cannot be copied',
      { seen, next: 'check the disk and the decryption key' },
      cause,
    );
  }
}

async function requireIntact(snapshot: string, file: string): Promise<void> {
  const { broken } = await readSnapshot(snapshot);
  if (broken === '') return;
  const next = 'choose another snapshot: claudecluster backup list';
  throw new ClusterError('verify-failed', `${file} is not an intact snapshot`, { seen: broken, next });
}

function otherCluster(clusterId: string, source: RecoverySource): ClusterError {
  const what = source.kind === 'survivor' ? 'the store of this host' : source.file;
  return new ClusterError('refused', `${what} does not belong to cluster ${clusterId}`, {
    wanted: `a store of ${clusterId}, which this host belongs to`,
    next: 'on a new host, first run claudecluster init --advertise ADDRESS --cluster ID, with the cluster ID of the backup',
  });
}
