/** Administers etcd: member status, membership changes, moves of the Raft leader, compaction and alarms. */
import { GRPCOutOfRangeError } from 'etcd3';
import type { ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { RaftAdmin, RaftMember, RaftMemberStatus, StoreSpace } from '../../ports/raft.ts';
import { callDeadline, connectEndpoint, type Endpoint, type EtcdTls } from './connect.ts';
import { createEtcdFailover, storeError } from './failover.ts';

export interface EtcdMaintenanceOptions {
  /** host:port; any of them may be asked for the list of members. */
  endpoints: string[];
  tls: EtcdTls | undefined;
  clock: Clock;
}

const toHex = (decimal: string): string => (decimal === '0' ? '' : BigInt(decimal).toString(16));
const toDecimal = (hex: string): string => BigInt(`0x${hex}`).toString(10);

/** Deadline of requests that any member can answer, in ms. */
const requestTimeoutMs = 3_000;
/** Time to rewrite two gigabytes on a slow disk, in ms. */
const rewriteMs = 600_000;

/** Implements the `RaftAdmin` and `StoreSpace` ports. Clients of single members are created on demand and reused. */
export function createEtcdMaintenance(options: EtcdMaintenanceOptions): RaftAdmin & StoreSpace {
  const { clock, tls } = options;
  const pinned = new Map<string, Endpoint>();

  /** One client per endpoint, so that a status always describes the intended member. */
  const endpointAt = (address: string): Endpoint =>
    pinned.getOrInsertComputed(address, () => connectEndpoint(address, tls));
  const failover = createEtcdFailover(options.endpoints.map(endpointAt), clock, requestTimeoutMs);

  const at = async <T>(address: string, call: (endpoint: Endpoint) => Promise<T>): Promise<T> => {
    const endpoint = endpointAt(address);
    try {
      return await call(endpoint);
    } catch (error) {
      throw storeError(error, [endpoint]);
    }
  };

  return {
    async members() {
      const answer = await failover.request('read', (endpoint, timeoutMs) =>
        endpoint.client.cluster.memberList({}, callDeadline(timeoutMs)),
      );
      return answer.members.map(
        (member): RaftMember => ({
          memberId: toHex(member.ID),
          name: member.name,
          kind: member.isLearner ? 'learner' : 'voter',
          addresses: member.clientURLs.map((url) => url.replace(/^https?:\/\//, '')),
          peerUrls: member.peerURLs,
        }),
      );
    },

    async status(address, timeoutMs = 1_000) {
      const answer = await at(address, (endpoint) => endpoint.client.maintenance.status(callDeadline(timeoutMs)));
      return {
        memberId: toHex(answer.header.member_id),
        version: answer.version,
        term: Number(answer.raftTerm),
        index: Number(answer.raftIndex),
        // Servers that predate this field report 0.
        appliedIndex: Number(answer.raftAppliedIndex) || Number(answer.raftIndex),
        leaderMemberId: toHex(answer.leader),
        errors: answer.errors,
        dbSizeBytes: Number(answer.dbSize),
      } satisfies RaftMemberStatus;
    },

    async moveLeader(leaderAddress, toMemberId) {
      await at(leaderAddress, (endpoint) =>
        endpoint.client.maintenance.moveLeader({ targetID: toDecimal(toMemberId) }, callDeadline(3_000)),
      );
    },

    async addLearner(peerUrl) {
      const answer = await failover.request('write', (endpoint, timeoutMs) =>
        endpoint.client.cluster.memberAdd({ peerURLs: [peerUrl], isLearner: true }, callDeadline(timeoutMs)),
      );
      return toHex(answer.member.ID);
    },

    async promote(memberId) {
      await failover.request('write', (endpoint, timeoutMs) =>
        endpoint.client.cluster.memberPromote({ ID: toDecimal(memberId) }, callDeadline(timeoutMs)),
      );
    },

    async removeMember(memberId) {
      await failover.request('write', (endpoint, timeoutMs) =>
        endpoint.client.cluster.memberRemove({ ID: toDecimal(memberId) }, callDeadline(timeoutMs)),
      );
    },

    async updateMember(memberId, peerUrl) {
      const change = { ID: toDecimal(memberId), peerURLs: [peerUrl] };
      await failover.request('write', (endpoint, timeoutMs) =>
        endpoint.client.cluster.memberUpdate(change, callDeadline(timeoutMs)),
      );
    },

    async alarms() {
      const answer = await failover.request('read', (endpoint, timeoutMs) =>
        endpoint.client.maintenance.alarm({ action: 'Get' }, callDeadline(timeoutMs)),
      );
      return answer.alarms.map((alarm) => ({ memberId: toHex(alarm.memberID), alarm: String(alarm.alarm) }));
    },

    async compact() {
      const { header } = await failover.request('read', (endpoint, timeoutMs) =>
        endpoint.client.kv.range({ key: Buffer.from('0'), count_only: true }, callDeadline(timeoutMs)),
      );
      const [endpoint] = failover.inOrder();
      if (endpoint === undefined) return;
      await at(endpoint.address, ({ client }) =>
        client.kv.compact({ revision: header.revision, physical: true }, callDeadline(rewriteMs)),
      ).catch((thrown: unknown) => {
        // The revision was just read, so it is out of range only if etcd or an earlier attempt has compacted it already.
        if (!((thrown as ClusterError).cause instanceof GRPCOutOfRangeError)) throw thrown;
      });
    },

    async defragment(address) {
      await at(address, ({ client }) => client.maintenance.defragment(callDeadline(rewriteMs)));
    },

    async disarmNoSpace(memberId) {
      const alarm = { action: 'Deactivate', memberID: toDecimal(memberId), alarm: 'Nospace' } as const;
      await failover.request('write', (endpoint, timeoutMs) =>
        endpoint.client.maintenance.alarm(alarm, callDeadline(timeoutMs)),
      );
    },

    async close() {
      for (const endpoint of pinned.values()) endpoint.client.close();
      pinned.clear();
    },
  };
}
