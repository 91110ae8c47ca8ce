import { describe, expect, it } from 'vitest';
import { clusterConditions } from '../../cluster/control/conditions.ts';
import { reportOf } from '../report.ts';
import { fakePlan, fakeRecord, fakeStatus, fakeTask, newRelease, oldRelease } from '../testing/documents.ts';
import { conditionLines } from './conditions.ts';
import { markInterrupted, recordHead, releasesTable, reportLines, updatesTable } from './report.ts';
import { statusLines } from './status.ts';
import { fit, type Line, line, paint, paintAll, span, table } from './text.ts';
import { planLines } from './update-plan.ts';

const text = (rows: Line[]): string => paintAll(rows, false);

describe('status', () => {
  it('of a healthy cluster shows quorum, leader, release and nodes', () => {
    expect(text(statusLines(fakeStatus()))).toBe(
      `quorum 3 of 3 voters healthy, 2 needed   leader n1 (epoch 3)   raft leader n1 (term 4)
release 09ab09ab09

NODE  ROLE   STATUS   RELEASE           TRIAL  SEEN   ADDRESS
n1    voter  healthy  0.1.0 09ab09ab09  -      400ms  127.0.0.1:21001
n2    voter  healthy  0.1.0 09ab09ab09  -      400ms  127.0.0.1:21002
n3    voter  healthy  0.1.0 09ab09ab09  -      400ms  127.0.0.1:21003
`,
    );
  });

  it('shows package and guard versions if they differ between hosts', () => {
    const status = fakeStatus();
    const of = (version: string, guard = version) => ({ package: version, helper: version, guard, contract: 1 });
    const [n1, n2, n3] = status.nodes;
    if (n1 && n2 && n3) for (const one of [n1, n2, n3]) one.host = of('0.5.0');
    expect(text(statusLines(status))).not.toContain('PACKAGE');
    if (n2) n2.host = of('0.4.0');
    if (n3) n3.host = of('0.5.0', '0.4.0');
    const shown = text(statusLines(status));
    expect(shown).toMatch(/ADDRESS +PACKAGE\n/);
    expect(shown).toMatch(/21002 +0\.4\.0\n/);
    expect(shown).toMatch(/21003 +0\.5\.0, guard 0\.4\.0\n/);
  });

  it('during an update shows the trial, the reservation, the current wait, and why a node is unhealthy', () => {
    const status = fakeStatus({
      update: fakeRecord({
        state: 'running',
        outcome: null,
        reservation: 'n2',
        requested: 'pause',
        tasks: [fakeTask('n2', { phase: 'trial' }), fakeTask('n3', { phase: 'pending' })],
        waiting: { nodeId: 'n2', what: 'n2 to be stable', seen: '2 of 3 heartbeats', waitedMs: 1, atMostMs: 2 },
      }),
    });
    const [, n2] = status.nodes;
    if (n2) {
      n2.healthy = false;
      n2.lastSeenMsAgo = null;
      n2.reasons = ['etcd does not serve yet'];
      n2.clockAheadMs = -10_800_000;
      n2.trial = {
        updateId: 'u-1',
        release: newRelease.buildHash,
        knownGood: oldRelease.buildHash,
        epoch: 3,
        switched: true,
        bootsUsed: 1,
        bootsMax: 3,
        healthyInMs: null,
        commitInMs: 61_000,
      };
    }
    const shown = text(statusLines(status));
    expect(shown).toContain(
      'update  u-1 running to 0.2.0 1f3c1f3c1f, 0 of 2 nodes done, pause requested\n        out of service for this update: n2\nwaiting for n2 to be stable: 2 of 3 heartbeats\n',
    );
    expect(shown).toContain('n2    voter  unhealthy  0.1.0 09ab09ab09  1m 01s to commit  never  127.0.0.1:21002\n');
    expect(text(conditionLines(clusterConditions(status)))).toMatch(
      /^· node.unhealthy {2}n2 is not healthy \(etcd does not serve yet\)\n.*n2 is 3 h 0 min behind the other nodes\n/,
    );
  });

  it('without a leader says so', () => {
    const status = fakeStatus();
    status.cluster.leader = null;
    status.cluster.raftLeader = null;
    status.release = null;
    expect(text(statusLines(status))).toContain(
      'leader none (epoch 3)   raft leader none (term 4)\nrelease as installed',
    );
  });
});

describe('the rendered update plan', () => {
  it('shows order, versions, leader changes and durations', () => {
    const plan = fakePlan({ notes: ['n3 has the release already'] });
    const [first, , third] = plan.order;
    if (first) first.skip = true;
    if (third) third.left = 'not in --only';
    expect(text(planLines(plan))).toBe(
      `Update to 0.2.0 1f3c1f3c1f (commit bbbb222, built 2026-02-17T14:30:00Z)
3 of 3 voters healthy, 2 needed · estimated 24.0s to 11m 00s · at most 12.3 MB to each node

  #  NODE  ROLE   CURRENT           TARGET                   ADDRESS
  1  n2    voter  0.1.0 09ab09ab09  up to date               127.0.0.1:21002
  2  n3    voter  0.1.0 09ab09ab09  0.2.0 1f3c1f3c1f         127.0.0.1:21003
  3  n1    voter  0.1.0 09ab09ab09  left out: not in --only  127.0.0.1:21001

Leader changes
  - n1 to n2

Notes
  - n3 has the release already

Plan hash: ${plan.planHash}
Preflight passed.
`,
    );
  });

  it('every refusal says which node, what was seen, what was wanted and what to do', () => {
    const shown = text(
      planLines(
        fakePlan({
          refusals: [
            {
              code: 'node-stale',
              nodeId: 'n3',
              seen: 'last heartbeat 12s ago',
              wanted: 'within 10s',
              next: 'look at n3',
            },
            { code: 'timing', nodeId: null, seen: 'trial 10s', wanted: 'at least 115s', next: '' },
          ],
        }),
      ),
    );
    expect(shown.slice(shown.indexOf('Refused'))).toBe(
      `Refused
  node-stale n3: last heartbeat 12s ago
    wanted: within 10s
    next:   look at n3
  timing: trial 10s
    wanted: at least 115s
`,
    );
  });
});

describe('the update report', () => {
  it('of a committed update shows the duration of the update, not of the command', () => {
    expect(text(reportLines(reportOf(fakeRecord(), 5000, 99_000)))).toBe(
      `update u-1 committed: every node runs the new release
took 30.0s, transferred 8.0 kB, Raft leader changes 1, from 0.1.0 09ab09ab09

  NODE  PHASE      RELEASE           STAGE  HEALTH
  n2    committed  0.2.0 1f3c1f3c1f  350ms  1.2s
  n3    committed  0.2.0 1f3c1f3c1f  350ms  1.2s
  n1    committed  0.2.0 1f3c1f3c1f  350ms  1.2s

details: claudecluster updates show u-1
`,
    );
  });

  it('calls only the nodes interrupted at which an operator has stopped the rollout', () => {
    const endedAt = (nodeId: string, kind: 'operator' | 'health') => {
      const failure = { nodeId, kind, phase: 'staged' as const, seen: '', wanted: '', next: '', evidence: [] };
      return { ...fakeTask(nodeId), phase: 'failed' as const, failure };
    };
    const record = fakeRecord({ tasks: [fakeTask('n1'), endedAt('n2', 'operator'), endedAt('n3', 'health')] });
    const nodes = markInterrupted(reportOf(record, 0, 0).nodes, record);
    expect(nodes.map(({ phase }) => phase)).toEqual(['committed', 'interrupted', 'failed']);
  });

  it('of a failure carries the evidence and what an operator must do', () => {
    const failure = {
      nodeId: 'n2',
      kind: 'start' as const,
      phase: 'trial' as const,
      seen: 'exit code 42, three times',
      wanted: 'a healthy node',
      next: 'fix the build',
      evidence: ['boom\u001b[2J'],
    };
    const tasks = [fakeTask('n2', { phase: 'rolling-back' }), fakeTask('n3', { phase: 'pending' })];
    const record = fakeRecord({ outcome: 'failed', operatorMust: 'look at n2', failure, tasks });
    const shown = text(reportLines(reportOf(record, 0, 0)));
    expect(shown).toContain('  n2    rolling-back  unknown ');
    expect(shown).toContain('  n3    pending       0.1.0 09ab09ab09');
    expect(shown).toContain(
      'n2 failed (start, in phase trial): exit code 42, three times\n  | boom [2J\n  wanted: a healthy node\n  next:   fix the build\n',
    );
    expect(shown).toContain('Action required: look at n2\n');
  });

  it('shows no release for a node whose rollback is unconfirmed', () => {
    const failure = { nodeId: 'n2', kind: 'start' as const, seen: '', wanted: '', next: '', evidence: [] };
    const stuck = fakeTask('n2', { phase: 'failed', failure: { ...failure, phase: 'rolling-back' } });
    const refused = fakeTask('n3', { phase: 'failed', failure: { ...failure, phase: 'staged' } });
    const { nodes } = reportOf(fakeRecord({ outcome: 'failed', tasks: [stuck, refused] }), 0, 0);
    expect(nodes.map(({ after }) => after)).toEqual([null, oldRelease]);
  });

  it('of a reverted update counts a node once, with what it ran before and runs again', () => {
    const forth = fakeTask('n2', { durations: { stage: 100 } });
    const back = fakeTask('n2', {
      from: newRelease,
      to: oldRelease.buildHash,
      direction: 'back',
      durations: { stage: 1, commit: 5 },
    });
    const [node, ...others] = reportOf(fakeRecord({ outcome: 'reverted', tasks: [forth, back] }), 0, 0).nodes;
    expect(others).toEqual([]);
    expect(node).toEqual({
      nodeId: 'n2',
      before: oldRelease,
      after: oldRelease,
      phase: 'committed',
      durationsMs: { stage: 101, commit: 5 },
      bytesTransferred: 2000,
    });
  });
});

describe('the update and release lists', () => {
  it('print a message if they are empty', () => {
    expect(text(updatesTable([]))).toBe('No updates recorded.\n');
    expect(text(releasesTable([]))).toBe('No releases found.\n');
  });

  it('show the outcome, target, user and times of an update', () => {
    const { id, state, outcome, target, startedAt, endedAt, startedBy } = fakeRecord();
    const kind = 'straggler' as const;
    expect(text(updatesTable([{ id, kind, state, outcome, target, startedAt, endedAt, startedBy, nodes: 3 }]))).toBe(
      `UPDATE  OUTCOME                TARGET            NODES  BY       STARTED            TOOK
u-1     committed (straggler)  0.2.0 1f3c1f3c1f  3      op@host  2026-02-17 15:00Z  30.0s
`,
    );
  });

  it('show the quarantine of a release and its reason', () => {
    const quarantine = { why: 'start failed', at: 'noon', by: 'u-1', evidence: null };
    const row = { ...newRelease, builtAt: '', onNodes: ['n1', 'n2'], runningOn: [], committed: false, quarantine };
    const shown = text(releasesTable([row]));
    expect(shown).toContain('n1,n2  -        quarantined\n');
    expect(shown).toContain('1f3c1f3c1f quarantined by u-1 at noon: start failed\n');
  });

  it('the header of a record shows user, times and the pending request', () => {
    const shown = text(recordHead(fakeRecord({ requested: 'abort', reservation: 'n2' })));
    expect(shown).toBe(
      `update u-1 done
target 0.2.0 1f3c1f3c1f, plan c0dec0dec0
by op@host, started 2026-02-17T15:00:00Z, ended 2026-02-17T15:00:30Z
leader n2 (epoch 4), 3 events
abort requested
out of service for this update: n2
`,
    );
  });
});

describe('a terminal of 100 columns', () => {
  const maxColumns = 100;
  const widest = (rows: Line[]): number =>
    Math.max(
      ...text(rows)
        .split('\n')
        .map(({ length }) => length),
    );
  const seven = ['vienna-1', 'vienna-2', 'vienna-3', 'graz-1', 'graz-2', 'linz-1', 'linz-2'];

  it('fits the status of seven hosts with one on trial', () => {
    const status = fakeStatus();
    const [some] = status.nodes;
    if (some === undefined) throw new Error('a status without nodes');
    status.nodes = seven.map((nodeId) => ({
      ...some,
      nodeId,
      address: '192.168.100.101:7443',
      certificate: { daysLeft: 29.5 },
    })) as typeof status.nodes;
    const [, on] = status.nodes;
    if (on) {
      const { buildHash: release } = newRelease;
      const trial = { updateId: 'u-1', release, knownGood: oldRelease.buildHash, epoch: 3, switched: true };
      on.trial = { ...trial, bootsUsed: 2, bootsMax: 3, healthyInMs: 119_000, commitInMs: 119_000 };
      Object.assign(on, { healthy: false, reasons: ['its etcd does not serve yet'] });
    }
    expect(widest(statusLines(status))).toBeLessThanOrEqual(maxColumns);
  });

  it('fits a report with every step', () => {
    const durations = { stage: 4800, drain: 73, activate: 829, health: 61_000, commit: 717, stability: 3700 };
    const tasks = seven.map((nodeId) => fakeTask(nodeId, { durations }));
    expect(widest(reportLines(reportOf(fakeRecord({ tasks }), 5000, 30_000)))).toBeLessThanOrEqual(maxColumns);
  });

  it('fits the lists of updates and releases', () => {
    const { state, target, startedAt, endedAt } = fakeRecord();
    const update = { id: 'u-20260217150000-9871fc', kind: 'update' as const, state, outcome: 'rolled-back' as const };
    const of = { target, startedAt, endedAt, startedBy: 'operator/margarethe.lang@home (as root@vienna-1)', nodes: 7 };
    expect(widest(updatesTable([{ ...update, ...of }]))).toBeLessThanOrEqual(maxColumns);
    const on = {
      builtAt: '2026-02-17T14:30:00Z',
      onNodes: seven,
      runningOn: seven.slice(0, 3),
      committed: true,
      quarantine: null,
    };
    expect(widest(releasesTable([{ ...newRelease, ...on }]))).toBeLessThanOrEqual(maxColumns);
  });
});

describe('terminal text', () => {
  it('a line is cut to the width with an ellipsis, whatever its colours', () => {
    const row = [span('abc', 'bold'), span('defg', 'bad')];
    expect(paint(fit(row, 7), false)).toBe('abcdefg');
    expect(paint(fit(row, 6), false)).toBe('abcde…');
    expect(paint(fit(row, 3), false)).toBe('ab…');
    expect(paint(fit(row, 6), true)).toBe('\u001b[1mabc\u001b[0m\u001b[31mde…\u001b[0m');
  });

  it('control characters and direction marks are removed from untrusted text', () => {
    expect(paint(line('a\u0007b\u009bc\u202ed\r\ne'), true)).toBe('a b c d e');
  });

  it('columns are as wide as their widest cell', () => {
    expect(text(table(['A', 'B'], [[line('long one'), line('x')]]))).toBe('A         B\nlong one  x\n');
  });
});
