/** Checks what a release requires of the other nodes (P11). */
import satisfies from 'semver/functions/satisfies.js';
import type { ReleaseNeeds, VersionInfo } from '../../ports/releases.ts';
import { lowestProtocol } from './needs.ts';
import type { NodeObservation } from './observation.ts';
import type { Refusal } from './refusal.ts';

type Member = Pick<NodeObservation, 'nodeId' | 'status' | 'protocol' | 'release' | 'health'>;

/**
 * Checks the requirements in the target's version.json (P11). Returns one refusal for each node that does not meet
 * them, and one for requirements that this build does not know. Offline nodes count, because they return unchanged.
 */
export function refuseNeeds(members: Member[], target: VersionInfo): Refusal[] {
  const { needs } = target;
  if (needs === undefined) return [];
  // A node that is pending approval has its own refusal, and affects no other node until it is approved.
  const nodes = members.filter(({ status }) => status !== 'pending_approval');
  return [
    ...refuseUnknownNeeds(needs, target),
    ...refuseOldProtocol(nodes, target),
    ...refuseOldVersion(nodes, target),
  ];
}

const refusal = (nodeId: string | null, seen: string, wanted: string, next: string): Refusal => ({
  code: 'needs',
  nodeId,
  seen,
  wanted,
  next,
});

/** An unknown requirement cannot be checked, so it must not be ignored. */
function refuseUnknownNeeds(needs: ReleaseNeeds, target: VersionInfo): Refusal[] {
  const known = ['protocol', 'from', 'through'];
  const unknown = Object.keys(needs).filter((name) => !known.includes(name));
  if (unknown.length === 0) return [];
  const seen = `${target.version} needs ${unknown.join(', ')}, which the leader's build does not know`;
  return [refusal(null, seen, `only ${known.join(', ')}`, hopOf(target, 'a release that knows it'))];
}

function refuseOldProtocol(nodes: Member[], target: VersionInfo): Refusal[] {
  const needed = target.needs?.protocol ?? 0;
  if (lowestProtocol(nodes) >= needed) return [];
  return nodes
    .filter(({ protocol }) => protocol.max < needed)
    .map(({ nodeId, protocol: { min, max } }) => {
      const seen = max === 0 ? 'has never reported its protocol' : `speaks protocol ${min}-${max}`;
      const wanted = `protocol ${needed}, which ${target.version} requires on every node`;
      return refusal(nodeId, seen, wanted, hopOf(target, `a release that speaks protocol ${needed}`));
    });
}

function refuseOldVersion(nodes: Member[], target: VersionInfo): Refusal[] {
  const from = target.needs?.from;
  if (from === undefined) return [];
  return nodes.flatMap(({ nodeId, health, release }) => {
    const runs = health?.release ?? release;
    if (runs !== null && runs.buildHash === target.buildHash) return [];
    if (runs !== null && satisfies(runs.version, from, { includePrerelease: true })) return [];
    const seen = runs === null ? 'has never reported its version' : `runs ${runs.version}`;
    return [
      refusal(
        nodeId,
        seen,
        `${from}, which can be updated directly to ${target.version}`,
        hopOf(target, `a version in ${from}`),
      ),
    ];
  });
}

/** Names the intermediate release, if the target specifies one. */
function hopOf({ needs, version }: VersionInfo, otherwise: string): string {
  return `update to ${needs?.through ?? otherwise} first, and then to ${version}`;
}
