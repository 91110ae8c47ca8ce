/**
 * Explains why a voter's store does not respond: whether the quorum is lost, and which voters are down.
 */
import { keys } from '../../base/store-keys.ts';
import { within } from '../../base/within.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { ClientPool } from '../../ports/agent.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Store } from '../../ports/store.ts';
import type { DiskSpace } from '../../release/disk-space.ts';
import { quorumOf } from '../../rollout/quorum.ts';
import type { OtherVoter } from '../members/generation.ts';

/** Timeout of a health check and of a test read, ms. It is short because a user is waiting. */
const healthTimeoutMs = 1_000;

/** etcd allocates each file of its log at once. */
const storeNeeds = { bytes: 64 * 1024 ** 2, inodes: 8 };

type FreeSpace = Pick<DiskSpace, 'freeBytes' | 'freeInodes'>;

const isFull = ({ freeBytes, freeInodes }: FreeSpace): boolean =>
  freeBytes < storeNeeds.bytes || (freeInodes !== null && freeInodes < storeNeeds.inodes);

export interface OutageDeps {
  selfNodeId: string;
  clientPool: ClientPool;
  /** The last known other voters. null with external etcd, whose quorum does not depend on the voters. */
  otherVoters: (() => readonly OtherVoter[]) | null;
  store: Pick<Store, 'get'>;
  clock: Pick<Clock, 'sleep'>;
  /** The voter's own periodic reads have failed lately. */
  isStoreSuspect(): boolean;
  /** Of the disk with the voter's own store. */
  readSpace(): Promise<FreeSpace>;
}

const stillWorks = [
  'services keep running, and `claudecluster services` and `claudecluster logs NAME` show what the responding hosts know',
  'to roll a service back on one host, run there as root: claudecluster rollback NAME --local',
];

/**
 * Returns `api` with calls that name a lost quorum instead of failing with the store's own error. While the quorum is
 * known to be lost they are not started, so they fail within a second and change nothing later.
 */
export function explainOutages<T extends object>(deps: OutageDeps, api: T): T {
  const explain = async (thrown: unknown): Promise<never> => {
    const isUnavailable = asClusterError(thrown).code === 'unavailable';
    throw (isUnavailable ? await findOutage(deps) : null) ?? thrown;
  };
  const refuseWithoutQuorum = async (): Promise<void> => {
    const outage = deps.isStoreSuspect() ? await findOutage(deps) : null;
    if (outage?.detail.silentVoters?.length) throw outage;
  };
  const wrap = (name: string, call: (...args: unknown[]) => unknown) =>
    name === 'watch'
      ? async function* (...args: unknown[]) {
          try {
            yield* call(...args) as AsyncIterable<unknown>;
          } catch (thrown) {
            await explain(thrown);
          }
        }
      : async (...args: unknown[]) => {
          await refuseWithoutQuorum();
          return (call(...args) as Promise<unknown>).catch(explain);
        };
  return Object.fromEntries(Object.entries(api).map(([name, call]) => [name, wrap(name, call)])) as T;
}

/** Returns null if the store responds. Never rejects. */
async function findOutage(deps: OutageDeps): Promise<ClusterError | null> {
  const explained = explainStoreOutage(deps);
  const read = deps.store.get(keys.epoch).then(() => true);
  const responds = await within(deps.clock, healthTimeoutMs, read).catch(() => false);
  return responds ? null : explained;
}

interface VoterAnswer {
  nodeId: string;
  isSilent: boolean;
  seen: string;
  hasFullDisk?: boolean;
}

function fullDiskError(nodeId: string, full: string[]): ClusterError {
  const disks = full.length === 1 ? `the disk of ${full[0]} is` : `the disks of ${full.join(', ')} are`;
  return new ClusterError('unavailable', `${disks} full, so the store is not responding`, {
    nodeId,
    next: [
      'see what takes the space: claudecluster status --disk',
      `delete files of a service: claudecluster run NAME --host ${full[0]} -- rm FILE`,
      'the store continues within a minute after that',
    ].join('\n'),
    silentVoters: [],
  });
}

/** Returns the error for a store that does not respond. It names the missing voters, or those with a full disk. */
async function explainStoreOutage(deps: OutageDeps): Promise<ClusterError> {
  const { selfNodeId: nodeId, clientPool, otherVoters } = deps;
  const storeIsDown = (seen: string, check: string): ClusterError =>
    new ClusterError('unavailable', 'the store is not responding', {
      nodeId,
      ...(seen && { seen }),
      next: [`try again in a few seconds; if it still fails, ${check}`, ...stillWorks].join('\n'),
      silentVoters: [],
    });
  if (otherVoters === null) return storeIsDown('', 'check the quorum of the external etcd, and the connection to it');
  const ask = async (one: OtherVoter): Promise<VoterAnswer> => {
    try {
      const health = await clientPool.getConnection(one.address, one.nodeId).healthCheck(healthTimeoutMs);
      const { healthy, reasons, diskFreeBytes: freeBytes, diskFreeInodes: freeInodes = null } = health;
      const seen = healthy ? 'healthy' : reasons.join(', ');
      return { nodeId: one.nodeId, isSilent: false, seen, hasFullDisk: isFull({ freeBytes, freeInodes }) };
    } catch (thrown) {
      const { code, message } = asClusterError(thrown);
      // A voter that refuses the request is running.
      return { nodeId: one.nodeId, isSilent: code === 'unavailable', seen: message };
    }
  };
  const others = await Promise.all(otherVoters().map(ask));
  const unresponsive = others.filter((one) => one.isSilent);
  const voters = others.length + 1;
  const quorum = quorumOf(voters);
  const responding = voters - unresponsive.length;
  if (responding >= quorum) {
    const self = { nodeId, hasFullDisk: await deps.readSpace().then(isFull, () => false) };
    const full = [self, ...others].flatMap((one) => (one.hasFullDisk ? one.nodeId : []));
    if (full.length > 0) return fullDiskError(nodeId, full);
    return storeIsDown(others.map((one) => `${one.nodeId}: ${one.seen}`).join('\n'), `see log/etcd.log of ${nodeId}`);
  }
  const names = unresponsive.map((one) => one.nodeId);
  const detail = {
    nodeId,
    seen: unresponsive.map((one) => `${one.nodeId} does not respond: ${one.seen}`).join('\n'),
    wanted: `${quorum} of ${voters} voters`,
    next: [
      `start claudecluster on ${quorum - responding} of ${names.join(', ')}: the cluster then continues automatically`,
      `if they are permanently lost, run as root on ${nodeId}: claudecluster recover --from-survivor`,
      ...stillWorks,
    ].join('\n'),
    silentVoters: names,
  };
  return new ClusterError(
    'unavailable',
    `quorum lost: ${responding} of ${voters} voters ${responding === 1 ? 'responds' : 'respond'}`,
    detail,
  );
}
