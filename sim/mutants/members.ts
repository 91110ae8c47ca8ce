/** Mutants that each remove one safeguard of membership changes. */
import type { Mutant } from './list.ts';

const change = 'src/cluster/voters/change.ts';
const remove = 'src/cluster/voters/change.ts';

export const membershipMutants: Mutant[] = [
  {
    name: 'the voters change without a voter hold',
    promise: 'P1',
    changes: [{ file: change, old: '  await acquireVoterHold({ store, clock }, nodeId, change);\n', new: '' }],
  },
  {
    name: 'a learner is promoted without a voter hold',
    promise: 'P1',
    changes: [
      {
        file: 'src/cluster/voters/learners.ts',
        old: "await changeVoters(deps, learner.name, 'voter-promote', () => admin.promote(memberId));",
        new: 'await admin.promote(memberId);',
      },
    ],
  },
  {
    name: 'a voter is removed although the others form no quorum',
    promise: 'P1',
    changes: [
      {
        file: remove,
        old: 'if (others.length === 0 || healthy.length < quorumOf(others.length)) {',
        new: 'if (others.length === 0) {',
      },
    ],
  },
  {
    name: 'a removed voter keeps its member record',
    promise: 'members',
    changes: [{ file: remove, old: 'keys.member, ', new: '' }],
  },
  {
    name: 'an interrupted voter change is never finished',
    promise: 'liveness',
    changes: [
      {
        file: 'src/cluster/voters/finish.ts',
        old: 'if (nowMs - since.sinceMs < interruptedAfterMs) return since;',
        new: 'if (nowMs >= since.sinceMs) return since;',
      },
    ],
  },
  {
    name: 'a voter releases the voter hold of its own removal',
    promise: 'P1',
    changes: [
      {
        file: 'src/cluster/self-maintenance.ts',
        old: ' || voterChangeOf(held) !== null) return false;',
        new: ') return false;',
      },
    ],
  },
];
