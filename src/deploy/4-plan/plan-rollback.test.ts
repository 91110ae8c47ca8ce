import { expect, it } from 'vitest';
import type { DeploymentStep, HostFailure } from '../model/record.ts';
import {
  decideRollback,
  type OpenTrial,
  type RollbackDecision,
  type RollbackFacts,
  type RolledBackTrial,
} from './plan-rollback.ts';

const drain: DeploymentStep = { kind: 'clean' };
const failure = { kind: 'health' } as HostFailure;
const kept: HostFailure = { ...failure, kept: true };
const byOperator: HostFailure = { ...failure, kind: 'operator' };
const aborted = { isAborted: true };
const overdue = { forMs: 60_000 };

const open = (facts: Partial<OpenTrial> = {}): OpenTrial => ({
  kind: 'open',
  drain: null,
  drainLimitMs: 9_000,
  hasBegunDrain: false,
  mayRepeat: true,
  ...facts,
});

const back = (facts: Partial<RolledBackTrial> = {}): RolledBackTrial => ({
  kind: 'rolled-back',
  failure,
  isHashing: false,
  hashLimitMs: 120_000,
  previous: 'back',
  comparedForMs: 0,
  compareMs: 0,
  ...facts,
});

it.each<[string, RollbackFacts['trial'], Partial<RollbackFacts>, RollbackDecision['kind']]>([
  ['is on trial', open(), {}, 'roll-back'],
  ['has just got the command', open({ mayRepeat: false }), {}, 'await-rollback'],
  ['is on trial at the limit', open(), overdue, 'timed-out'],
  ['is in rotation', open({ drain }), {}, 'drain-and-roll-back'],
  ['was just asked to drain', open({ drain, mayRepeat: false }), {}, 'await-drain'],
  ['drains', open({ drain, hasBegunDrain: true }), {}, 'await-drain'],
  ['drains for too long', open({ drain, hasBegunDrain: true }), { forMs: 9_000 }, 'roll-back'],
  ['has committed', { kind: 'committed' }, overdue, 'record-commit'],
  ['reports no rollback', { kind: 'ended-without-report' }, {}, 'fail-as-recorded'],
  ['runs the previous release', back(), {}, 'rolled-back'],
  ['hashes the release', back({ isHashing: true }), overdue, 'await-hash'],
  ['hashes for too long', back({ isHashing: true }), { forMs: 120_000 }, 'not-hashed'],
  ['hashes during an abort', back({ isHashing: true }), aborted, 'not-hashed'],
  ['hashes a release that is not blamed', back({ isHashing: true, failure: byOperator }), {}, 'rolled-back'],
  ['has to keep the release', back({ failure: kept }), {}, 'kept'],
  ['has to keep the release, and hashes it', back({ failure: kept, isHashing: true }), {}, 'await-hash'],
  ['may fail with both releases', back({ compareMs: 5_000 }), {}, 'await-comparison'],
  ['has compared both releases', back({ compareMs: 5_000, comparedForMs: 5_000 }), {}, 'rolled-back'],
  ['compares during an abort', back({ compareMs: 5_000 }), aborted, 'rolled-back'],
  ['is down as before', back({ previous: 'down-as-before', compareMs: 5_000 }), {}, 'rolled-back'],
  ['starts the previous release', back({ previous: 'awaited' }), {}, 'await-previous'],
  ['still starts it at the limit', back({ previous: 'awaited' }), overdue, 'previous-unhealthy'],
  ['starts it during an abort', back({ previous: 'awaited' }), aborted, 'previous-unhealthy'],
])('the rollback of a host that %s', (_, trial, facts, kind) => {
  expect(decideRollback({ trial, isAborted: false, forMs: 1_000, limitMs: 60_000, ...facts }).kind).toBe(kind);
});
