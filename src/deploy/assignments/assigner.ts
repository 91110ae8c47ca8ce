/** Records the assignments that plan-assignments.ts decides, and then sends them to the hosts. It decides nothing. */

import pMap from 'p-map';
import { parseOrNull } from '../../base/parse-as.ts';
import { createQueue } from '../../base/queue.ts';
import { keys } from '../../base/store-keys.ts';
import { withLabels } from '../../cluster/members/labels.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { webProcess } from '../../ports/services.ts';
import type { GatherDeps } from '../1-gather/gather.ts';
import type { Snapshot } from '../7-reconcile/reconcile.ts';
import { concurrency, isOnline } from '../hosts.ts';
import { type Definition, findRelease, readDefinition } from '../model/definition.ts';
import { needsAssignment } from '../model/processes.ts';
import type { DeploymentRecord, HostTask } from '../model/record.ts';
import { timingOf } from '../model/task-rules.ts';
import { mayHaveWaited } from '../snapshots/restore/state.ts';
import type { Answer, AssignmentInput } from './hosts.ts';
import { type AssignmentPlan, type Delivery, planAssignments } from './plan-assignments.ts';
import { type Assignments, assignmentsSchema, usesAssignments } from './stored.ts';

export interface Assigner {
  /** Reads nothing, so that an idle service costs no request (P12). */
  isDue(definition: Definition | null, snapshot: Snapshot): boolean;
  /** Brings the assignments of all hosts up to date. */
  apply(epoch: number): Promise<void>;
  /** Stops the singletons that move to the task's host. Throws 'unavailable' while a responding host still stops one. */
  beforeHold(record: DeploymentRecord, task: HostTask, signal?: AbortSignal): Promise<void>;
  /** Tells the task's host its labels, by which it selects `web`. It moves no singleton there. Throws ClusterError. */
  beforeStartBeside(record: DeploymentRecord, task: HostTask, limits: Limits): Promise<void>;
  /** Tells the task's host the members, if the service has a quorum. Throws ClusterError. */
  sendMembers(record: DeploymentRecord, task: HostTask, limits: Limits): Promise<void>;
  /** Gives the task's host its assignment, if its release needs one. Throws ClusterError if the host did not get it. */
  beforeActivation(record: DeploymentRecord, task: HostTask, limits: Limits): Promise<void>;
}

interface Limits {
  timeoutMs: number;
  signal?: AbortSignal;
}

/** The same assignment is repeated after this long: to ask about a stop, or since no heartbeat shows it, ms. */
const repeatMs = { answer: 1_000, update: 10_000 };
const assignTimeoutMs = 10_000;
/** A deployment waits this much longer than `stop` for a singleton to end, and notes its wait this often, ms. */
const stopMarginMs = 10_000;
/** A move takes a round for the stop and one for the grant. A third follows the answers after a recovery. */
const maxRounds = 3;
/** No generation matches, so all hosts are asked as after a recovery. */
const unreadable: Assignments = { generation: -1, hosts: [] };

export function createAssigner(deps: GatherDeps, service: string): Assigner {
  const { store, clock } = deps;
  const journal = deps.journalOf(service);
  const logger = deps.logger.child({ service });
  const key = keys.assignmentsOf(service);
  const decisions = createQueue();
  /** What the store had after the latest decision. Only the leader writes it, so it holds until its epoch ends. */
  let known: { epoch: number; assignments: Assignments } | null = null;
  const answers = new Map<string, Answer>();
  const sent = new Map<string, { sequence: number; atMs: number; hasFailed: boolean }>();
  /** When each task of the running deployment began to wait for a stop. */
  const waitsSinceMs = new Map<string, number>();

  const readAndRecord = async (epoch: number, next?: AssignmentInput['next']) => {
    known = null;
    // The record is read before the definition, as in gather.ts. The members come last, because a host that has joined
    // meanwhile would count as removed.
    const [deployment, kv] = await Promise.all([journal.current(), store.get(key)]);
    const [{ definition, unchanged }, nodes, labels, fence] = await Promise.all([
      readDefinition(store, service),
      deps.membership.getAllNodes(),
      deps.labels(),
      journal.fence(epoch),
    ]);
    if (definition === null || definition.running?.id !== deployment?.id) return null;
    const stored = kv === null ? null : (parseOrNull(kv.value, assignmentsSchema) ?? unreadable);
    const modRevision = kv?.modRevision ?? 0;
    // Revisions grow with every write, also across a removal of the service.
    const sequence = Math.max(modRevision, unchanged.modRevision);
    const members = withLabels(nodes, labels);
    const input = { definition, deployment, members, stored, answers, epoch, sequence };
    const plan = planAssignments({ ...input, ...(next && { next }) });
    const value = JSON.stringify(plan.assignments);
    if (value !== kv?.value) {
      // Only the leader of the latest epoch may act (P6).
      if ((await store.txn([fence, unchanged, { key, modRevision }], [{ put: key, value }])) === 0) return null;
      for (const { nodeId, singleton } of newGrants(stored, plan.assignments))
        logger.info({ nodeId, singleton, epoch }, 'singleton assigned');
    }
    known = { epoch, assignments: plan.assignments };
    return { ...plan, definition, members };
  };
  /** Returns null if the service has changed meanwhile. */
  const decide = (epoch: number, next?: AssignmentInput['next']) => decisions.run(() => readAndRecord(epoch, next));

  const decideFor = async ({ epoch }: DeploymentRecord, { nodeId }: HostTask, step: 'hold' | 'activate') => {
    const plan = await decide(epoch, { nodeId, step });
    if (plan === null) throw new ClusterError('unavailable', `${service} changed while its hosts were assigned`);
    return plan;
  };

  const deliver = async ({ node, assignment }: Delivery, limits: Limits): Promise<void> => {
    const { epoch, sequence } = assignment;
    const attempt = { sequence, atMs: clock.nowMs(), hasFailed: true };
    sent.set(node.nodeId, attempt);
    const { assigned, held } = await deps.agents(node).call(service, 'assign', assignment, limits);
    attempt.hasFailed = false;
    if (assigned[0] === epoch && assigned[1] === sequence) answers.set(node.nodeId, { sequence, held });
  };

  const deliverCurrent = async (epoch: number, { nodeId }: HostTask, limits: Limits): Promise<void> => {
    const own = (await decide(epoch))?.deliveries.find(({ node }) => node.nodeId === nodeId);
    if (own !== undefined) await deliver(own, limits);
  };

  const deliverAll = (deliveries: Delivery[]) =>
    pMap(
      deliveries,
      (one) =>
        deliver(one, { timeoutMs: assignTimeoutMs }).catch((thrown: unknown) => {
          const about = { nodeId: one.node.nodeId, err: asClusterError(thrown).toJSON() };
          logger.warn(about, 'assignment not delivered, retrying');
        }),
      { concurrency },
    );

  const dueIn = ({ deliveries }: AssignmentPlan): Delivery[] =>
    deliveries.filter(({ node, assignment, needs }) => {
      const last = sent.get(node.nodeId);
      // A heartbeat also shows an assignment that the host has stored, but failed to apply.
      const due = needs ?? (last?.hasFailed ? 'update' : null);
      if (due === null) return false;
      return last?.sequence !== assignment.sequence || clock.nowMs() - last.atMs >= repeatMs[due];
    });

  return {
    isDue(definition, { members, epoch }) {
      if (definition === null || !usesAssignments(definition)) return false;
      if (definition.running !== null || known?.epoch !== epoch) return true;
      waitsSinceMs.clear();
      const stored = known.assignments;
      const plan = planAssignments({ definition, deployment: null, members, stored, answers, epoch, sequence: -1 });
      return JSON.stringify(plan.assignments) !== JSON.stringify(stored) || dueIn(plan).length > 0;
    },

    async apply(epoch) {
      for (let round = 0; round < maxRounds; round += 1) {
        const plan = await decide(epoch);
        const due = plan === null ? [] : dueIn(plan);
        await deliverAll(due);
        if (!due.some(({ needs }) => needs === 'answer')) return;
      }
    },

    async beforeHold(record, task, signal) {
      const [wait, startMs] = [`${record.id} ${task.direction} ${task.nodeId}`, clock.nowMs()];
      for (let round = 0; signal?.aborted !== true; round += 1) {
        const awaited = (await decideFor(record, task, 'hold')).deliveries.filter((one) => one.awaited.length > 0);
        const [first] = awaited;
        if (first === undefined) return;
        const sinceMs = waitsSinceMs.getOrInsert(wait, startMs);
        // A host that never confirms must not keep a fix from the others. The singleton then follows later.
        if (clock.nowMs() - sinceMs >= timingOf(record, task).stopMs + stopMarginMs) return;
        if (clock.nowMs() - startMs >= stopMarginMs)
          throw new ClusterError('unavailable', `${first.awaited.join(', ')} has not stopped on ${first.node.nodeId}`);
        if (round > 0) await clock.sleep(repeatMs.answer / 2, signal);
        await deliverAll(awaited);
      }
    },

    async beforeStartBeside({ epoch, deployment }, task, limits) {
      if (task.direction === 'forward' && deployment.settings?.processes?.[webProcess]?.hosts === undefined) return;
      await deliverCurrent(epoch, task, limits);
    },

    async sendMembers({ epoch, deployment }, task, limits) {
      if (deployment.quorum !== undefined) await deliverCurrent(epoch, task, limits);
    },

    async beforeActivation(record, task, limits) {
      const { deliveries, definition, members } = await decideFor(record, task, 'activate');
      if (!needsAssignment(findRelease(definition, task.to)?.settings) && !mayHaveWaited(definition)) return;
      if (!members.some((node) => node.nodeId === task.nodeId && isOnline(node)))
        throw new ClusterError('unavailable', `${task.nodeId} is offline`);
      // The host with the last `web` has no delivery, and keeps the assignment that it has.
      const own = deliveries.find(({ node }) => node.nodeId === task.nodeId);
      if (own !== undefined) await deliver(own, limits);
    },
  };
}

function newGrants(before: Assignments | null, after: Assignments): { nodeId: string; singleton: string }[] {
  const grantsOf = (assignments: Assignments | null) =>
    assignments?.hosts.flatMap(({ nodeId, singletons }) => singletons.map((singleton) => ({ nodeId, singleton }))) ??
    [];
  const old = grantsOf(before);
  return grantsOf(after).filter(
    (one) => !old.some((was) => was.nodeId === one.nodeId && was.singleton === one.singleton),
  );
}
