import { expect, it } from 'vitest';
import type { Wait } from '../../rollout/record.ts';
import type { DeploymentStep, HostFailure, HostTask } from '../model/record.ts';
import { type CourseDecision, type CourseFacts, decideCourse } from './plan-deployment.ts';
import {
  type AnotherDecision,
  type AnotherFacts,
  decideAnother,
  decideTogether,
  type TogetherDecision,
  type TogetherFacts,
} from './plan-next-host.ts';
import { decideStage, type StageDecision, type StageFacts } from './plan-stages.ts';

const host = { nodeId: 'h2' } as HostTask;
const failure = { nodeId: 'h1' } as HostFailure;
const wait = { kind: 'await' } as Wait;
const stage = { kind: 'stage' } as DeploymentStep;

const running: CourseFacts = {
  hasBusyHost: false,
  isStopping: false,
  hasRevertStopped: false,
  request: null,
  canRevert: true,
  job: null,
  lacksFirstJob: false,
  open: [host],
  committed: { kind: 'well' },
  noProgress: null,
};
const job: DeploymentStep = { kind: 'job', does: 'stop', job: 'releaseCommand', nodeId: 'h1' };
const jobFailed: DeploymentStep = { kind: 'finish', outcome: 'failed', operatorMust: null };

it.each<[string, Partial<CourseFacts>, CourseDecision['kind']]>([
  ['has no obstacle', {}, 'continue'],
  ['has a busy host', { hasBusyHost: true, isStopping: true }, 'await-answer'],
  ['stops', { isStopping: true, request: 'revert' }, 'stop'],
  ['stops during its migration', { isStopping: true, lacksFirstJob: true, job }, 'follow-job'],
  ['stops before its migration', { isStopping: true, lacksFirstJob: true }, 'stop'],
  ['stops during another job', { isStopping: true, job }, 'stop'],
  ['has a failed revert', { hasRevertStopped: true, request: 'abort' }, 'finish-revert'],
  ['runs a job', { job }, 'follow-job'],
  ['is asked to revert', { request: 'revert' }, 'begin-revert'],
  ['is asked to revert during a job', { request: 'revert', job }, 'follow-job'],
  ['is asked to revert after a failed job', { request: 'revert', job: jobFailed }, 'begin-revert'],
  ['is asked to revert, and has changed no host', { request: 'revert', canRevert: false }, 'stop-at'],
  ['is aborted', { request: 'abort' }, 'stop-at'],
  ['is aborted after its last host', { request: 'abort', open: [] }, 'continue'],
  ['has lost a committed host', { committed: { kind: 'failed', failure } }, 'fail'],
  ['has a committed host that restarts', { committed: { kind: 'proving', wait } }, 'await-committed'],
  ['has succeeded nowhere', { noProgress: failure }, 'fail'],
])('between two hosts, a deployment that %s', (_, facts, kind) => {
  expect(decideCourse({ ...running, ...facts }).kind).toBe(kind);
});

const staged: StageFacts = {
  isReverting: false,
  isPaused: false,
  switchBack: null,
  staging: null,
  oldProcesses: null,
  next: host,
  share: null,
  jobHost: null,
  canary: null,
};

it.each<[string, Partial<StageFacts>, StageDecision['kind']]>([
  ['has staged all hosts', {}, 'next-host'],
  ['reverts a host that needs no staging', { isReverting: true, switchBack: wait, staging: stage }, 'switch-back'],
  ['is paused before its staging', { isPaused: true, staging: stage, oldProcesses: wait }, 'staging'],
  ['finds old processes before its migration', { oldProcesses: wait, jobHost: host }, 'old-processes'],
  ['is paused during a share', { isPaused: true, share: wait }, 'share'],
  ['is paused before its migration', { isPaused: true, jobHost: host }, 'paused'],
  ['has a migration', { jobHost: host }, 'first-job'],
  ['has committed its canary', { canary: wait }, 'canary'],
  ['has no host after its canary', { next: null, canary: wait }, 'after-hosts'],
  ['has reverted all hosts', { next: null, isReverting: true }, 'end-of-revert'],
])('the stage of a deployment that %s', (_, facts, kind) => {
  expect(decideStage({ ...staged, ...facts }).kind).toBe(kind);
});

const free: AnotherFacts = {
  isOneWayStep: false,
  lacksFirstJob: false,
  hasOldProcesses: false,
  hasEarlierHost: false,
  isLastInRotation: false,
  exceedsWebAtOnce: false,
  areCommittedWell: true,
};

it.each<[string, Partial<AnotherFacts>, AnotherDecision]>([
  ['has no obstacle', {}, 'begin'],
  ['cannot be undone', { isOneWayStep: true }, 'too-early'],
  ['precedes the migration', { lacksFirstJob: true }, 'too-early'],
  ['is the last in rotation', { isLastInRotation: true }, 'no-room'],
  ['follows a host that has restarted', { areCommittedWell: false }, 'committed-unwell'],
])('with atOnce, a further host that %s', (_, facts, decision) => {
  expect(decideAnother({ ...free, ...facts })).toBe(decision);
});

const switching: TogetherFacts = {
  revert: 'none',
  canRevert: true,
  areActiveBack: false,
  isHalted: false,
  candidate: { next: host },
  exceedsWebAtOnce: false,
  areCommittedWell: true,
  staging: null,
};

it.each<[string, Partial<TogetherFacts>, TogetherDecision['kind']]>([
  ['has a healthy process beside', {}, 'switch'],
  ['is halted', { isHalted: true }, 'nothing'],
  ['has failed on a host that is still on trial', { revert: 'due' }, 'nothing'],
  ['has failed on a host that has rolled back', { revert: 'due', areActiveBack: true, isHalted: true }, 'begin-revert'],
  ['has too many hosts in flight', { exceedsWebAtOnce: true }, 'nothing'],
  ['reverts with many hosts in flight', { revert: 'begun', exceedsWebAtOnce: true }, 'switch'],
  ['reverts a host that lacks the old release', { revert: 'begun', candidate: null, staging: stage }, 'prepare'],
])('side by side, a deployment that %s', (_, facts, kind) => {
  expect(decideTogether({ ...switching, ...facts }).kind).toBe(kind);
});
