/** Brings the floor of a service to its hosts: in the step 'floor', before a host changes, and when a host returns. */

import pMap from 'p-map';
import { generationOfEpoch } from '../../cluster/complete-recovery.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { higherFloor, isFloor } from '../../release/floor.ts';
import { type Attempt, asRetry, attempt } from '../../rollout/attempt.ts';
import { currentTask, isEnded, type StepOutcome } from '../../rollout/record.ts';
import { matchesPlacement } from '../../services/spec.ts';
import type { GatherDeps } from '../1-gather/gather.ts';
import { raisesFloor } from '../2-preflight/one-way.ts';
import { amendDefinition } from '../5-record/amend-definition.ts';
import type { Snapshot } from '../7-reconcile/reconcile.ts';
import { concurrency, hasInstance, isOnline, readNodes, summaryOf } from '../hosts.ts';
import type { Definition } from '../model/definition.ts';
import type { DeploymentRecord, DeploymentStrategy } from '../model/record.ts';
import { shouldServe } from '../model/task-rules.ts';

/** The time for a floor to appear in the heartbeats, ms. */
const restMs = 5_000;

export interface Floors {
  /** Returns an executor that also runs the step 'floor', and gives a host the floor before anything starts there. */
  ahead(execute: DeploymentStrategy['execute']): DeploymentStrategy['execute'];
  /** Reads nothing, so that an idle service costs no request (P12). */
  isDue(definition: Definition | null, snapshot: Snapshot): boolean;
  apply(definition: Definition | null, snapshot: Snapshot): Promise<void>;
}

export function createFloors(deps: GatherDeps, service: string): Floors {
  const { clock, logger } = deps;
  /** When each node was last sent the floor between deployments, by the monotonic clock. */
  const sentMs = new Map<string, number>();

  const send = (node: Pick<NodeInfo, 'nodeId' | 'address'>, epoch: number, below: string): Promise<Attempt> =>
    attempt(deps, async () => void (await deps.agents(node).call(service, 'floor', { epoch, below })));

  const raise = (epoch: number, below: string): Promise<void> =>
    amendDefinition(deps, service, epoch, (definition) =>
      raisesFloor(definition.floor, below) ? { definition: { ...definition, floor: below } } : null,
    );

  const sendToAll = async (record: DeploymentRecord, below: string, patient: boolean): Promise<StepOutcome> => {
    await raise(record.epoch, below);
    const planned = new Set(record.tasks.map(({ nodeId }) => nodeId));
    const hosts = (await readNodes(deps)).filter(
      (node) => isOnline(node) && (planned.has(node.nodeId) || hasInstance(node, service)),
    );
    const ask = async (node: NodeInfo): Promise<string[]> => {
      const outcome = await send(node, record.epoch, below);
      if (outcome.kind === 'refused') return [`${node.nodeId}: ${outcome.error.message}`];
      return outcome.kind === 'retry' && patient ? [`${node.nodeId}: ${outcome.seen}`] : [];
    };
    const [seen] = (await pMap(hosts, ask, { concurrency })).flat();
    return seen === undefined ? { kind: 'ok', ms: 0 } : { kind: 'retry', ms: 0, seen };
  };

  /** A definition from a backup may lack the floor of its hosts. Without a recovery, only voters can say so (P9). */
  const floorOfHosts = (definition: Definition, { members, epoch }: Snapshot): string | undefined => {
    const generation = generationOfEpoch(epoch);
    if (definition.generation === generation || definition.current === null) return undefined;
    const reported = members
      .filter((node) => matchesPlacement(definition.hosts, node) && (generation > 0 || node.role === 'voter'))
      .map((node) => summaryOf(node, service)?.floor)
      .filter(isFloor);
    const highest = reported.reduce<string | undefined>(higherFloor, definition.floor);
    return highest === definition.floor ? undefined : highest;
  };

  const hostsBehind = ({ floor }: Definition, { members }: Snapshot): NodeInfo[] =>
    members.filter(
      (node) =>
        floor !== undefined &&
        hasInstance(node, service) &&
        raisesFloor(summaryOf(node, service)?.floor, floor) &&
        clock.nowMs() - (sentMs.get(node.nodeId) ?? Number.NEGATIVE_INFINITY) >= restMs,
    );

  return {
    ahead: (execute) => async (step, record, signal) => {
      const { floor } = record.deployment;
      if (floor === undefined || isEnded(record)) return execute(step, record, signal);
      if (step.kind === 'floor')
        return floor === step.below ? sendToAll(record, floor, step.patient) : { kind: 'ok', ms: 0 };
      if (step.kind === 'drain' || step.kind === 'startBeside' || (step.kind === 'job' && step.does === 'start')) {
        const task = currentTask(record, step.nodeId);
        const outcome = shouldServe(record, task) ? await send(task, record.epoch, floor) : null;
        // The planner bounds the attempts of each of these steps.
        if (outcome !== null && outcome.kind !== 'ok') return asRetry(outcome);
      }
      return execute(step, record, signal);
    },

    isDue: (definition, snapshot) =>
      definition?.removedAt === null &&
      (floorOfHosts(definition, snapshot) !== undefined || hostsBehind(definition, snapshot).length > 0),

    async apply(definition, snapshot) {
      if (definition === null) return;
      const found = floorOfHosts(definition, snapshot);
      if (found !== undefined) {
        await raise(snapshot.epoch, found);
        return logger.warn({ service, floor: found }, 'minimum version restored from the hosts');
      }
      const update = async (node: NodeInfo): Promise<void> => {
        sentMs.set(node.nodeId, clock.nowMs());
        const outcome = await send(node, snapshot.epoch, definition.floor ?? '');
        if (outcome.kind !== 'refused') return;
        const about = { service, nodeId: node.nodeId, err: outcome.error.toJSON() };
        logger.warn(about, 'minimum version not recorded on the host, retrying later');
      };
      await pMap(hostsBehind(definition, snapshot), update, { concurrency });
    },
  };
}
