/**
 * Says which host of a deployment begins next. Pure.
 * - `chooseNextHost` and `planNextHost` apply while no host is in flight
 * - `decideAnother` adds a host that changes in place to those in flight (`atOnce`)
 * - `decideTogether` adds a host to those in flight if the releases run side by side
 */

import { busyNodes, findNode } from '../../rollout/observation.ts';
import { inFlightPhases, isOpen } from '../../rollout/record.ts';
import {
  type DeploymentRecord,
  type DeploymentStep,
  type HostTask,
  hostResponds,
  isDown,
  observedWeb,
  type ServiceObservation,
} from '../model/record.ts';
import { retires, willRevert } from '../model/task-rules.ts';
import { nextMember, passGate } from '../quorum/gate.ts';
import { joinGroup } from '../quorum/together.ts';
import { judgeCommitted } from './judge-finished-hosts.ts';
import { planUnreachable } from './plan-host.ts';
import { awaitsFirstJob } from './plan-job.ts';
import { planStopCandidates, waitForOldProcesses } from './plan-old-processes.ts';
import { isAtMoment } from './plan-one-way.ts';
import { planFirstSwitch, planNextSwitch } from './plan-overlap.ts';
import { drainStep, isLastInRotation, waitForOthers } from './plan-rotation.ts';
import { planHostStaging } from './plan-staging.ts';
import { canRevert, stopsRevert } from './plan-stop.ts';

/** The order of hosts. Those of one turn keep the order of the record. */
const turns = ['down', 'serving', 'silent', 'retiring', 'retiring-silent'] as const;

function turnOf(observation: ServiceObservation, task: HostTask): (typeof turns)[number] {
  const node = findNode(observation, task.nodeId);
  if (retires(task)) return hostResponds(node) ? 'retiring' : 'retiring-silent';
  if (!hostResponds(node)) return 'silent';
  return isDown(observedWeb(node)) ? 'down' : 'serving';
}

/** Returns null once all hosts have begun. The members of a clustered service have an order of their own. */
export function chooseNextHost(observation: ServiceObservation, record: DeploymentRecord): HostTask | null {
  const member = nextMember(observation, record);
  if (member !== undefined) return member;
  const byTurn = Map.groupBy(record.tasks.filter(isOpen), (task) => turnOf(observation, task));
  return turns.flatMap((turn) => byTurn.get(turn) ?? [])[0] ?? null;
}

/** Side by side, the first host whose new process is healthy begins instead of `next`. */
export function planNextHost(
  observation: ServiceObservation,
  record: DeploymentRecord,
  next: HostTask,
): DeploymentStep {
  const planned = planStopCandidates(observation, record) ?? planFirstSwitch(observation, record);
  if (planned !== null) return 'next' in planned ? drainStep(observation, record, planned.next) : planned;
  return hostResponds(findNode(observation, next.nodeId))
    ? beginHost(observation, record, next)
    : planUnreachable(observation, record, next);
}

const beginHost = (observation: ServiceObservation, record: DeploymentRecord, task: HostTask): DeploymentStep =>
  waitForOthers(observation, record, task) ?? passGate(observation, record, task, drainStep(observation, record, task));

/** Returns null if the host must not begin while the others are in flight. */
export function planAnother(
  observation: ServiceObservation,
  record: DeploymentRecord,
  task: HostTask,
): DeploymentStep | null {
  const { overlap, quorum } = record.deployment;
  // `planTogether` adds the hosts of these deployments.
  if (overlap || quorum) return null;
  const decision = decideAnother(gatherAnotherFacts(observation, record, task));
  return decision === 'begin' ? beginHost(observation, record, task) : null;
}

/** A staged host that could join those in flight. */
export interface AnotherFacts {
  /** Its start is the step that cannot be undone. */
  isOneWayStep: boolean;
  lacksFirstJob: boolean;
  /** Processes that the previous deployment has told to stop still run. */
  hasOldProcesses: boolean;
  /** A host is not staged yet, or this one retires while one that keeps the service is not done. */
  hasEarlierHost: boolean;
  isLastInRotation: boolean;
  exceedsWebAtOnce: boolean;
  areCommittedWell: boolean;
}

function gatherAnotherFacts(observation: ServiceObservation, record: DeploymentRecord, task: HostTask): AnotherFacts {
  const comesFirst = (other: HostTask): boolean =>
    other.phase === 'pending' ||
    (retires(task) && !retires(other) && (isOpen(other) || inFlightPhases.includes(other.phase)));
  return {
    isOneWayStep: isAtMoment(observation, record, [task]),
    lacksFirstJob: awaitsFirstJob(record),
    hasOldProcesses: waitForOldProcesses(observation, record) !== null,
    hasEarlierHost: record.tasks.some(comesFirst),
    isLastInRotation: isLastInRotation(observation, record, task),
    exceedsWebAtOnce: exceedsWebAtOnce(observation, record, task),
    areCommittedWell: judgeCommitted(observation, record).kind === 'well',
  };
}

export type AnotherDecision =
  | 'begin'
  /** A stage that precedes the host is not complete. */
  | 'too-early'
  /** Too few hosts would serve. */
  | 'no-room'
  /** `decideCourse` deals with it once no host is in flight. */
  | 'committed-unwell';

/** The first rule that applies decides. */
export function decideAnother(facts: AnotherFacts): AnotherDecision {
  if (facts.isOneWayStep) return 'too-early';
  // A host also counts as in flight while its staging step returns, which is before the migration.
  if (facts.lacksFirstJob) return 'too-early';
  if (facts.hasOldProcesses || facts.hasEarlierHost) return 'too-early';
  if (facts.isLastInRotation || facts.exceedsWebAtOnce) return 'no-room';
  return facts.areCommittedWell ? 'begin' : 'committed-unwell';
}

/** Returns null if nothing joins the hosts in flight. */
export function planTogether(
  observation: ServiceObservation,
  record: DeploymentRecord,
  active: HostTask[],
): DeploymentStep | null {
  if (!record.deployment.overlap) return joinGroup(observation, record);
  const decision = decideTogether(gatherTogetherFacts(observation, record, active));
  switch (decision.kind) {
    case 'nothing':
      return null;
    case 'begin-revert':
      return { kind: 'revert' };
    case 'prepare':
      return decision.step;
    case 'switch':
      return drainStep(observation, record, decision.task);
  }
}

/** A deployment whose releases run side by side. */
export interface TogetherFacts {
  revert: 'none' | 'due' | 'begun';
  canRevert: boolean;
  /** All hosts in flight have rolled back on their own disks. */
  areActiveBack: boolean;
  /** It stops, an operator has a request, or its revert has failed. */
  isHalted: boolean;
  /** A host that can switch now, the step that prepares one for it, or null. */
  candidate: { next: HostTask } | DeploymentStep | null;
  exceedsWebAtOnce: boolean;
  areCommittedWell: boolean;
  /** In a revert, the step that brings the old release to a host. */
  staging: DeploymentStep | null;
}

function gatherTogetherFacts(
  observation: ServiceObservation,
  record: DeploymentRecord,
  active: HostTask[],
): TogetherFacts {
  const isBack = ({ nodeId, phase }: HostTask): boolean => {
    const report = findNode(observation, nodeId)?.instance;
    return phase === 'rolling-back' && report?.trial === null && report.lastRollback?.updateId === record.id;
  };
  const candidate = planNextSwitch(observation, record, active);
  const next = candidate !== null && 'next' in candidate ? candidate.next : null;
  return {
    revert: revertOf(record),
    canRevert: canRevert(record),
    areActiveBack: active.every(isBack),
    isHalted: record.state === 'stopping' || record.requested !== null || record.tasks.some(stopsRevert),
    candidate,
    exceedsWebAtOnce: next !== null && exceedsWebAtOnce(observation, record, next),
    areCommittedWell: judgeCommitted(observation, record).kind === 'well',
    staging: record.revertBegun ? planHostStaging(observation, record) : null,
  };
}

function revertOf(record: DeploymentRecord): TogetherFacts['revert'] {
  if (record.revertBegun) return 'begun';
  return willRevert(record) ? 'due' : 'none';
}

export type TogetherDecision =
  | { kind: 'nothing' }
  | { kind: 'begin-revert' }
  /** A host gets its release, or starts its process beside. */
  | { kind: 'prepare'; step: DeploymentStep }
  | { kind: 'switch'; task: HostTask };

/** The first rule that applies decides. */
export function decideTogether(facts: TogetherFacts): TogetherDecision {
  const { revert, candidate, staging } = facts;
  const nothing: TogetherDecision = { kind: 'nothing' };

  // The revert does not wait until the hosts in flight are healthy again.
  if (revert === 'due') return facts.areActiveBack && facts.canRevert ? { kind: 'begin-revert' } : nothing;
  if (facts.isHalted) return nothing;

  if (candidate === null) return staging?.kind === 'stage' ? { kind: 'prepare', step: staging } : nothing;
  if (!('next' in candidate)) return { kind: 'prepare', step: candidate };
  if (revert === 'none' && facts.exceedsWebAtOnce) return nothing;
  return facts.areCommittedWell ? { kind: 'switch', task: candidate.next } : nothing;
}

/** Many hosts with workers alone must not raise the number of hosts whose `web` is interrupted. */
function exceedsWebAtOnce(observation: ServiceObservation, record: DeploymentRecord, task: HostTask): boolean {
  const { webAtOnce } = record.deployment;
  if (webAtOnce === undefined) return false;
  const busy = busyNodes(observation);
  const runsWeb = ({ nodeId }: HostTask): boolean => observedWeb(findNode(observation, nodeId)) !== 'absent';
  const inFlight = record.tasks.filter(({ nodeId, phase }) => inFlightPhases.includes(phase) || busy.has(nodeId));
  return runsWeb(task) && inFlight.filter(runsWeb).length >= webAtOnce;
}
