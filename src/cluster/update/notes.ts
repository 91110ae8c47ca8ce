/** Changes of the record that are not steps: the current wait, the leader and the Raft leader. Pure. */
import type { Change } from './change.ts';
import type { UpdateRecord } from './record.ts';
import type { Waiting } from './step.ts';
import { describeWait } from './waits.ts';

/** Records the current wait, so that operators can see it. */
export function noteWaiting(record: UpdateRecord, waiting: Waiting): Change {
  const left =
    waiting.atMostMs > 0 ? `, at most ${Math.ceil((waiting.atMostMs - waiting.waitedMs) / 1000)} s more` : '';
  const text = `waiting for ${describeWait(waiting)}: ${waiting.seen}${left}`;
  const events: Change['events'] = [{ kind: 'waiting', nodeId: waiting.nodeId, text, waiting }];
  return { record: { ...record, waiting }, events, quarantine: null };
}

/** Records that `leader` has taken over the update from another leader (P5). */
export function noteLeader(record: UpdateRecord, leader: string, epoch: number): Change {
  const text = `${leader} is now the leader (epoch ${epoch}) and continues the update`;
  const next = { ...record, leader, epoch, leaderMoves: record.leaderMoves + 1, waiting: null };
  return { record: next, events: [{ kind: 'leader', nodeId: leader, text }], quarantine: null };
}

/** Records the Raft leader. The first one observed does not count as a change. */
export function noteRaftLeader(record: UpdateRecord, raftLeader: string): Change {
  const first = record.raftLeader === null;
  const next = { ...record, raftLeader, raftLeaderChanges: record.raftLeaderChanges + (first ? 0 : 1) };
  const text = `the Raft leader is now ${raftLeader}`;
  return { record: next, events: first ? [] : [{ kind: 'leader', nodeId: raftLeader, text }], quarantine: null };
}
