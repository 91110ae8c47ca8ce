/**
 * The rules of preflight: every reason why an update cannot begin, and the related warnings. Pure.
 * Each refusal says what was seen, what was wanted and what to do next (P8). The rules cover, in this order, the
 * cluster, each node, the requirements of the release, and the timing options.
 */

import satisfies from 'semver/functions/satisfies.js';
import {
  downgradeThroughAdvice,
  previousRelease,
  supportedVersions,
  upgradeThroughAdvice,
} from '../../base/previous-release.ts';
import { type Refusal, refusal } from '../../base/refusal.ts';
import { quotaBytes, requestBytes } from '../../base/store-limits.ts';
import type { NodeHealth } from '../../ports/agent.ts';
import type { ReleaseNeeds, VersionInfo } from '../../ports/release-info.ts';
import { findNode } from '../../rollout/observation.ts';
import { commitMarginMs } from '../../rollout/record.ts';
import { continueRotationCommand } from '../members/ca-steps.ts';
import { canLoseData, dataLossWarning, refuseNextStart } from '../voters/etcd-versions.ts';
import { describeQuorum, type NodeObservation, type Observation, quorumWithout, reasonsOf } from './observation.ts';
import type { UpdateOptions } from './options.ts';
import type { PreflightInput, UpdatePlan } from './request.ts';

export function refuseCluster(input: PreflightInput, target: Pick<VersionInfo, 'version' | 'buildHash'>): Refusal[] {
  const found: Refusal[] = [];
  const { observation, running, quarantine, leader, release, voterHold = null, cas = null } = input;
  if (observation.epoch === 0) {
    const seen = leader === null ? 'no leader' : `the leader is ${leader}`;
    const next = leader === null ? 'wait for a leader: `claudecluster status`' : `send the request to ${leader}`;
    found.push(refusal('not-leader', observation.self, seen, `${observation.self} to be the leader`, next));
  }
  if (running !== null) {
    const seen = `${running.kind === 'reboot' ? 'the reboot ' : ''}${running.id}, started by ${running.startedBy} at ${running.startedAt}`;
    const next = `\`claudecluster updates watch ${running.id}\`, or abort it`;
    found.push(refusal('update-running', null, seen, 'no other update', next));
  }
  if (voterHold !== null) {
    const wanted = 'no voter hold';
    // Only one voter may be out of service at a time (P1).
    found.push(refusal('by-hand', voterHold.nodeId, voterHold.seen, wanted, voterHold.next));
  }
  if (cas !== null) {
    const next = `finish the CA rotation first: ${continueRotationCommand(cas)}`;
    found.push(refusal('new-cas', null, `a CA rotation is in progress, at step "${cas}"`, 'no CA rotation', next));
  }
  if ('invalid' in release) {
    found.push(refusal('release-invalid', observation.self, release.invalid, 'a verified release', release.next));
  }
  if (quarantine !== null) {
    const short = target.buildHash.slice(0, 12);
    const next = `update to a fixed release, or run \`claudecluster releases unquarantine ${target.buildHash}\``;
    // A release that has failed must not run again (P10).
    found.push(
      refusal(
        'quarantined',
        null,
        `${short} is quarantined: ${quarantine.why}`,
        'a release that is not quarantined',
        next,
      ),
    );
  }
  return found;
}

export function refuseUnknown({ observation, options }: PreflightInput): Refusal[] {
  const unknown = options.only.filter((nodeId) => !observation.nodes.some((node) => node.nodeId === nodeId));
  const known = observation.nodes.map((node) => node.nodeId).join(', ');
  return unknown.map((nodeId) =>
    refusal('unknown-node', nodeId, `the cluster has ${known}`, 'a node of the cluster', '`claudecluster status`'),
  );
}

export function refuseQuorum(input: PreflightInput, toDo: { nodeId: string }[]): Refusal[] {
  const { observation, options } = input;
  const found: Refusal[] = [];
  const learner = observation.peers.find((peer) => peer.kind === 'learner');
  if (learner !== undefined) {
    const next = `wait until it becomes a voter; if its host is gone: claudecluster nodes remove ${learner.nodeId} --dead`;
    found.push(refusal('learner-in-group', learner.nodeId, 'a Raft learner', 'voters only', next));
  }
  if (observation.raftLeader === null) {
    found.push(
      refusal(
        'no-raft-leader',
        null,
        'no Raft leader',
        'a Raft leader',
        'see `claudecluster status`: the quorum may be lost',
      ),
    );
  }
  const votersToUpdate = toDo.filter((one) => observation.peers.some((peer) => peer.nodeId === one.nodeId));
  const unsafe = votersToUpdate
    .map((one) => ({ nodeId: one.nodeId, view: quorumWithout(observation, one.nodeId) }))
    .find((one) => !one.view.safe);
  // The only voter has no quorum to keep, and services do not need it.
  if (unsafe !== undefined && unsafe.view.voters > 1 && !(options.acceptDowntime && unsafe.view.voters < 3)) {
    const { voters, quorum } = unsafe.view;
    const next =
      voters < 3
        ? 'a cluster of two voters loses its quorum when one restarts: add a third, or use --accept-downtime. Services keep running'
        : 'bring the missing voters back first: `claudecluster status`';
    // Stopping a voter must leave a quorum (P1).
    found.push(
      refusal(
        'quorum-unsafe',
        unsafe.nodeId,
        describeQuorum(unsafe.view, unsafe.nodeId),
        `${quorum} of ${voters} without it`,
        next,
      ),
    );
  }
  for (const node of observation.nodes) {
    if (node.lag === null || node.lag <= options.maxLagEntries) continue;
    const seen = `${node.lag} entries behind the Raft leader`;
    const next =
      'wait until it has caught up (`claudecluster status`); if it never does, update it manually: `claudecluster node activate --help`';
    found.push(refusal('voter-lagging', node.nodeId, seen, `at most ${options.maxLagEntries}`, next));
  }
  return found;
}

/** Upper bound for the size of one task in the record of an ended update, bytes. */
export const maxTaskBytes = 1_000;
/** Space for the rest of the record, mainly failures and their evidence, bytes. */
const otherBytes = 200_000;
/** Above this share of the store's quota no update begins, because its events could fill the store. */
const storeFull = 0.95;

/** Refuses an update that would exceed a limit of the store after it has begun. */
export function refuseLimits({ observation }: PreflightInput, toDo: UpdatePlan['order']): Refusal[] {
  const found: Refusal[] = [];
  const most = Math.floor((requestBytes - otherBytes) / maxTaskBytes);
  if (toDo.length > most) {
    const next = `update the nodes in batches: --max ${most}`;
    found.push(refusal('limits', null, `${toDo.length} nodes in one update`, `at most ${most}`, next));
  }
  const fullest = observation.peers.find(({ storeBytes = 0 }) => storeBytes > storeFull * quotaBytes);
  if (fullest !== undefined) {
    const seen = `the store uses ${fullest.storeBytes} of ${quotaBytes} bytes`;
    found.push(
      refusal(
        'limits',
        fullest.nodeId,
        seen,
        'free space for the events of an update',
        'docs/operating/troubleshooting.md, "The store is full"',
      ),
    );
  }
  return found;
}

/** A release needs this multiple of its size in free disk space, which includes headroom. */
const diskFactor = 1.2;

export function refuseNode(node: NodeObservation, input: PreflightInput, sizeBytes: number): Refusal[] {
  const { health } = node;
  const absent = refuseAbsent(node, 2 * input.observation.heartbeatMs);
  if (absent !== null) return [absent];
  return health === null ? [refuseUnresponsive(node)] : refuseHealth(node, health, input, sizeBytes);
}

/** Refuses a node that is offline or out of service. No further check applies to it. */
export function refuseAbsent(node: NodeObservation, freshMs: number): Refusal | null {
  const { nodeId } = node;
  if (node.status === 'pending_approval') {
    return refusal('node-pending', nodeId, 'pending approval', 'active', `\`claudecluster nodes approve ${nodeId}\``);
  }
  if (node.status === 'offline') {
    const next = `start its daemon: \`claudecluster supervise\` or systemctl on ${nodeId}`;
    return refusal('node-offline', nodeId, 'offline', 'active', next);
  }
  if (node.status === 'draining') {
    return refusal(
      'node-draining',
      nodeId,
      'draining',
      'active',
      'wait until it is active again, or find out why it is draining',
    );
  }
  if (node.status !== 'active') {
    const seen = `status ${JSON.stringify(node.status)}, which this build does not know: written by a newer build`;
    return refusal('node-draining', nodeId, seen, 'active', `run \`claudecluster status\` on ${nodeId} for details`);
  }
  if (node.lastSeenMsAgo === null || node.lastSeenMsAgo > freshMs) {
    const seen = node.lastSeenMsAgo === null ? 'no heartbeat seen' : `last heartbeat ${node.lastSeenMsAgo} ms ago`;
    return refusal('node-stale', nodeId, seen, `within ${freshMs} ms`, `see the log of ${nodeId}`);
  }
  return null;
}

function refuseUnresponsive({ nodeId, healthError }: NodeObservation): Refusal {
  const seen = `no answer: ${healthError || 'no reason given'}`;
  return refusal('node-unhealthy', nodeId, seen, 'healthy', `see the log of ${nodeId}`);
}

/** Returns the refusals that follow from the node's health report. */
function refuseHealth(node: NodeObservation, health: NodeHealth, input: PreflightInput, sizeBytes: number): Refusal[] {
  const { nodeId } = node;
  const found: Refusal[] = [];
  if (!health.healthy) {
    found.push(refusal('node-unhealthy', nodeId, reasonsOf(health), 'healthy', `see the log of ${nodeId}`));
  }
  if (health.trial !== null) {
    const next = `wait for the trial to end, or run \`claudecluster node rollback\` on ${nodeId}`;
    found.push(refusal('node-on-trial', nodeId, `on trial for ${health.trial.updateId}`, 'no trial', next));
  }
  if (health.wayBack !== '') {
    const next = `repair the rollback target on ${nodeId} first; \`claudecluster node rehearse HASH\` shows details`;
    // A node may switch only if it can roll back (P3).
    found.push(refusal('no-way-back', nodeId, health.wayBack, 'a working rollback target', next));
  }
  const unverified = input.unverified?.[nodeId];
  if (unverified !== undefined) {
    const next = `run \`claudecluster node verify\` on ${nodeId}`;
    const seen = `its known-good release could not be verified: ${unverified}`;
    // A rollback must lead to verified code (P7).
    found.push(refusal('no-way-back', nodeId, seen, 'a verification within the last hour', next));
  }
  return [...found, ...refuseDisk(node, health, input, sizeBytes)];
}

/**
 * Checks disk space and inodes. Staging enforces the same reserve for the store, but only after the update has begun.
 */
function refuseDisk(
  { nodeId, host }: NodeObservation,
  health: NodeHealth,
  { release }: PreflightInput,
  sizeBytes: number,
): Refusal[] {
  const { version, inodes = 0 } = 'invalid' in release ? {} : release;
  const target = version?.buildHash ?? '';
  if (health.release.buildHash === target || health.staged.includes(target)) return [];
  const found: Refusal[] = [];
  const reserve = health.diskReserveBytes;
  const needed = Math.ceil(sizeBytes * diskFactor) + reserve;
  if (health.diskFreeBytes < needed) {
    const kept = reserve === 0 ? '' : `, of which ${reserve} are reserved (diskReserveBytes)`;
    const next = `free up disk space on ${nodeId}; lower keepReleases to remove old releases`;
    found.push(refusal('disk', nodeId, `${health.diskFreeBytes} bytes free`, `${needed} bytes${kept}`, next));
  }
  const { diskFreeInodes: free, diskReserveInodes: kept = 0 } = health;
  // On an installed host the root helper copies the release before the fetched copy is removed.
  const wanted = inodes * (host === undefined ? 1 : 2) + kept;
  if (free !== undefined && free < wanted) {
    const next = `remove files from the disk of ${nodeId} (\`df -i\` shows its inodes); lower keepReleases to remove old releases`;
    found.push(refusal('disk', nodeId, `${free} inodes free`, `${wanted} inodes, of which ${kept} are reserved`, next));
  }
  return found;
}

const dayMs = 86_400_000;
/**
 * Renewal is due after two thirds of the lifetime. Of 30 days, the last 7 cause a warning and the last one a refusal.
 */
const expiryLimits = { warnMs: 7 * dayMs, warnPart: 7 / 30, refuseMs: dayMs, refusePart: 1 / 30 };

const renewAdvice = (nodeId: string): string =>
  `run \`claudecluster certs renew ${nodeId}\`; the node's log shows why it was not renewed`;
const daysLeft = (leftMs: number): string => `${Math.max(0, Math.round((leftMs / dayMs) * 10) / 10)} days left`;

/** Refuses a node whose certificate is about to expire, because the update could not finish after that. */
export function refuseCertificate({ nodeId, certificate }: NodeObservation): Refusal[] {
  if (certificate === undefined) return [];
  const { leftMs, lifeMs } = certificate;
  if (leftMs >= Math.min(expiryLimits.refuseMs, lifeMs * expiryLimits.refusePart)) return [];
  return [
    refusal('certificate', nodeId, `its certificate has ${daysLeft(leftMs)}`, 'a day or more', renewAdvice(nodeId)),
  ];
}

/** Returns warnings about overdue certificate renewals. */
export function noteCertificates(nodes: readonly NodeObservation[]): string[] {
  return nodes.flatMap((node) => {
    const { nodeId, certificate } = node;
    if (certificate === undefined || refuseCertificate(node).length > 0) return [];
    const { leftMs, lifeMs } = certificate;
    if (leftMs >= Math.min(expiryLimits.warnMs, lifeMs * expiryLimits.warnPart)) return [];
    return [
      `the certificate of ${nodeId} has ${daysLeft(leftMs)}, and should have been renewed: ${renewAdvice(nodeId)}`,
    ];
  });
}

/** Certificates are backdated by an hour, so a node with this much clock skew (ms) rejects valid certificates. */
const maxClockSkewMs = 3_660_000;

/** Returns text such as "3 h 0 min behind the other nodes". */
export function clockText(aheadMs: number): string {
  const minutes = Math.round(Math.abs(aheadMs) / 60_000);
  const hours = Math.floor(minutes / 60);
  const long = hours === 0 ? `${minutes} min` : `${hours} h ${minutes % 60} min`;
  return `${long} ${aheadMs < 0 ? 'behind' : 'ahead of'} the other nodes`;
}

const clockAdvice = (nodeId: string): string =>
  `set the clock of ${nodeId}: \`timedatectl\` shows whether it is synchronised`;

export function refuseClock({ nodeId, clockAheadMs = 0 }: NodeObservation): Refusal[] {
  if (Math.abs(clockAheadMs) < maxClockSkewMs) return [];
  return [
    refusal('clock', nodeId, `its clock is ${clockText(clockAheadMs)}`, 'less than an hour', clockAdvice(nodeId)),
  ];
}

/** Returns warnings about clock skew that is too small for a refusal. */
export function noteClocks(nodes: readonly NodeObservation[]): string[] {
  return nodes.flatMap(({ nodeId, clockAheadMs = 0 }) => {
    if (clockAheadMs === 0 || Math.abs(clockAheadMs) >= maxClockSkewMs) return [];
    return [`the clock of ${nodeId} is ${clockText(clockAheadMs)}: ${clockAdvice(nodeId)}`];
  });
}

/**
 * Refuses a voter whose etcd would not start correctly after the restart (P1).
 * @param toDo the nodes that will restart
 */
export function refuseEtcdVersions(observation: Observation, toDo: { nodeId: string }[]): Refusal[] {
  return toDo.flatMap(({ nodeId }) => {
    const refused = refuseNextStart(nodeId, findNode(observation, nodeId)?.health?.nextEtcd, observation.peers);
    return refused === null ? [] : [refusal('etcd', nodeId, refused.seen, refused.wanted, refused.next)];
  });
}

/** Returns warnings about etcd versions that can lose data. */
export const noteEtcdVersions = ({ peers }: Pick<Observation, 'peers'>): string[] =>
  peers.flatMap(({ nodeId, version = '' }) => (canLoseData(version) ? [`${nodeId}: ${dataLossWarning(version)}`] : []));

/**
 * Refuses each installed host whose package does not support the release. An offline host is checked when it returns,
 * because its package may have changed by then.
 */
function refusePackage({ nodeId, host }: Member, { host: needed, version }: VersionInfo): Refusal | null {
  if (host === undefined || (needed !== undefined && needed <= host.contract)) return null;
  if (needed === undefined) {
    const seen = `${version} does not support installed hosts`;
    return refusal('package', nodeId, seen, 'a release for installed hosts', 'use a build of `npm run build`');
  }
  const guard = host.guard === host.package ? '' : ` (still using the guard of ${host.guard})`;
  const seen = `package ${host.package}${guard}: contract ${host.contract}`;
  const next =
    host.contract < previousRelease.contract
      ? upgradeThroughAdvice
      : `run \`claudecluster setup\` from a client of ${version}; or apt install the claudecluster package of ${version} on ${nodeId}, then update`;
  return refusal('package', nodeId, seen, `contract ${needed}, which ${version} needs`, next);
}

type Member = Pick<NodeObservation, 'nodeId' | 'status' | 'protocol' | 'release' | 'health' | 'host'>;

/**
 * Checks that the target and the nodes can work together (P11). Returns at most one refusal for each node, and one for
 * a target that this build cannot handle. Offline nodes count, because they return unchanged.
 */
export function refuseIncompatible(members: Member[], target: VersionInfo): Refusal[] {
  if (target.protocol.max < previousRelease.protocol) {
    return [refusal('protocol', null, `the target is ${target.version}`, supportedVersions, downgradeThroughAdvice)];
  }
  // A node that is pending approval has its own refusal, and affects no other node until it is approved.
  const nodes = members.filter(({ status }) => status !== 'pending_approval');
  const ofNodes = nodes.map(
    (node) => refuseNeeds(node, target) ?? refuseProtocol(node, target) ?? refusePackage(node, target),
  );
  return [...refuseUnknownNeeds(target.needs ?? {}, target), ...ofNodes.filter((one) => one !== null)];
}

/** An unknown requirement cannot be checked, so it must not be ignored. */
function refuseUnknownNeeds(needs: ReleaseNeeds, target: VersionInfo): Refusal[] {
  const known = ['protocol', 'from', 'through'];
  const unknown = Object.keys(needs).filter((name) => !known.includes(name));
  if (unknown.length === 0) return [];
  const seen = `${target.version} needs ${unknown.join(', ')}, which the leader's build does not know`;
  return [
    refusal('needs', null, seen, `only ${known.join(', ')}`, upgradePathAdvice(target, 'a release that knows it')),
  ];
}

/** Checks one node against the requirements in the target's version.json. */
function refuseNeeds({ nodeId, protocol, health, release }: Member, target: VersionInfo): Refusal | null {
  const { protocol: needed = 0, from } = target.needs ?? {};
  const runs = health?.release ?? release;
  if ((needed > 0 && protocol.max === 0) || (from !== undefined && runs === null)) {
    const next = `start its daemon, or run \`claudecluster nodes remove ${nodeId}\``;
    return refusal('needs', nodeId, 'has never reported its release', `a node that ${target.version} supports`, next);
  }
  if (protocol.max < needed) {
    const seen = `runs ${runs?.version ?? 'a release'} with protocol ${protocol.min}-${protocol.max}`;
    const wanted = `protocol ${needed}, which ${target.version} requires on every node`;
    const next =
      protocol.max < previousRelease.protocol
        ? upgradeThroughAdvice
        : upgradePathAdvice(target, `a release that speaks protocol ${needed}`);
    return refusal('needs', nodeId, seen, wanted, next);
  }
  if (from === undefined || runs === null || runs.buildHash === target.buildHash) return null;
  if (satisfies(runs.version, from, { includePrerelease: true })) return null;
  const wanted = `${from}, which can be updated directly to ${target.version}`;
  return refusal('needs', nodeId, `runs ${runs.version}`, wanted, upgradePathAdvice(target, `a version in ${from}`));
}

function refuseProtocol({ nodeId, protocol: { min, max } }: Member, target: VersionInfo): Refusal | null {
  // A node that never reported its protocol is covered by other refusals.
  if (max === 0 || (min <= target.protocol.max && target.protocol.min <= max)) return null;
  const seen = `speaks protocol ${min}-${max}, the target ${target.protocol.min}-${target.protocol.max}`;
  const next = `update to ${target.needs?.through ?? `a release that speaks both ${max} and ${target.protocol.min}`} first`;
  return refusal('protocol', nodeId, seen, 'overlapping protocol ranges', next);
}

/** Names the intermediate release, if the target specifies one. */
function upgradePathAdvice({ needs, version }: VersionInfo, otherwise: string): string {
  return `update to ${needs?.through ?? otherwise} first, and then to ${version}`;
}

/** Options for which zero has a special meaning. */
const mayBeZero: readonly string[] = ['maxLagEntries', 'canaryMs', 'max', 'stageConcurrency', 'maxFailedWorkers'];

/**
 * Finds inconsistent options before the update begins (design/rollouts.md).
 * @param heartbeatMs the cluster's heartbeat interval
 * @returns one refusal for each violated rule, with the calculation
 */
export function refuseTiming(options: UpdateOptions, heartbeatMs: number): Refusal[] {
  const refusals: Refusal[] = [];
  const refuse = (seen: string, wanted: string, next: string): void => {
    refusals.push({ code: 'timing', nodeId: null, seen, wanted, next });
  };

  const needed = options.healthTimeoutMs + options.stabilizeTimeoutMs + commitMarginMs;
  if (options.trialMs < needed) {
    refuse(
      `trial ${options.trialMs} ms < health ${options.healthTimeoutMs} + stabilization ${options.stabilizeTimeoutMs} + commit ${commitMarginMs} = ${needed} ms`,
      'a trial that is longer than its checks',
      `use --trial ${needed}ms or more, or shorter --health-timeout and --stabilize-timeout`,
    );
  }
  const heartbeatsMs = (options.heartbeats + 1) * heartbeatMs;
  if (options.stabilizeTimeoutMs < heartbeatsMs) {
    refuse(
      `stabilization ${options.stabilizeTimeoutMs} ms < (${options.heartbeats} heartbeats + 1) x ${heartbeatMs} = ${heartbeatsMs} ms`,
      'enough time for the required heartbeats',
      `use --stabilize-timeout ${heartbeatsMs}ms or more, or fewer --heartbeats`,
    );
  }
  const rollbackMs = options.trialMs + options.healthTimeoutMs;
  if (options.rollbackTimeoutMs < rollbackMs) {
    refuse(
      `rollback ${options.rollbackTimeoutMs} ms < trial ${options.trialMs} + health ${options.healthTimeoutMs} = ${rollbackMs} ms`,
      'enough time for the guard to roll back an unreachable node',
      `use --rollback-timeout ${rollbackMs}ms or more`,
    );
  }
  const next = 'omit the option to use its default';
  for (const [name, value] of Object.entries(options)) {
    if (mayBeZero.includes(name)) {
      if (!(Number.isInteger(value) && value >= 0)) refuse(`${name} = ${value}`, 'a whole number, zero or more', next);
    } else if (name.endsWith('Ms')) {
      if (!(Number.isFinite(value) && value > 0))
        refuse(`${name} = ${value}`, 'a number of milliseconds above zero', next);
    } else if (typeof value === 'number' && !(Number.isInteger(value) && value > 0)) {
      // With a fractional count, the planner would plan an empty batch forever.
      refuse(`${name} = ${value}`, 'a whole number above zero', next);
    }
  }
  return refusals;
}
