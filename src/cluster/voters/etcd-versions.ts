/**
 * Decides which etcd version may start on a voter. Pure. The rules come from the etcd project
 * (docs/operating/troubleshooting.md, "Versions of etcd"): a member with an older minor version than the cluster's does
 * not start, a minor version may not be skipped, and 3.6 reads the member list from a location that only 3.5.26 and
 * newer keep complete.
 */
import { ClusterError } from '../../errors.ts';
import type { NextEtcd } from '../../ports/agent.ts';
import type { RaftPeer } from '../../ports/raft.ts';

type Version = readonly [major: number, minor: number, patch: number];

/** In these versions, a member that crashes can return with data that differs from the others'. */
const inconsistent = { from: [3, 5, 0], before: [3, 5, 3] } as const;
/** Reads the member list only from the new location. */
const readsNewMembers: Version = [3, 6, 0];
/** Completes the member list in the new location at every start. */
const keepsNewMembers: Version = [3, 5, 26];

/** Why an etcd may not start, and what to do. */
export interface EtcdRefusal {
  seen: string;
  wanted: string;
  next: string;
}

/** Returns null if the text is not a version. */
function parse(text: string | null | undefined): Version | null {
  const found = /^v?(\d+)\.(\d+)\.(\d+)/.exec(text ?? '');
  return found === null ? null : [Number(found[1]), Number(found[2]), Number(found[3])];
}

function isBefore(one: Version, other: Version): boolean {
  const at = one.findIndex((part, index) => part !== other[index]);
  return at >= 0 && (one[at] ?? 0) < (other[at] ?? 0);
}

const minorOf = ([major, minor]: Version): Version => [major, minor, 0];
const minorText = ([major, minor]: Version): string => `${major}.${minor}`;

/** 3.5.0 to 3.5.2. */
export function canLoseData(version: string | null | undefined): boolean {
  const parsed = parse(version);
  return parsed !== null && !isBefore(parsed, inconsistent.from) && isBefore(parsed, inconsistent.before);
}

/** The warning for a voter that runs such a version. It is shown beside the voter's name. */
export const dataLossWarning = (version: string): string =>
  `etcd ${version} can damage its data in a crash: install etcd 3.5.3 or newer there, then restart claudecluster`;

interface StartingEtcd {
  nodeId: string;
  version: string | null;
  /** etcd 3.6 or newer has already run on its data. Default: false. */
  isServed?: boolean;
}

/** Why an etcd may not start beside the `running` members; null if it may, or if the versions are unknown. */
export function refuseEtcd(
  { nodeId, version, isServed = false }: StartingEtcd,
  running: readonly RunningEtcd[],
): EtcdRefusal | null {
  const own = parse(version);
  const known = running.flatMap((one) => {
    const parsed = parse(one.version);
    return parsed === null ? [] : [{ ...one, parsed }];
  });
  const oldest = known.find((one) => !known.some(({ parsed }) => isBefore(parsed, one.parsed)));
  if (own === null || oldest === undefined) return null;
  const seen = `etcd ${version}, and ${oldest.nodeId} runs ${oldest.version}`;
  const first = (versions: string): string =>
    `run ${versions} on every voter first: docs/operating/troubleshooting.md, "Versions of etcd"`;
  const oldestMinor = minorOf(oldest.parsed);
  if (isBefore(minorOf(own), oldestMinor)) {
    const wanted = `etcd ${minorText(oldestMinor)} or newer, to match the cluster`;
    return {
      seen,
      wanted,
      next: `install that version on ${nodeId}: docs/operating/troubleshooting.md, "Versions of etcd"`,
    };
  }
  if (isBefore(own, readsNewMembers)) return null;
  if (!isServed && isBefore(oldest.parsed, keepsNewMembers)) {
    const wanted = 'every voter on etcd 3.5.26 or newer before one starts 3.6';
    return { seen, wanted, next: first('etcd 3.5.26 or a newer 3.5') };
  }
  const following: Version = [oldest.parsed[0], oldest.parsed[1] + 1, 0];
  if (own[0] !== following[0] || !isBefore(following, minorOf(own))) return null;
  return { seen, wanted: 'one minor version at a time', next: first(`etcd ${minorText(following)}`) };
}

export interface RunningEtcd {
  nodeId: string;
  version?: string | undefined;
}

/** Warnings about a voter's etcd for `status`. They are needed because a reboot of the host bypasses preflight. */
export function etcdWarnings(
  nodeId: string,
  nextEtcd: NextEtcd | undefined,
  peers: readonly Pick<RaftPeer, 'nodeId' | 'version'>[],
): string[] {
  const { version = '' } = peers.find((peer) => peer.nodeId === nodeId) ?? {};
  const refused = refuseNextStart(nodeId, nextEtcd, peers);
  return [
    ...(canLoseData(version) ? [dataLossWarning(version)] : []),
    ...(refused === null ? [] : [`do not restart this host: ${refused.seen}; ${refused.next}`]),
  ];
}

/** Why a voter's etcd could not start again if the voter stopped now; null if no reason is known. */
export function refuseNextStart(
  nodeId: string,
  nextEtcd: NextEtcd | undefined,
  peers: readonly Pick<RaftPeer, 'nodeId' | 'version'>[],
): EtcdRefusal | null {
  if (nextEtcd === undefined) return null;
  if (nextEtcd.problem !== undefined) {
    const next = `install etcd on ${nodeId} again: apt-get install etcd-server`;
    return { seen: `its etcd could not start again: ${nextEtcd.problem}`, wanted: 'etcd on its host', next };
  }
  const now = parse(peers.find((peer) => peer.nodeId === nodeId)?.version);
  const isServed = now !== null && !isBefore(now, readsNewMembers);
  // If several members are equally old, name the voter itself.
  const ownFirst = [...peers.filter((peer) => peer.nodeId === nodeId), ...peers];
  const refused = refuseEtcd({ nodeId, version: nextEtcd.version, isServed }, ownFirst);
  return refused === null ? null : { ...refused, seen: `its next start would use ${refused.seen}` };
}

/** The same check right before a voter stops (P1). @throws ClusterError 'quorum-unsafe' with the reason and the remedy */
export function requireEtcdRestarts(
  nodeId: string,
  nextEtcd: NextEtcd | undefined,
  peers: readonly Pick<RaftPeer, 'nodeId' | 'version'>[],
): void {
  const refused = refuseNextStart(nodeId, nextEtcd, peers);
  if (refused === null) return;
  throw new ClusterError('quorum-unsafe', `${nodeId} would fail to restart: ${refused.seen}`, { nodeId, ...refused });
}
