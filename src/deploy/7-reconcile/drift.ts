/** Compares the definition of a service with the heartbeats, and names the next correction. Pure. */

import type { Deployment } from '../../ports/deployment.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { hasOldRelease, isStranded } from '../2-preflight/one-way.ts';
import { hasInstance, isOnline, summaryOf } from '../hosts.ts';
import { adoptedHostsOf, manageable, scopeOf } from '../model/adopted.ts';
import { type Definition, findRelease } from '../model/definition.ts';
import { isRolledBackLocally, type LocalRollback, unrecordedRollbacks } from '../model/local-rollbacks.ts';
import { hasWeb, summarisedWeb } from '../model/processes.ts';

export type Correction =
  /** A deployment for these nodes alone. */
  | { kind: 'catch-up'; action: Deployment['action']; nodes: NodeInfo[] }
  /** The definition takes over the release that these nodes have committed. */
  | { kind: 'follow'; release: string; nodes: NodeInfo[] }
  /** The definition records these local rollbacks. */
  | { kind: 'record'; localRollbacks: LocalRollback[] }
  /** These nodes delete the releases of a service that was removed or never created. */
  | { kind: 'clean'; nodes: NodeInfo[] };

export interface DriftInput {
  definition: Definition;
  /** The store has no such service, and `definition` is an empty one. Default false. */
  isUnknown?: boolean;
  members: NodeInfo[];
  /** The cluster's generation. */
  generation: number;
  /** Whether the leader may try to correct this node now. */
  mayTry(node: NodeInfo): boolean;
}

export function findCorrection(all: DriftInput): Correction | null {
  const input = { ...all, members: manageable(scopeOf(all.definition), all.members) };
  const { definition, members, generation } = input;
  const { name, current, hosts } = definition;
  const [most, second] = countReleases(definition, members);
  if (most === undefined) return correctHosts(input);
  const offline = members.filter((node) => !isOnline(node) && matchesPlacement(hosts, node)).length;
  const isDecided = most.nodes.length > (second?.nodes.length ?? 0) + offline;
  // A store that was restored without `recover` has the same generation, but does not know the release on most hosts.
  const isOutdated =
    definition.generation !== generation || (isDecided && findRelease(definition, most.release) === undefined);
  if (!isOutdated) return correctHosts(input);
  // Without a recovery, workers alone can neither create a service nor replace its release (P9).
  if (generation === 0 && most.nodes.every(({ role }) => role === 'worker')) return null;
  // A report never adds a host to those that have the data.
  const isUnplaced = !hosts.byData && members.some((node) => hasInstance(node, name) && !matchesPlacement(hosts, node));
  const wasStarted = definition.stopped && most.nodes.some((node) => summaryOf(node, name)?.state !== 'stopped');
  if (most.release !== current || isUnplaced || wasStarted) return { kind: 'follow', ...most };
  return isDecided && !definition.stopped ? correctHosts(input) : null;
}

/** Returns the committed releases, the one on most hosts first. The current release wins a tie. */
function countReleases({ name, current }: Definition, members: NodeInfo[]): { release: string; nodes: NodeInfo[] }[] {
  const byRelease = new Map<string, NodeInfo[]>();
  for (const node of members) {
    const { release = emptyRelease, onTrial = false, adopted } = summaryOf(node, name) ?? {};
    if (release === emptyRelease || onTrial || release === adopted?.original) continue;
    byRelease.getOrInsert(release, []).push(node);
  }
  const counted = [...byRelease].map(([release, nodes]) => ({ release, nodes }));
  return counted.sort(
    (one, two) =>
      two.nodes.length - one.nodes.length || Number(two.release === current) - Number(one.release === current),
  );
}

function correctHosts({ definition, isUnknown = false, members, generation, mayTry }: DriftInput): Correction | null {
  const { name, current, hosts, missed } = definition;
  const free = members.filter(
    (node) => node.status === 'active' && summaryOf(node, name)?.onTrial !== true && mayTry(node),
  );
  const catchUp = (action: Deployment['action'], which: (node: NodeInfo) => boolean): Correction | null => {
    const nodes = free.filter(which);
    return nodes.length === 0 ? null : { kind: 'catch-up', action, nodes };
  };
  const has = (node: NodeInfo): boolean => hasInstance(node, name);
  const isStopped = (node: NodeInfo): boolean => summaryOf(node, name)?.state === 'stopped';
  const adopted = adoptedHostsOf(definition);
  const isOriginal = findRelease(definition, current)?.isOriginal === true;
  const isCurrent = (node: NodeInfo): boolean =>
    summaryOf(node, name)?.release === (isOriginal ? adopted.get(node.nodeId)?.original : current);
  const isJustAdopted = (node: NodeInfo): boolean => {
    const host = adopted.get(node.nodeId);
    return host !== undefined && host.deployed !== true && summaryOf(node, name)?.release === host.original;
  };
  // After a recovery the hosts may have newer secrets than the store.
  const revision = definition.secrets?.generation === generation ? definition.secrets.revision : null;
  const lacksSecrets = (node: NodeInfo): boolean =>
    revision !== null && (summaryOf(node, name)?.secrets ?? '') !== revision;
  if (current === null) {
    // A worker may have built a service that was never deployed. Unlike a voter, it cannot look that up itself.
    const isUnwanted = ({ role }: NodeInfo): boolean =>
      definition.removedAt !== null || (isUnknown && role === 'worker');
    const nodes = free.filter((node) => isUnwanted(node) && summaryOf(node, name)?.state === 'absent');
    return catchUp('remove', has) ?? (nodes.length === 0 ? null : { kind: 'clean', nodes });
  }
  const localRollbacks = unrecordedRollbacks(definition, free);
  if (localRollbacks.length > 0) return { kind: 'record', localRollbacks };
  if (definition.stopped)
    return catchUp('stop', (node) => has(node) && !isStopped(node) && missed.includes(node.nodeId));

  // The committed release cannot start, and only an operator may spread the one that has failed.
  if (isStranded(definition)) return null;

  // A worker must not be able to bring code onto voters or onto further hosts by reporting it (P9).
  const isVouched =
    findRelease(definition, current)?.fromWorkers !== true ||
    members.some((node) => node.role === 'voter' && isCurrent(node));
  const isBehind = (node: NodeInfo): boolean => {
    if (!matchesPlacement(hosts, node) || !(isVouched || (node.role === 'worker' && has(node)))) return false;
    if (isJustAdopted(node) && !(isOriginal && isStopped(node))) return false;
    // An instance that was stopped manually stays stopped. One below the floor also reports 'stopped' once it has ended.
    if (isStopped(node)) return missed.includes(node.nodeId) || hasOldRelease(definition, node);
    return !isCurrent(node) || lacksSecrets(node);
  };
  const placed = members.filter((node) => isOnline(node) && matchesPlacement(hosts, node));
  const withWeb = hasWeb(findRelease(definition, current)?.settings);
  const stateOf = (node: NodeInfo) => (withWeb ? summarisedWeb(summaryOf(node, name)) : summaryOf(node, name)?.state);
  const othersServe = placed.every(has) && placed.some((node) => stateOf(node) === 'healthy');
  const deploy = (which: (node: NodeInfo) => boolean): Correction | null =>
    catchUp('deploy', (node) => which(node) && !isRolledBackLocally(definition, node));
  // A recovered store may not know all hosts that have data, so a user's deployment decides about the others.
  const mayRetire = !hosts.byData || definition.generation === generation;
  return deploy(isBehind) ?? deploy((node) => mayRetire && othersServe && has(node) && !matchesPlacement(hosts, node));
}
