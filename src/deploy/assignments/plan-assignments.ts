/**
 * Decides which host runs each singleton, and which hosts need another `Assignment` (design/instances.md). Pure.
 * A singleton goes through three states on a host: granted, stopping, and gone. It is granted to a host only while it is
 * gone on all others, so it never runs twice.
 */

import { crc32 } from 'node:zlib';
import { hostAndPort } from '../../base/address.ts';
import { generationOfEpoch } from '../../cluster/complete-recovery.ts';
import type { ReleaseSettings } from '../../ports/deployment.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { Assignment, Placement } from '../../ports/services.ts';
import { isOpen } from '../../rollout/record.ts';
import { isMemberList } from '../../services/assignment.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { hasInstance, isOnline } from '../hosts.ts';
import { findRelease } from '../model/definition.ts';
import { selects, singletonsOf } from '../model/processes.ts';
import { isDown } from '../model/record.ts';
import { workersWait } from '../snapshots/restore/state.ts';
import { type AssignmentInput, claimsOf, type Host, readHosts } from './hosts.ts';
import { type AssignedHost, type Assignments, rivalsOf } from './stored.ts';

export interface Delivery {
  node: NodeInfo;
  assignment: Assignment;
  /** 'answer': the host has a stop to confirm. 'update': its heartbeat shows another assignment. */
  needs: 'answer' | 'update' | null;
  /** The singletons that must end there before the deployment's next host can get its own. */
  awaited: string[];
}

export interface AssignmentPlan {
  /** It must be in the store before any delivery. */
  assignments: Assignments;
  /** For the hosts that may get their assignment now. */
  deliveries: Delivery[];
}

/** A release on the hosts of the service. */
interface Goal {
  release: ReleaseSettings | undefined;
  hosts: Placement;
}

export function planAssignments(input: AssignmentInput): AssignmentPlan {
  const hosts = readHosts(input);
  // During a deployment a host may return to a release that has the singleton, or be about to get one.
  if (input.deployment === null) for (const host of hosts) withdrawIdle(input, host);
  const awaited = placeSingletons(input, hosts);
  const kept = hosts.filter((host) => host.isOwn || host.singletons.length > 0 || owesAnswer(host));
  const members = memberAddresses(input);
  const entries = kept.map((host) => ({ host, entry: entryOf(input, host, members) }));
  return {
    assignments: { generation: generationOfEpoch(input.epoch), hosts: entries.map(({ entry }) => entry) },
    deliveries: entries
      .filter(({ host }) => isOnline(host.node) && host.keptBy === null)
      .map(({ host, entry }) => ({ ...deliveryOf(input, host, entry, members), awaited: awaited.get(host) ?? [] })),
  };
}

const owesAnswer = ({ stopping, unconfirmed }: Host): boolean => stopping.length > 0 || unconfirmed;

function withdraw(host: Host, names: string[]): void {
  if (host.keptBy !== null) return;
  host.stopping = [...host.stopping, ...host.singletons.filter((name) => names.includes(name))];
  host.singletons = host.singletons.filter((name) => !names.includes(name));
}

/** Takes back the singletons that the host's release or labels do not let it run. A silent host may have any release. */
function withdrawIdle(input: AssignmentInput, host: Host): void {
  const idle = host.singletons.filter((name) => !canRun(input, host, name));
  if (isOnline(host.node)) withdraw(host, idle);
}

/** Whether the host's installed release would start the singleton there. */
function canRun({ definition }: AssignmentInput, { node, summary, task }: Host, singleton: string): boolean {
  const release = findRelease(definition, task?.phase === 'committed' ? task.to : summary?.release)?.settings;
  if (release === undefined) return hasInstance(node, definition.name) && claimsOf(summary).includes(singleton);
  return singletonsOf(release).includes(singleton) && selects(release, singleton, node);
}

/** Whether the deployment has yet to start a release with the singleton on this host. */
function isUpcoming({ definition, deployment, next }: AssignmentInput, { node, task }: Host, singleton: string) {
  if (task === undefined || deployment?.deployment.action === 'restart') return false;
  const isAhead = isOpen(task) || task.phase === 'draining' || node.nodeId === next?.nodeId;
  return isAhead && singletonsOf(findRelease(definition, task.to)?.settings).includes(singleton);
}

const suits = ({ release, hosts }: Goal, { node }: Host, singleton: string): boolean =>
  matchesPlacement(hosts, node) && selects(release, singleton, node);

/** Moves each singleton without a suitable holder one step towards one. Returns what `input.next` has to wait for. */
function placeSingletons(input: AssignmentInput, hosts: Host[]): Map<Host, string[]> {
  const { definition, deployment, next } = input;
  const awaited = new Map<Host, string[]>();
  const { action, settings, hosts: planned = definition.hosts } = deployment?.deployment ?? {};
  if (action === 'stop' || action === 'remove' || deployment?.state === 'stopping') return awaited;
  const current: Goal = { release: findRelease(definition, definition.current)?.settings, hosts: definition.hosts };
  const goal = deployment === null || deployment.revertBegun ? current : { release: settings, hosts: planned };
  const all = singletonsOf(goal.release);
  /** The successors that have to wait. They count as loaded, so that several singletons spread. */
  const waiting: Host[] = [];
  for (const singleton of all) {
    const holder = hosts.find(({ singletons }) => singletons.includes(singleton));
    if (holder !== undefined && suits(goal, holder, singleton)) continue;
    const candidates = hosts.filter((host) => suits(goal, host, singleton));
    const successor = chooseHost(input, candidates, { singleton, all, waiting });
    if (successor === undefined) continue;
    waiting.push(successor);
    const isNext = successor.node.nodeId === next?.nodeId;
    const movesWithRelease = holder !== undefined && suits(current, holder, singleton);
    if (!isNext && !mayStartNow(input, successor, singleton, movesWithRelease)) continue;

    const rivals = hosts.filter((host) => host !== successor);
    const mayHold = (host: Host): boolean => host.unconfirmed || rivalsOf(host, singleton, all).length > 0;
    for (const host of rivals.filter(mayHold)) {
      withdraw(host, rivalsOf(host, singleton, all));
      if (isNext) awaited.getOrInsert(host, []).push(singleton);
    }
    if (rivals.some(mayHold)) continue;
    if (isNext && next?.step === 'hold') continue;
    waiting.pop();
    successor.singletons = [...successor.singletons, singleton];
    successor.stopping = successor.stopping.filter((name) => name !== singleton);
  }
  return awaited;
}

/** A singleton that a deployment adds or moves starts with its host's activation, so that the trial covers it. */
function mayStartNow(input: AssignmentInput, host: Host, singleton: string, movesWithRelease: boolean): boolean {
  if (input.definition.stopped || host.keptBy !== null || host.task?.phase === 'draining') return false;
  return canRun(input, host, singleton) && !(movesWithRelease && isUpcoming(input, host, singleton));
}

/** Prefers the host that had the singleton, then healthy ones, those with few singletons, and an early trial. */
function chooseHost(
  input: AssignmentInput,
  candidates: Host[],
  { singleton, all, waiting }: { singleton: string; all: string[]; waiting: Host[] },
): Host | undefined {
  const turns = new Map(input.deployment?.tasks.map(({ nodeId }, at) => [nodeId, at]));
  const ranked = candidates.flatMap((host) => {
    const { node, summary } = host;
    const upcoming = isUpcoming(input, host, singleton);
    const isAble = upcoming || (canRun(input, host, singleton) && summary?.state !== 'stopped');
    if (!isAble || !isOnline(node) || host.keptBy === 'web') return [];
    const others = Object.entries(node.services ?? {}).filter(([name]) => name !== input.definition.name);
    const ranks = [
      Number(rivalsOf(host, singleton, all).length === 0),
      Number(isDown(summary?.state)),
      others.flatMap(([, one]) => claimsOf(one)).length +
        host.singletons.length +
        waiting.filter((one) => one === host).length,
      upcoming ? (turns.get(node.nodeId) ?? 0) : Number.MAX_SAFE_INTEGER,
    ];
    return [{ host, ranks }];
  });
  const compare = (one: number[], two: number[]): number =>
    one.map((rank, at) => rank - (two[at] ?? 0)).find((difference) => difference !== 0) ?? 0;
  return ranked.sort((one, two) => compare(one.ranks, two.ranks))[0]?.host;
}

const describe = ({ nodeId, role, labels = {} }: NodeInfo): Assignment['node'] => ({ nodeId, role, labels });

type Members = Assignment['members'];

/** Returns undefined unless a host may run a release with `quorum`. */
function memberAddresses({ definition, deployment, members }: AssignmentInput): Members {
  if (!definition.releases.some(({ settings }) => settings.quorum)) return undefined;
  const hosts = deployment === null || deployment.revertBegun ? definition.hosts : deployment.deployment.hosts;
  const placed = members
    .filter((node) => node.status !== 'pending_approval' && matchesPlacement(hosts, node))
    .map(({ nodeId, address }) => ({ nodeId, host: hostAndPort(address).host }))
    .sort((one, two) => (one.nodeId < two.nodeId ? -1 : 1));
  return isMemberList(placed) ? placed : undefined;
}

/** An assignment keeps its sequence until its content changes, so a new leader has nothing to send (P12). */
function entryOf(
  input: AssignmentInput,
  { node, before, singletons, stopping, unconfirmed }: Host,
  members: Members,
): AssignedHost {
  const digest = crc32(
    JSON.stringify({ ...describe(node), members, ...(workersWait(input.definition) && { onlyWeb: true as const }) }),
  );
  const isSame = before?.digest === digest && before.singletons.join() === singletons.join();
  const { epoch, sequence } = isSame ? before : input;
  return { nodeId: node.nodeId, epoch, sequence, digest, singletons, stopping, unconfirmed };
}

function deliveryOf(
  { definition, epoch }: AssignmentInput,
  host: Host,
  entry: AssignedHost,
  members: Members,
): Omit<Delivery, 'awaited'> {
  const { node, summary } = host;
  const { sequence, singletons } = entry;
  const [itsEpoch = 0, itsSequence] = summary?.assigned ?? [];
  const isOutdated = hasInstance(node, definition.name) && (itsEpoch < entry.epoch || itsSequence !== sequence);
  return {
    node,
    assignment: {
      epoch,
      sequence,
      node: describe(node),
      singletons,
      ...(members && { members }),
      ...(workersWait(definition) && { onlyWeb: true as const }),
    },
    needs: owesAnswer(host) ? 'answer' : isOutdated ? 'update' : null,
  };
}
