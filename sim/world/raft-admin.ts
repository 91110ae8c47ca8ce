/** The etcd administration port of one simulated process. A response may be lost after the change was applied. */
import type { RaftAdmin } from '../../src/ports/raft.ts';
import { unavailable } from './network.ts';
import { countCall, heardBy, nobody, type Proc } from './scheduler.ts';
import type { World } from './types.ts';

/** As src/adapters/etcd has it, ms. */
const timeoutMs = 3_000;

/** How late a request may still be carried out, ms. */
const lateMost = 7_000;

/** What a new member has to catch up, entries. */
const behindMost = 20_000;

/** Omits etcd's own quorum protection (--strict-reconfig-check), because the product's checks must suffice. */
export function raftAdminOf(world: World, proc: Proc): RaftAdmin {
  const { group, sched, net, timing } = world;
  const ask = <T>(apply: () => T): Promise<T> => {
    countCall(proc);
    return new Promise((resolve, reject) => {
      const lost = (): void => {
        sched.after(proc, timeoutMs, () => reject(heardBy(proc, unavailable('etcd did not answer'))));
      };
      if (net.lost()) {
        // The request may still be applied after the caller has timed out.
        if (timing.chance(0.5)) sched.after(nobody, timing.int(1, lateMost), () => void attempt(apply));
        return lost();
      }
      sched.after(proc, net.latencyMs(), () => {
        if (!world.store.available(proc.hostId, false)) return lost();
        let deliver: () => void;
        try {
          const value = apply();
          deliver = () => resolve(value);
        } catch (thrown) {
          deliver = () => reject(heardBy(proc, thrown));
        }
        if (net.lost()) return lost();
        sched.after(proc, net.latencyMs(), deliver);
      });
    });
  };
  const attempt = (apply: () => unknown): void => {
    try {
      if (group.leader !== null) apply();
    } catch {
      // The caller no longer waits for the result.
    }
  };
  const unused = async (): Promise<never> => {
    throw new Error('not implemented in the simulation');
  };
  return {
    members: () =>
      ask(() =>
        group.members.map(({ id, kind, started }) => ({
          memberId: id,
          name: started ? id : '',
          kind,
          addresses: started ? [clientOf(id)] : [],
          peerUrls: [`https://${peerOf(id)}`],
        })),
      ),
    status: (address) =>
      ask(() => {
        const id = address.split(':')[0] ?? '';
        const member = group.member(id);
        if (member?.up !== true || member.frozenUntil > sched.now() || !net.both(proc.hostId, id)) {
          throw unavailable(`${address} does not answer`);
        }
        const index = group.index();
        return {
          memberId: id,
          version: '3.4.23',
          term: group.term,
          index,
          appliedIndex: index - group.lag(id),
          leaderMemberId: group.leader ?? '',
          errors: [],
          dbSizeBytes: 1,
        };
      }),
    addLearner: (peerUrl) =>
      ask(() => {
        const id = peerUrl.slice('https://'.length).split(':')[0] ?? '';
        if (group.member(id) === undefined) group.add(id, timing.int(0, behindMost));
        return id;
      }),
    promote: (id) => ask(() => group.promote(id)),
    removeMember: (id) => ask(() => group.remove(id)),
    moveLeader: unused,
    updateMember: unused,
    alarms: unused,
    close: async () => undefined,
  };
}

export const peerOf = (id: string): string => `${id}:2380`;
const clientOf = (id: string): string => `${id}:2379`;
