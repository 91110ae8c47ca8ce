import { describe, expect, it } from 'vitest';
import { httpStatus, noResponse, passed, refused } from '../../../../test/support/check-outcomes.ts';
import type { ServiceSpec } from '../../../ports/services.ts';
import type { ServiceProcess } from '../../../services/service-host.ts';
import type { CheckResult } from './checks.ts';
import { type Checks, type InstanceStatus, noChecks } from './instance-status.ts';
import {
  type FinishedCheck,
  findingsOfChecks,
  initialState,
  judge,
  judgeFacts,
  type MonitorState,
  type NoteFacts,
  pauseOf,
  planNote,
  planPortReads,
  planRound,
  watchedPollMs,
} from './monitor-state.ts';
import type { CheckOutcome } from './probe.ts';

const nowMs = 100_000;
const specOf = (fields: object = {}) => ({ health: { kind: 'tcp' }, readyMs: 60_000, ...fields }) as ServiceSpec;
const processOf = (fields: object = {}) =>
  ({ incarnation: 'a', state: 'running', port: 3000, startedAtMs: 0, ...fields }) as ServiceProcess;
const checksOf = (fields: Partial<Checks> = {}): Checks => ({ ...noChecks('a'), ...fields });
const stateOf = (fields: Partial<MonitorState> = {}): MonitorState => ({ ...initialState(0), ...fields });
const answerOf = (outcome: CheckOutcome): CheckResult => ({ ...outcome, portTaken: false });

function statusOf(fields: Partial<InstanceStatus> = {}): InstanceStatus {
  const facts = { process: processOf(), spec: specOf(), installed: 'r', secrets: '', adopted: null };
  const health = { state: 'healthy' as const, reason: '', healthyForMs: 0, isUnchecked: false };
  return { ...facts, ...health, onTrial: false, isPrevious: false, findings: {}, ...fields };
}

const onTrial = statusOf({ onTrial: true });
const proxied = specOf({ domain: ['shop.example.com'] });

describe('a finished check', () => {
  const finished = (fields: Partial<FinishedCheck>): FinishedCheck => ({
    before: statusOf(),
    checks: Object.freeze(checksOf()),
    ownsSocket: true,
    answer: answerOf(passed),
    atMs: nowMs,
    hasLoadBalancer: false,
    isWatched: true,
    ...fields,
  });

  it.each<[string, Partial<FinishedCheck>, string]>([
    ['that a watched, healthy instance passes', {}, 'unchanged'],
    ['without a watch', { isWatched: false }, 'read-again'],
    ['on trial', { before: onTrial }, 'read-again'],
    ['of an unhealthy instance', { before: statusOf({ state: 'unhealthy' }) }, 'read-again'],
    ['that fails', { answer: answerOf(refused) }, 'read-again'],
  ])('%s needs a read of the files only if they may have changed', (_, fields, kind) => {
    expect(judge(stateOf(), finished(fields)).kind).toBe(kind);
  });

  const cutOff = { before: onTrial, checks: checksOf({ reach: 'loopback' }), hasLoadBalancer: true };
  it.each<[string, Partial<FinishedCheck>, Checks['reach'], boolean]>([
    ['fails on trial if a load balancer needs it', {}, 'outside', false],
    ['passes without a load balancer', { hasLoadBalancer: false }, 'outside', true],
    ['passes if the committed release did the same', {}, 'loopback', true],
    ['passes behind the proxy', { before: { ...onTrial, spec: proxied } }, 'outside', true],
    ['passes outside a trial', { before: statusOf() }, 'outside', true],
  ])('of a process on loopback %s', (_, fields, committedReach, passes) => {
    const { outcome, checks } = judge(stateOf({ committedReach }), finished({ ...cutOff, ...fields }));
    expect(outcome.passed).toBe(passes);
    expect(checks.failuresInRow).toBe(passes ? 0 : 1);
  });

  const inherited = statusOf({ onTrial: true, process: processOf({ checked: 'a' }) });
  it.each<[string, InstanceStatus, CheckResult, boolean]>([
    ['ends the start of a process that passed under an earlier daemon', inherited, answerOf(httpStatus(500)), true],
    ['leaves a new process its time to start', onTrial, answerOf(httpStatus(500)), false],
    ['decides nothing with one timeout', inherited, answerOf(noResponse), false],
    ['decides nothing with a rate limit', inherited, answerOf(httpStatus(429)), false],
    ['decides nothing during the smoke test', inherited, { ...answerOf(refused), webHealthy: true }, false],
  ])('that fails %s', (_, before, answer, wasHealthy) => {
    expect(judge(stateOf(), finished({ before, answer })).checks.wasHealthy).toBe(wasHealthy);
  });

  it.each([
    [false, nowMs],
    [true, Number.NEGATIVE_INFINITY],
  ])('records the time only if it confirmed the owner of the port (trusted: %s)', (ownsSocket, seenMs) => {
    expect(judge(stateOf(), finished({ ownsSocket })).checks.ownerSeenMs).toBe(seenMs);
  });
});

describe('the socket table', () => {
  const image = statusOf({ spec: specOf({ image: {} }) });
  const young = { ...image, process: processOf({ startedAtMs: nowMs - 1 }) };
  it.each<[string, InstanceStatus, Partial<Checks>, boolean, CheckOutcome, [number | null, boolean, boolean]]>([
    ['a failed check', image, {}, false, refused, [null, false, false]],
    ['a check of the owner', statusOf(), {}, false, passed, [3000, false, false]],
    [
      'a second check behind the proxy',
      { ...onTrial, spec: proxied },
      { reach: 'loopback' },
      false,
      passed,
      [null, false, false],
    ],
    [
      'a check of an internal service',
      statusOf({ spec: specOf({ internal: true }) }),
      {},
      false,
      passed,
      [3000, true, false],
    ],
    ['a first check behind the proxy', { ...onTrial, spec: proxied }, {}, false, passed, [3000, true, false]],
    ['a check of an idle image', image, {}, true, passed, [null, false, false]],
    ['a check of a young image', young, {}, true, passed, [null, true, true]],
    ['a check of an image with other ports', image, { otherPorts: [9000] }, true, passed, [null, true, false]],
  ])(
    'is read only as needed after %s',
    (_, before, checks, ownsSocket, answer, [reachOfPort, otherPorts, imagePorts]) => {
      const reads = planPortReads({ before, checks: checksOf(checks), ownsSocket }, answer, nowMs);
      expect(reads).toEqual({ reachOfPort, otherPorts, imagePorts });
    },
  );
});

describe('the note for the guard', () => {
  const none = { kind: 'none' };
  const moved = { ...onTrial, findings: { beside: { incarnation: 'a' } } } as InstanceStatus;
  const starting = { ...onTrial, state: 'starting' as const, reason: 'not started' };
  const turned = { after: starting, outcome: refused, checks: checksOf({ failuresInRow: 1, wasHealthy: true }) };
  it.each<[string, Partial<NoteFacts>, object]>([
    ['says healthy after a passed check', {}, { check: { healthy: true, seen: '' } }],
    ['is left out after the trial', { after: statusOf() }, none],
    ['is left out without a process', { before: statusOf({ process: null }) }, none],
    ['is left out if the traffic has moved meanwhile', { after: moved }, none],
    ['does not say healthy for a process that was replaced', { isSameProcess: false }, { check: { healthy: false } }],
    ['has the reason of the status if the check passed', { after: starting }, { check: { seen: 'not started' } }],
    ['says that a healthy process has turned', turned, { check: { seen: refused.seen, turnedUnhealthy: true } }],
  ])('%s', (_, fields, plan) => {
    const facts = { before: onTrial, after: onTrial, checks: checksOf(), isSameProcess: true };
    expect(planNote({ ...facts, answer: answerOf(passed), outcome: passed, ...fields })).toMatchObject(plan);
  });
});

describe('the monitor', () => {
  const exited = processOf({ state: 'exited', why: 'exit code 1' });
  const healthy = checksOf({ wasHealthy: true, reach: 'loopback', passingSinceMs: 5 });
  it.each<[string, Partial<MonitorState>, Partial<InstanceStatus>, object]>([
    ['remembers a crash', {}, { process: exited }, { crash: 'exit code 1' }],
    ['leaves a crash on trial to the guard', { crash: 'x' }, { process: exited, onTrial: true }, { crash: '' }],
    [
      'shows a crash while the successor starts',
      { crash: 'x' },
      { process: processOf({ startedAtMs: nowMs }) },
      { health: { state: 'unhealthy', reason: 'x' }, crash: 'x' },
    ],
    ['forgets a crash after a passed check', { crash: 'x', checks: healthy }, {}, { crash: '' }],
    ['remembers the reach of the committed release', { checks: healthy }, {}, { committedReach: 'loopback' }],
    [
      'keeps that reach during a trial',
      { checks: healthy, committedReach: 'outside' },
      onTrial,
      { committedReach: 'outside' },
    ],
    [
      'forgets that reach after a stop',
      { checks: healthy },
      { process: processOf({ state: 'stopped' }) },
      { committedReach: null },
    ],
  ])('%s', (_, state, facts, judgement) => {
    expect(judgeFacts(stateOf(state), statusOf(facts), { nowMs, stopped: false })).toMatchObject(judgement);
  });

  it.each<[string, Partial<MonitorState>, object]>([
    ['since when checks pass', { checks: healthy }, { passingSince: 5 }],
    [
      'a timeout instead',
      { checks: { ...healthy, silentSinceMs: 9, last: noResponse } },
      { unanswered: noResponse.seen },
    ],
    ['a lost reach', { checks: healthy, committedReach: 'outside' }, { passingSince: 5, loopbackOnly: true }],
  ])('reports %s', (_, state, findings) => {
    expect(findingsOfChecks(stateOf(state), statusOf(), 'healthy', undefined)).toEqual(findings);
  });

  it.each<[string, Partial<InstanceStatus>, number[], number, boolean]>([
    ['watches the files of an idle instance', {}, [], 10_000, true],
    ['polls on trial', onTrial, [], 500, false],
    ['polls while another process starts', {}, [200], 200, false],
    ['polls an unhealthy instance', { state: 'unhealthy' }, [], 10_000, false],
    ['polls while a replica is outdated', { outdated: processOf() }, [], 10_000, false],
  ])('%s', (_, fields, othersMs, everyMs, wantsWatch) => {
    const web = statusOf(fields);
    expect(planRound(stateOf(), { web, all: web, othersMs })).toEqual({ everyMs, wantsWatch });
  });

  it.each<[string, Partial<MonitorState>, number, number]>([
    ['for a short interval', {}, 500, 500],
    ['until the round that all instances share', {}, 10_000, 1_501],
    ['briefly while a command changes the instance', { expectUntilMs: 501 }, 10_000, 201],
    [
      'no longer than its next check allows',
      { roundMs: watchedPollMs, checks: checksOf({ lastMs: -9_000 }) },
      10_000,
      2_501,
    ],
  ])('pauses %s', (_, state, everyMs, pauseMs) => {
    expect(pauseOf(stateOf(state), statusOf(), everyMs, 500)).toBe(pauseMs);
  });
});
