/** Refusals that concern the whole cluster (P8). Pure. */
import { quotaBytes, requestBytes } from '../../base/store-limits.ts';
import { goesOnWith } from '../../members/ca-steps.ts';
import type { VersionInfo } from '../../ports/releases.ts';
import { features, speaks } from './features.ts';
import { describeQuorum, quorumWithout } from './quorum.ts';
import type { PreflightInput, Refusal, RefusalCode } from './refusal.ts';
import type { UpdatePlan } from './update-plan.ts';

export function refusal(code: RefusalCode, nodeId: string | null, seen: string, wanted: string, next: string): Refusal {
  return { code, nodeId, seen, wanted, next };
}

export function refuseCluster(input: PreflightInput, target: VersionInfo): Refusal[] {
  const found: Refusal[] = [];
  const { observation, running, quarantine, leader, release, byHand = null, cas = null } = input;
  if (observation.epoch === 0) {
    const seen = leader === null ? 'no leader' : `the leader is ${leader}`;
    const next = leader === null ? 'wait for a leader: `claudecluster status`' : `send the request to ${leader}`;
    found.push(refusal('not-leader', observation.self, seen, `${observation.self} to be the leader`, next));
  }
  if (running !== null) {
    const seen = `${running.id}, started by ${running.startedBy} at ${running.startedAt}`;
    const next = `\`claudecluster updates watch ${running.id}\`, or abort it`;
    found.push(refusal('update-running', null, seen, 'no other update', next));
  }
  if (byHand !== null) {
    const wanted = 'no voter hold';
    found.push(refusal('by-hand', byHand.nodeId, byHand.seen, wanted, byHand.next)); // P1
  }
  if (cas !== null) {
    const next = `finish the CA rotation first: ${goesOnWith(cas)}`;
    found.push(refusal('new-cas', null, `a CA rotation is in progress, at step "${cas}"`, 'no CA rotation', next));
  }
  if ('invalid' in release) {
    found.push(refusal('release-invalid', observation.self, release.invalid, 'a verified release', release.next));
  }
  if (quarantine !== null) {
    const short = target.buildHash.slice(0, 12);
    const next = `update to a fixed release, or run \`claudecluster releases unquarantine ${target.buildHash}\``;
    found.push(
      refusal(
        'quarantined',
        null,
        `${short} is quarantined: ${quarantine.why}`,
        'a release that is not quarantined',
        next,
      ),
    ); // P10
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

export function refuseQuorum(input: PreflightInput, toDo: UpdatePlan['order']): Refusal[] {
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
  const voterTurns = toDo.filter((one) => observation.peers.some((peer) => peer.nodeId === one.nodeId));
  const unsafe = voterTurns
    .map((one) => ({ nodeId: one.nodeId, view: quorumWithout(observation, one.nodeId) }))
    .find((one) => !one.view.safe);
  if (unsafe !== undefined && !(options.acceptDowntime && unsafe.view.voters < 3)) {
    const { voters, quorum } = unsafe.view;
    const next =
      voters < 3
        ? 'a cluster of one or two voters loses its quorum when a voter restarts: add voters, or use --accept-downtime'
        : 'bring the missing voters back first: `claudecluster status`';
    found.push(
      refusal(
        'quorum-unsafe',
        unsafe.nodeId,
        describeQuorum(unsafe.view, unsafe.nodeId),
        `${quorum} of ${voters} without it`,
        next,
      ),
    ); // P1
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
export const taskBytesMost = 1_000;
/** Space for the rest of the record, mainly failures and their evidence, bytes. */
const otherBytes = 200_000;
/** Above this share of the store's quota no update begins, because its events could fill the store. */
const storeFull = 0.95;

/** Refuses an update that would exceed a limit of the store after it has begun. */
export function refuseLimits({ observation }: PreflightInput, toDo: UpdatePlan['order']): Refusal[] {
  const found: Refusal[] = [];
  const most = Math.floor((requestBytes - otherBytes) / taskBytesMost);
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
        'docs/troubleshooting.md, "The store is full"',
      ),
    );
  }
  return found;
}

/** Refuses features that an older leader would not understand if it had to continue this update (P11). */
export function refuseUnspoken({ observation, options, release }: PreflightInput, protocol: number): Refusal[] {
  if ('invalid' in release) return [];
  const found: Refusal[] = [];
  const seen = `the nodes and the target speak protocol ${protocol}`;
  if ((options.maxFailedWorkers ?? 0) > 0 && !speaks({ protocol }, 'option maxFailedWorkers')) {
    const wanted = `protocol ${features['option maxFailedWorkers']} for --max-failed-workers`;
    found.push(refusal('protocol', null, seen, wanted, 'omit the option until every node runs a newer release'));
  }
  // A worker without access to the store would be cut off after the update.
  const lost = observation.nodes.filter(({ needsVoter }) => needsVoter === true);
  if (speaks({ protocol: release.version.protocol.max }, 'workers without a store')) return found;
  for (const { nodeId } of lost) {
    const next = `give ${nodeId} an \`etcd\` section and its certificate first: docs/compatibility.md, "Return to 0.1.0"`;
    const why = `workers on ${release.version.version} need direct access to the store, and ${nodeId} has none`;
    found.push(refusal('protocol', nodeId, why, 'a release whose workers connect through voters', next));
  }
  return found;
}

export function refuseProtocol(input: PreflightInput, target: VersionInfo): Refusal[] {
  if ('invalid' in input.release) return [];
  return input.observation.nodes.flatMap((node) => {
    const { min, max } = node.protocol;
    // A node that never reported its protocol is covered by other refusals.
    if (max === 0 || (min <= target.protocol.max && target.protocol.min <= max)) return [];
    const seen = `speaks protocol ${min}-${max}, the target ${target.protocol.min}-${target.protocol.max}`;
    const next = `update to ${target.needs?.through ?? `a release that speaks both ${max} and ${target.protocol.min}`} first`;
    return [refusal('protocol', node.nodeId, seen, 'overlapping protocol ranges', next)];
  });
}
