/** From a process to a node of its cluster: its Raft member serves, and its name is on the members' list. */
import { settleFounding } from '../../cluster/refounded.ts';
import { asClusterError } from '../../errors.ts';
import { checkClusterId, confirmMember, prepareEtcdStart } from '../../members/bootstrap.ts';
import { isNamed } from '../../members/bootstrap-files.ts';
import { registerMember } from '../../members/registration.ts';
import type { NodeConfig } from '../config.ts';
import type { NodeParts } from './parts.ts';

/** Pause between attempts at a startup step, in ms. */
const retryMs = 250;

const peerOf = ({ etcd }: NodeConfig): string => (etcd === undefined || 'endpoints' in etcd ? '' : etcd.peer);

/**
 * Starts the etcd member, or reports why it must not start and returns false. A node never creates a cluster on its
 * own.
 */
export async function startMember(parts: NodeParts, signal: AbortSignal): Promise<boolean> {
  const { config, member, boot, state, logger } = parts;
  const { nodeId } = config;
  if (member === null) return true;
  const start = await untilItWorks(parts, signal, 'the Raft member is not started yet', async () => {
    await parts.etcdUsable();
    const planned = prepareEtcdStart(boot, nodeId, peerOf(config));
    if (planned.kind !== 'wait') {
      state.notReady = 'its etcd is not serving yet';
      await member.start();
    }
    return planned;
  });
  if (start === null) return false;
  if (start.kind === 'wait') {
    // No retry: etcd must not start on data that an operator is still restoring.
    state.notReady = `${start.reason}; ${start.next}`;
    logger.error({ reason: start.reason, next: start.next }, 'the Raft member is not started');
    return false;
  }
  await member.ready(signal).catch((thrown: unknown) => {
    if (!signal.aborted) throw thrown;
  });
  if (signal.aborted) return false;
  await untilItWorks(parts, signal, 'cannot record that the etcd member is serving', async () =>
    confirmMember(boot, nodeId),
  );
  state.memberId = await parts.ownMemberId().catch(() => null);
  return true;
}

/** Joins the cluster. While it is unreachable, waits and reports the reason. */
export async function joinCluster(parts: NodeParts, signal: AbortSignal): Promise<void> {
  const clusterId = await untilItWorks(parts, signal, 'waiting for the cluster', async () => {
    const id = await checkClusterId(parts.store, parts.clock, parts.boot);
    await settleFounding({ ...parts, data: parts.boot.data, nodeId: parts.config.nodeId });
    await registerSelf(parts);
    return id;
  });
  if (clusterId !== null) parts.logger.info({ clusterId }, 'joined');
}

async function registerSelf({ config, boot, store, version, release }: NodeParts): Promise<void> {
  const { nodeId, role, advertise: address } = config;
  const approved = isNamed(boot, nodeId);
  const { protocol } = version;
  await registerMember(store, { nodeId, address, role, approved, protocol, release: { ...release } });
}

/**
 * Retries `work` until it succeeds, because exiting would cost a good release one of its starts on trial. The node's
 * health shows the reason meanwhile, and each reason is logged once. Returns null if `signal` aborts first.
 */
async function untilItWorks<T>(
  { state, logger, clock }: NodeParts,
  signal: AbortSignal,
  waiting: string,
  work: () => Promise<T>,
): Promise<T | null> {
  for (let told = ''; !signal.aborted; ) {
    try {
      return await work();
    } catch (thrown) {
      const error = asClusterError(thrown);
      state.notReady = `${error.message}${error.detail.next === undefined ? '' : `; ${error.detail.next}`}`;
      if (told !== error.message) logger.warn({ err: error.toJSON() }, waiting);
      told = error.message;
      await clock.sleep(retryMs, signal);
    }
  }
  return null;
}
