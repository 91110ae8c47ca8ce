/** Snapshots for the tests of commands, the page and metrics. The fake clock shows 2026-02-17 15:00. */
import type { SnapshotsView } from '../../deploy/snapshots/api.ts';
import { defaultRetention, type SnapshotInfo } from '../../ports/snapshots.ts';

export const fakeSnapshot: SnapshotInfo = {
  id: '4f1c09ab'.repeat(8),
  at: '2026-02-17T03:00:00.000Z',
  cluster: 'c1',
  nodeId: 'n1',
  reason: 'schedule',
  version: '1.8.0',
  bytes: 12_000_000,
};

/** It has one host for each argument. */
export function fakeSnapshotsView(...changes: Partial<SnapshotsView['hosts'][number]>[]): SnapshotsView {
  const lastTest = { at: '2026-02-14T04:00:00.000Z', snapshot: fakeSnapshot, started: false, why: 'it has no web' };
  const well = { last: fakeSnapshot, lastTest, problem: '', testProblem: '', isLate: false, isTestLate: false };
  return {
    repository: 's3:https://s3.example.com/bucket/shop',
    at: '0 3 * * *',
    keep: defaultRetention,
    since: '2026-01-01T00:00:00.000Z',
    hosts: changes.map((change, index) => ({ nodeId: `n${index + 1}`, ...well, ...change })),
  };
}
