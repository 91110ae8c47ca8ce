/**
 * Keeps a stall of the only voter from deciding a user's request. The stall ends its lease, so it counts as an offline
 * host until it has elected itself again (design/membership.md).
 */
import { outlastStall } from '../../base/stall.ts';
import { keys } from '../../base/store-keys.ts';
import { ClusterError, isTransient } from '../../errors.ts';
import type { DeploymentsDeps } from '../hosts.ts';
import type { DeploymentRecord } from '../model/record.ts';
import type { GatherDeps } from './gather.ts';

/** Returns a check that throws ClusterError 'no-leader' unless the only voter has been the leader since this call. */
function watchEpoch({ epochIfOnlyVoter, selfNodeId: nodeId }: DeploymentsDeps): () => void {
  const before = epochIfOnlyVoter?.();
  return () => {
    if (before !== 0 && epochIfOnlyVoter?.() === before) return;
    const next = 'try again; if it still fails, check `claudecluster status` and the load of the server';
    throw new ClusterError('no-leader', `${nodeId} has lost its leadership`, { nodeId, next });
  };
}

/** Replaces a result or a refusal from a stall with ClusterError 'no-leader'. The client then asks again. */
export async function inOneEpoch<T>(deps: DeploymentsDeps, work: () => Promise<T>): Promise<T> {
  if (deps.epochIfOnlyVoter?.() == null) return work();
  const checkEpoch = watchEpoch(deps);
  // A call may time out on a stalled etcd just before the lease ends, so the store has to respond too.
  return work().finally(() => deps.store.get(keys.epoch).then(checkEpoch));
}

/**
 * Starts at most one deployment. A client cannot repeat this request, because etcd may still apply a write that timed out.
 * @param start calls its argument with the id of the record, just before it writes that
 */
export async function startDespiteStall(
  deps: GatherDeps,
  service: string,
  start: (beforeWrite?: (id: string) => void) => Promise<DeploymentRecord>,
): Promise<DeploymentRecord> {
  if (deps.epochIfOnlyVoter?.() == null) return start();
  const ids: string[] = [];
  const findWritten = async (): Promise<DeploymentRecord | undefined> =>
    (await Promise.all(ids.map((id) => deps.journalOf(service).get(id)))).find((one) => one !== null);
  const attempt = async (): Promise<DeploymentRecord> => {
    const checkEpoch = watchEpoch(deps);
    const beforeWrite = (id: string): void => {
      checkEpoch();
      ids.push(id);
    };
    try {
      return (await findWritten()) ?? (await start(beforeWrite));
    } catch (thrown) {
      const written = await findWritten();
      if (written !== undefined) return written;
      await deps.store.get(keys.epoch).then(checkEpoch);
      throw thrown;
    }
  };
  return outlastStall(deps.clock, attempt, ({ code }) => code !== 'not-leader' && isTransient(code));
}
