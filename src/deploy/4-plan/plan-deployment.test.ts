import { expect, it } from 'vitest';
import type { DeploymentStep, HostTask } from '../model/record.ts';
import { type CourseDecision, type CourseFacts, decideCourse } from './plan-deployment.ts';

const running: CourseFacts = {
  hasBusyHost: false,
  isStopping: false,
  hasRevertStopped: false,
  request: null,
  canRevert: true,
  job: null,
  lacksFirstJob: false,
  open: [{ nodeId: 'h2' } as HostTask],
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
])('between two hosts, a deployment that %s', (_, facts, kind) => {
  expect(decideCourse({ ...running, ...facts }).kind).toBe(kind);
});
