/**
 * `claudecluster node promote`: makes this host's worker a voter. A voter admits it as a learner, this command writes
 * a voter's files and restarts the daemon, and the leader gives it its vote. Services do not depend on the daemon, and
 * keep running.
 *
 * promotion.json, beside root's configuration, is written before any other file and removed last. With it, a repeated
 * command continues, and a failed one restores the worker.
 */
import { rmSync } from 'node:fs';
import { z } from 'zod';
import { createRequest } from '../../api/ca.ts';
import { loadTls } from '../../api/tls.ts';
import { checkTrust, trustSchema, writeTrust } from '../../api/trust.ts';
import { hostAndPort } from '../../base/address.ts';
import { readTextOrNull, writeJsonAtomic, writeTextAtomic } from '../../base/files.ts';
import { parseOrNull } from '../../base/parse-as.ts';
import { nodePaths } from '../../base/paths.ts';
import { readPemText, readUserText } from '../../base/user-text.ts';
import { type Context, withSession } from '../../client/context.ts';
import { createVoterList } from '../../cluster/members/ask-voters.ts';
import {
  cancelPromotionAnswerSchema,
  joinAnswerSchema,
  joinPendingSchema,
  type PromoteRequest,
} from '../../cluster/members/node-requests.ts';
import { parseToken } from '../../cluster/members/tokens.ts';
import { loadClientConfig } from '../../config/client.ts';
import { readKeys } from '../../daemon/certificates/own-files.ts';
import { asClusterError, ClusterError, errorCodes } from '../../errors.ts';
import type { Logger } from '../../ports/logger.ts';
import { asOwner } from '../../root/as-owner.ts';
import type { HostPaths } from '../../systemd/host-paths.ts';
import { systemctl } from '../../systemd/systemctl.ts';
import { readSecretInput } from '../secret-input.ts';
import { startDaemon, stopDaemon } from './archive-node.ts';
import { askAsNode } from './ask-as-node.ts';
import { changeNode, editNodeConfig, type HostNode, writeRootAddresses } from './change-node.ts';
import { addressesOf, checkEtcd, checkHost } from './host-check.ts';
import { voterSettings, writeVoterFiles } from './node-files.ts';
import { voterPart, waitForApproval } from './request-join.ts';
import {
  progressFile,
  refuseInterrupted,
  refuseLostServices,
  removeVoterFiles,
  workerStartMs,
  writeRootCertificate,
} from './role-change.ts';
import { startNode, waitUntilReady } from './wait-until-ready.ts';

export interface PromoteOptions {
  paths: HostPaths;
  /** The file with a token for voters, or - for standard input. */
  tokenFile: string;
  /** The promotion is undone if the node is not a healthy voter this long after its restart. */
  timeoutMs: number;
}

const progressSchema = z.object({
  /** The text of the worker's configuration. */
  workerConfig: z.string(),
  /** Root's certificate in each role. Both are for the same key. */
  rootCertificates: z.object({ worker: z.string(), voter: z.string() }),
});
type Progress = z.infer<typeof progressSchema>;

/** Requires root. Throws ClusterError; its `next` says whether the node is a worker again. */
export function promote(ctx: Context, { paths, tokenFile, timeoutMs }: PromoteOptions): Promise<object> {
  return changeNode(paths, 'promote', async (node) => {
    const { nodeId, role } = node.config;
    const result = (changed: boolean): object => ({ verb: 'promote', nodeId, role: 'voter', changed });
    refuseInterrupted(node, 'demotion');
    const interrupted = parseOrNull(readTextOrNull(progressFile(paths, 'promotion')), progressSchema);
    if (role === 'voter' && interrupted === null) return result(false);
    const token = parseToken(await readSecretInput(ctx, { what: 'token', flag: '--token-file', file: tokenFile }));
    if (interrupted !== null) {
      await ctx.stderr.write(`continuing the interrupted promotion of ${nodeId}\n`);
      if (role === 'worker') await startAsWorker(ctx, node);
      else if ((await startAsVoter(ctx, node, interrupted, timeoutMs)) === null) return result(true);
    }
    await withSession(ctx, { config: paths.operatorConfig }, (session) => refuseLostServices(session, nodeId, 'voter'));
    const failure = await startAsVoter(ctx, node, await prepareVoter(ctx, node, token), timeoutMs);
    if (failure === null) return result(true);
    throw new ClusterError('refused', `${nodeId} did not become a voter, and is a worker again`, {
      ...failure.detail,
      next: 'check `journalctl -u claudecluster`, and that ports 2379 and 2380 are open in both directions between this host and the voters; then repeat the command with a new token',
    });
  });
}

/** Sends a request to the voters only: a worker must not see a token. Throws ClusterError. */
async function askVoters<T>(
  ctx: Context,
  { config, owner }: HostNode,
  ask: object,
  read: (answer: unknown) => T,
): Promise<T> {
  const { nodeId, own: base, advertise } = config;
  const quiet: Logger = { debug() {}, info() {}, warn() {}, error() {}, child: () => quiet };
  const known = asOwner(owner, () => createVoterList({ base, configured: config, clock: ctx.clock, logger: quiet }));
  const result = await askAsNode(config, {
    addresses: known.dialOrder().filter((address) => address !== advertise),
    nodes: known.voterIds()?.slice(),
    ask,
    read,
    isFinal: errorCodes.filter((code) => code !== 'unavailable'),
  });
  if ('answer' in result) return result.answer;
  throw new ClusterError('unavailable', `no voter answered the request of ${nodeId}`, {
    nodeId,
    seen: result.silent.join('; '),
    next: 'check `claudecluster status`, and repeat the command',
  });
}

/** Gets the node admitted as a learner, and writes a voter's files. The node's configuration comes last. */
async function prepareVoter(ctx: Context, node: HostNode, token: ReturnType<typeof parseToken>): Promise<Progress> {
  const { paths, config, owner } = node;
  const { nodeId, advertise } = config;
  await checkHost(paths, systemctl, true);
  const { version } = await checkEtcd();
  const addresses = addressesOf({ advertise: hostAndPort(advertise).host, node: nodeId });
  const root = loadClientConfig(paths.operatorConfig).tls;
  // The node and root keep their keys, so that each certificate changes with one rename.
  const [own, operator, etcd, peer] = await Promise.all([
    createRequest(asOwner(owner, () => readKeys({ tls: config.tls })).node),
    createRequest(String(loadTls(root).key)),
    createRequest(),
    createRequest(),
  ]);
  const ask: PromoteRequest = {
    ask: 'promote',
    etcd: { client: addresses.etcdClient, peer: addresses.etcdPeer, version: version ?? undefined },
    requests: { node: own.csr, operator: operator.csr, etcd: etcd.csr, peer: peer.csr },
    id: token.id,
    secret: token.secret,
  };
  const read = (answer: unknown) =>
    joinPendingSchema.safeParse(answer).success ? null : joinAnswerSchema.extend({ trust: trustSchema }).parse(answer);
  const untilNextTry = waitForApproval(ctx, nodeId, 'repeat the command');
  let answer = await askVoters(ctx, node, ask, read);
  while (answer === null) {
    await untilNextTry();
    answer = await askVoters(ctx, node, ask, read);
  }
  const { trust, certificates } = answer;
  checkTrust(trust, token.root);
  const voter = voterPart(answer, trust, { node: own, etcd, peer });
  await ctx.stderr.write(`${nodeId} was admitted as a voter\n`);
  const progress: Progress = {
    workerConfig: readUserText(paths.nodeConfig),
    rootCertificates: { worker: readPemText(root.cert), voter: certificates.operator },
  };
  writeJsonAtomic(progressFile(paths, 'promotion'), progress);
  removeVoterFiles(node);
  asOwner(owner, () => {
    writeTrust(nodePaths(config.own).data, trust);
    writeVoterFiles(nodePaths(config.own).data, trust, voter);
  });
  writeRootAddresses(paths, { nodeId, address: advertise }, answer);
  editNodeConfig(paths, (document) => {
    // `voters` stays: if the promotion fails, the command needs them to cancel it.
    const settings = { role: 'voter', ...voterSettings(paths, addresses, voter.others) };
    for (const [key, value] of Object.entries(settings)) document.set(key, value);
  });
  return progress;
}

/**
 * Starts the daemon with a voter's configuration. Returns null when the node is a healthy voter. Otherwise it restores
 * the worker, and returns what went wrong. Throws ClusterError if the cluster does not confirm that the node has no vote.
 */
async function startAsVoter(
  ctx: Context,
  node: HostNode,
  { workerConfig, rootCertificates }: Progress,
  withinMs: number,
): Promise<ClusterError | null> {
  const { paths, config } = node;
  const { nodeId } = config;
  writeRootCertificate(paths, rootCertificates.voter);
  try {
    // A node that runs as a voter may have its vote, and then it must not restart without the voter hold (P1).
    const verb = (await registeredRole(ctx, node)) === 'worker' ? 'restart' : 'start';
    await startNode(ctx, verb, { config: paths.operatorConfig, nodeId, withinMs, role: 'voter' });
    rmSync(progressFile(paths, 'promotion'));
    return null;
  } catch (thrown) {
    const failure = asClusterError(thrown);
    await ctx.stderr.write(`${failure.message}; cancelling the promotion\n`);
    const role = await askVoters(ctx, node, { ask: 'cancel-promotion' }, cancelPromotionAnswerSchema.parse).then(
      (answer) => answer.role,
      (error: unknown) => asClusterError(error),
    );
    if (role !== 'worker') {
      const why = role === 'voter' ? 'it has its vote already' : `it cannot be cancelled: ${role.message}`;
      const next = 'the node keeps trying; check `journalctl -u claudecluster`, then repeat the command';
      const message = `the promotion of ${nodeId} is not complete, and ${why}`;
      throw new ClusterError('unavailable', message, { ...failure.detail, next }, thrown);
    }
    writeRootCertificate(paths, rootCertificates.worker);
    writeTextAtomic(paths.nodeConfig, workerConfig, undefined, 0o644);
    await startAsWorker(ctx, node);
    return failure;
  }
}

/** Throws ClusterError if no node responds. */
async function registeredRole(ctx: Context, { paths, config }: HostNode): Promise<string | undefined> {
  const { nodes } = await withSession(ctx, { config: paths.operatorConfig }, ({ control }) => control.status());
  return nodes.find(({ nodeId }) => nodeId === config.nodeId)?.role;
}

/** Completes the return to a worker, whose configuration is in place. */
async function startAsWorker(ctx: Context, node: HostNode): Promise<void> {
  const { paths, config } = node;
  await stopDaemon(ctx.clock);
  removeVoterFiles(node);
  await startDaemon();
  rmSync(progressFile(paths, 'promotion'));
  if (ctx.interrupts().aborted) return;
  await waitUntilReady(ctx, { config: paths.operatorConfig, nodeId: config.nodeId, withinMs: workerStartMs });
}
