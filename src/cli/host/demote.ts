/**
 * `claudecluster node demote`: makes this host's voter a worker. Another voter takes its member out of the Raft group,
 * and only then does this command write a worker's configuration, restart the daemon, and delete a voter's files.
 * Services and the proxy do not depend on the daemon, and keep running.
 *
 * demotion.json, beside root's configuration, is written before the request and removed last. It has all that a repeated
 * command needs, because the daemon no longer answers once it has lost its member.
 */
import { z } from 'zod';
import { createRequest } from '../../api/ca.ts';
import { loadTls } from '../../api/tls.ts';
import { readTextOrNull, removeDurable, writeJsonAtomic } from '../../base/files.ts';
import { parseOrNull } from '../../base/parse-as.ts';
import { nodePaths } from '../../base/paths.ts';
import { type Context, withSession } from '../../client/context.ts';
import type { Session } from '../../client/session.ts';
import { continueRotationCommand } from '../../cluster/members/ca-steps.ts';
import { demoteAnswerSchema } from '../../cluster/members/node-requests.ts';
import { rootAt } from '../../cluster/members/revocations.ts';
import { loadClientConfig } from '../../config/client.ts';
import { asClusterError, ClusterError, type ErrorCode } from '../../errors.ts';
import { removeAsOwner } from '../../root/as-owner.ts';
import type { HostPaths } from '../../systemd/host-paths.ts';
import { stopDaemon } from './archive-node.ts';
import { askAsNode } from './ask-as-node.ts';
import { changeNode, editNodeConfig, type HostNode, writeRootAddresses } from './change-node.ts';
import {
  progressFile,
  refuseInterrupted,
  refuseLostServices,
  removeVoterFiles,
  workerStartMs,
  writeRootCertificate,
} from './role-change.ts';
import { startNode } from './wait-until-ready.ts';

const progressSchema = z.object({
  /** The other voters. */
  voters: z.array(z.string()),
  voterIds: z.array(z.string()),
  /** Root's certificate with read-only access, for the key that it has. */
  rootCertificate: z.string(),
});
type Progress = z.infer<typeof progressSchema>;

/** The lifetime of root's certificate, as on a host that joins. */
const rootDays = 3_650;

/** With these, the node still has its vote. */
const refusals: ErrorCode[] = ['update-running', 'quorum-unsafe'];

/** Requires root. Throws ClusterError. */
export function demote(ctx: Context, paths: HostPaths): Promise<object> {
  return changeNode(paths, 'demote', async (node) => {
    const { nodeId, role } = node.config;
    const result = (changed: boolean): object => ({ verb: 'demote', nodeId, role: 'worker', changed });
    refuseInterrupted(node, 'promotion');
    const interrupted = parseOrNull(readTextOrNull(progressFile(paths, 'demotion')), progressSchema);
    if (role === 'worker' && interrupted === null) return result(false);
    if (interrupted !== null) await ctx.stderr.write(`continuing the interrupted demotion of ${nodeId}\n`);
    const progress =
      interrupted ??
      (await withSession(ctx, { config: paths.operatorConfig }, (session) => prepare(ctx, session, node)));
    if (role === 'voter') {
      await giveUpVote(node, progress);
      await ctx.stderr.write(`${nodeId} has given up its vote\n`);
      writeWorkerConfig(paths, progress);
    }
    await startAsWorker(ctx, node, progress);
    return result(true);
  });
}

/** Checks the cluster, and records the demotion. */
async function prepare(ctx: Context, session: Session, { paths, config }: HostNode): Promise<Progress> {
  const { nodeId, etcd } = config;
  const refuse = (why: string, next: string): ClusterError =>
    new ClusterError('refused', `${nodeId} cannot become a worker: ${why}`, { nodeId, next });
  if (etcd !== undefined && 'endpoints' in etcd)
    throw refuse('it uses an external etcd', 'run claudecluster leave, and join again as a worker');
  const { nodes, cas } = await session.control.status();
  const others = nodes.filter((one) => one.role === 'voter' && one.nodeId !== nodeId);
  if (others.length === 0)
    throw refuse('it is the only voter', `to replace this server, see: claudecluster nodes retire --help`);
  // The voters change their CAs in step, and root's new certificate might outlive its CA.
  if (cas !== undefined && cas.step !== 'done')
    throw refuse('a CA rotation is running', `finish it first: ${continueRotationCommand(cas.step)}`);
  await refuseLostServices(session, nodeId, 'worker');
  // Root keeps its key, so that its certificate changes with one rename.
  const { csr } = await createRequest(String(loadTls(loadClientConfig(paths.operatorConfig).tls).key));
  const request = { do: 'certify', name: rootAt(nodeId), role: 'viewer', days: rootDays, csr } as const;
  const { certificate } = await session.control.changeMembers(request, ctx.user);
  const progress = progressSchema.parse({
    voters: others.map(({ address }) => address),
    voterIds: others.map((one) => one.nodeId),
    rootCertificate: certificate,
  });
  writeJsonAtomic(progressFile(paths, 'demotion'), progress);
  return progress;
}

async function giveUpVote({ paths, config }: HostNode, progress: Progress): Promise<void> {
  const { nodeId, advertise } = config;
  writeRootAddresses(paths, { nodeId, address: advertise }, progress);
  const result = await askAsNode(config, {
    addresses: progress.voters,
    nodes: progress.voterIds,
    ask: { ask: 'demote' },
    read(answer) {
      if (demoteAnswerSchema.safeParse(answer).success) return;
      throw new ClusterError('unavailable', 'its release cannot demote voters');
    },
    isFinal: refusals,
  }).catch((thrown: unknown) => {
    if (refusals.includes(asClusterError(thrown).code)) removeDurable(progressFile(paths, 'demotion'));
    throw thrown;
  });
  if ('answer' in result) return;
  throw new ClusterError('unavailable', `no other voter has confirmed that ${nodeId} is a worker`, {
    nodeId,
    seen: result.silent.join('; '),
    next: 'keep this host running, because it may still have its vote. Check `claudecluster status`, and repeat the command',
  });
}

function writeWorkerConfig(paths: HostPaths, { voters, voterIds }: Progress): void {
  editNodeConfig(paths, (document) => {
    for (const key of ['etcd', 'join']) document.delete(key);
    for (const [key, value] of Object.entries({ role: 'worker', voters, voterIds })) document.set(key, value);
  });
}

async function startAsWorker(ctx: Context, node: HostNode, { rootCertificate }: Progress): Promise<void> {
  const { paths, config, owner } = node;
  await stopDaemon(ctx.clock);
  // A list from an earlier time as a worker would take precedence over the configuration.
  removeAsOwner(nodePaths(config.own).data, 'voters.json', owner);
  removeVoterFiles(node);
  writeRootCertificate(paths, rootCertificate);
  const wait = { config: paths.operatorConfig, nodeId: config.nodeId, withinMs: workerStartMs };
  await startNode(ctx, 'start', { ...wait, role: 'worker' });
  removeDurable(progressFile(paths, 'demotion'));
}
