/** Combines the stored assignments with the hosts' answers and heartbeats into what each host may be running. Pure. */

import { generationOfEpoch } from '../../cluster/complete-recovery.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { type InstanceSummary, webProcess } from '../../ports/services.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { isOnline, summaryOf } from '../hosts.ts';
import { type Definition, findRelease } from '../model/definition.ts';
import { selects, summarisedWeb } from '../model/processes.ts';
import type { DeploymentRecord, HostTask } from '../model/record.ts';
import type { AssignedHost, Assignments } from './stored.ts';

/** The result of an `assign` whose assignment the host has stored. */
export interface Answer {
  sequence: number;
  held: string[];
}

export interface AssignmentInput {
  definition: Definition;
  deployment: DeploymentRecord | null;
  /** All nodes with their labels, read after `stored`. A host that is missing here was removed, and is off for good. */
  members: NodeInfo[];
  stored: Assignments | null;
  /** By nodeId. */
  answers: ReadonlyMap<string, Answer>;
  /** Changed assignments get these. The sequence is higher than any before it. */
  epoch: number;
  sequence: number;
  /** The host that the deployment is about to hold, or to activate. */
  next?: { nodeId: string; step: 'hold' | 'activate' };
}

export interface Host extends Pick<AssignedHost, 'singletons' | 'stopping' | 'unconfirmed'> {
  node: NodeInfo;
  summary: InstanceSummary | undefined;
  task: HostTask | undefined;
  /** Its stored entry, unless that is in doubt. */
  before: AssignedHost | undefined;
  /** It runs the service, or should. */
  isOwn: boolean;
  /** Why it must not get another assignment now: it is on trial, or its labels would stop the last `web`. */
  keptBy: 'trial' | 'web' | null;
}

/** The singletons that a heartbeat shows. */
export const claimsOf = (summary: InstanceSummary | undefined): string[] =>
  summary?.processes?.flatMap(({ name, singleton }) => (singleton ? name : [])) ?? [];

export function readHosts(input: AssignmentInput): Host[] {
  const { definition, deployment, members, stored, answers, epoch } = input;
  const generation = generationOfEpoch(epoch);
  const entries = new Map(stored?.hosts.map((entry) => [entry.nodeId, entry]));
  const tasks = new Map(deployment?.tasks.map((task) => [task.nodeId, task]));
  const installedOn = new Set(definition.installedOn);
  const isRestored =
    (stored?.generation ?? 0) !== generation || members.some((node) => isAhead(input, node, entries.get(node.nodeId)));
  // A restored store may also lack labels and deployments. A service that is newer than the recovery has lost nothing.
  const doubtsAll = isRestored && (stored !== null || definition.generation !== generation);
  const keptByOf = createKeeper(input);
  const hosts = members.flatMap((node): Host[] => {
    const { nodeId } = node;
    const [entry, task, summary] = [entries.get(nodeId), tasks.get(nodeId), summaryOf(node, definition.name)];
    const placements = [definition.current === null ? undefined : definition.hosts, deployment?.deployment.hosts];
    const isOwn =
      task !== undefined || installedOn.has(nodeId) || placements.some((one) => one && matchesPlacement(one, node));
    if (entry === undefined && (node.status === 'pending_approval' || !(isOwn || doubtsAll))) return [];
    const hasAssignment = summary?.assigned !== undefined;
    const isInDoubt = isRestored || (generation > 0 && entry === undefined && hasAssignment);
    const { singletons = [], stopping = [], unconfirmed = false } = entry ?? {};
    const host: Host = {
      node,
      summary,
      task,
      isOwn,
      keptBy: keptByOf(node, task),
      ...(isInDoubt
        ? { before: undefined, singletons: [], stopping: [...singletons, ...stopping], unconfirmed: true }
        : { before: entry, singletons, stopping, unconfirmed }),
    };
    // Asking would create the service there. Its own hosts are asked, because a first heartbeat may lack an instance.
    const isStranger = !isOwn && summary === undefined && node.status !== 'pending_approval';
    if (isOnline(node) && isStranger) host.unconfirmed = false;
    return [withAnswer(host, answers.get(nodeId))];
  });
  adoptClaims(hosts);
  return hosts;
}

/** Whether a voter or a holder has an assignment that this store never had. It counts once in each epoch. */
function isAhead({ definition, epoch }: AssignmentInput, node: NodeInfo, entry: AssignedHost | undefined): boolean {
  if (entry === undefined || entry.epoch >= epoch || (node.role !== 'voter' && entry.singletons.length === 0))
    return false;
  const [itsEpoch = 0, itsSequence = 0] = summaryOf(node, definition.name)?.assigned ?? [];
  return itsEpoch >= entry.epoch && itsSequence > entry.sequence;
}

/** Only the answer to the latest assignment confirms a stop: a heartbeat may be old, and a delayed grant on its way. */
function withAnswer(host: Host, answer: Answer | undefined): Host {
  if (answer === undefined || answer.sequence !== host.before?.sequence) return host;
  const stopping = host.unconfirmed
    ? answer.held.filter((name) => !host.singletons.includes(name))
    : host.stopping.filter((name) => answer.held.includes(name));
  return { ...host, stopping, unconfirmed: false };
}

/** After a recovery a singleton stays where it runs. The recorded holders are believed first, then the voters. */
function adoptClaims(hosts: Host[]): void {
  const rankOf = ({ stopping, node }: Host): number => (stopping.length > 0 ? 0 : node.role === 'voter' ? 1 : 2);
  const claimants = hosts.filter(({ unconfirmed, isOwn }) => unconfirmed && isOwn);
  for (const host of claimants.sort((one, two) => rankOf(one) - rankOf(two))) {
    const claims = claimsOf(host.summary).filter((name) => !hosts.some((one) => one.singletons.includes(name)));
    host.singletons = [...host.singletons, ...claims];
    host.stopping = host.stopping.filter((name) => !claims.includes(name));
  }
}

/** Returns the function that computes `Host.keptBy`. */
function createKeeper({ definition, deployment, members, next }: AssignmentInput) {
  const webOf = (node: NodeInfo) => summarisedWeb(summaryOf(node, definition.name));
  const keepsWeb = (node: NodeInfo): boolean =>
    selects(findRelease(definition, summaryOf(node, definition.name)?.release)?.settings, webProcess, node);
  const othersServe = members.some((node) => webOf(node) === 'healthy' && keepsWeb(node));
  // Preflight has checked that `web` has a host in such a deployment.
  const isPlanned = deployment?.kind === 'update' && ['deploy', 'rollback'].includes(deployment.deployment.action);
  return (node: NodeInfo, task: HostTask | undefined): Host['keptBy'] => {
    const isNext = node.nodeId === next?.nodeId;
    const isSwitched = task?.phase === 'activating' || task?.phase === 'trial' || task?.phase === 'rolling-back';
    if (!isNext && (isSwitched || summaryOf(node, definition.name)?.onTrial === true)) return 'trial';
    const runsWeb = webOf(node) !== 'absent' && webOf(node) !== 'stopped';
    return runsWeb && !othersServe && !keepsWeb(node) && !(isNext && isPlanned) ? 'web' : null;
  };
}
