/** The members' list and the live records, followed together, and when each node was last seen to be there. */
import { keys } from '../base/store-keys.ts';
import type { Clock } from '../ports/clock.ts';
import type { Logger } from '../ports/logger.ts';
import type { NodeInfo } from '../ports/membership.ts';
import type { Changes, Store } from '../ports/store.ts';
import { clockDifference, clocksApart } from './clocks.ts';
import { followRecords, type Records } from './follow-records.ts';
import { damagedMember, joinNode, type Sighting } from './judge-heartbeat.ts';
import { type MemberRecord, memberRecordSchema, type NodeRecord, nodeRecordSchema } from './records.ts';

export interface View {
  members: Records<MemberRecord>;
  records: Records<NodeRecord>;
  readAtMs: number;
}

export interface RecordReader {
  read(): Promise<View>;
  /** Returns every node of a view, with its status as of now. */
  nodesOf(view: View): NodeInfo[];
}

const isHeard = ({ via }: NodeRecord): boolean => via !== undefined;

export function createRecordReader(deps: { store: Store; clock: Clock; logger: Logger }): RecordReader {
  const { clock, store } = deps;
  const members = followRecords({ ...deps, prefix: keys.members, schema: memberRecordSchema });
  const records = followRecords({ ...deps, prefix: keys.nodes, schema: nodeRecordSchema });
  const sightings = new Map<string, Sighting>();

  /** Between changes of its record, a worker counts as seen at each heartbeat of its voter. */
  const sight = (live: Records<NodeRecord>, atMs: number): void => {
    const records = [...live.values()].filter((one) => one !== null);
    // Process voters first, because their workers depend on them.
    const wall = clock.wallIso();
    for (const { nodeId, incarnation, seq, via, ...record } of records.sort(
      (one, two) => +isHeard(one) - +isHeard(two),
    )) {
      const last = sightings.get(nodeId);
      const isNew = last?.incarnation !== incarnation || last.seq !== seq;
      const heardMs = via !== undefined && live.get(via) ? (sightings.get(via)?.atMs ?? 0) : 0;
      const clockMs = isNew ? clockDifference(record.wall, wall) : last.clockMs;
      sightings.set(nodeId, { incarnation, seq, atMs: isNew ? atMs : Math.max(last.atMs, heardMs), clockMs });
    }
  };

  return {
    async read() {
      const [ofMembers, ofNodes] = (await store.changesOf([members.question(), records.question()])) as [
        Changes,
        Changes,
      ];
      const [all, live] = await Promise.all([members.take(ofMembers), records.take(ofNodes)]);
      const readAtMs = clock.nowMs();
      sight(live, readAtMs);
      return { members: all, records: live, readAtMs };
    },
    nodesOf(view) {
      const nowMs = clock.nowMs();
      const present = [...view.records].flatMap(([nodeId, record]) => (record === null ? [] : [nodeId]));
      const clocks = [...sightings].flatMap(([nodeId, { clockMs }]) =>
        clockMs === undefined ? [] : [[nodeId, clockMs] as const],
      );
      const live = [...view.records.values()].filter((one) => one !== null);
      const apart = clocksApart(live, new Map(clocks));
      const ids = [...new Set([...view.members.keys(), ...present])].sort();
      return ids.map((nodeId) => {
        const record = view.records.get(nodeId) ?? undefined;
        // A node with a damaged member record still belongs to the cluster, and must still count for the quorum.
        const known = view.members.get(nodeId);
        const member = known === null ? damagedMember(nodeId, record) : known;
        const voter = record?.via === undefined ? undefined : (view.records.get(record.via) ?? null);
        return joinNode(
          { nodeId, member, record, voter, sighting: sightings.get(nodeId), clockAheadMs: apart.get(nodeId) },
          nowMs,
        );
      });
    },
  };
}
