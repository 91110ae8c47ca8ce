/** Computes the steps that take the surveyed hosts to a complete cluster, or every reason to refuse. Pure. */

import { createHash } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import semver from 'semver';
import { hostAndPort } from '../../base/address.ts';
import { releaseText } from '../../client/render/text.ts';
import { listText } from '../../client/services/words.ts';
import type { NodeRole } from '../../ports/membership.ts';
import { type Engine, postgres, redis } from '../../services/databases.ts';
import { assignedPorts } from '../../services/port-claims.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { hostOf } from '../host/host-check.ts';
import { chooseAddresses, publicAddressesOf, type Reached } from './addresses.ts';
import { clockProblems, gapProblems, hostNotes, hostProblems } from './host-checks.ts';
import type { Build } from './host-facts.ts';
import { assignRoles, type Member, peersOf } from './roles.ts';
import { type PlannedService, planServices, serviceNotes } from './service-notes.ts';
import type { NodeView, Problem, Survey } from './survey.ts';

/** Each step can be repeated. `nodeId` names the host that runs it. */
export type Step = { nodeId: string } & (
  | { do: 'install'; arch: string; replaces: string | null }
  | { do: 'packages'; packages: string[]; forDatabase?: true; forRedis?: true }
  | { do: 'init' | 'show-key' | 'start' | 'leave' | 'promote' | 'readvertise' | 'public-address' | 'join' }
  /** `spares`: the services that run there keep their assigned ports open until their next deployment. */
  | { do: 'close-ports'; spares?: true }
  | { do: 'update'; acceptsDowntime: boolean }
  | { do: 'save'; newCertificate: boolean }
);

export interface PlannedHost {
  nodeId: string;
  destination: string;
  system: string;
  role: NodeRole;
  /** Where the other hosts reach it. */
  address: string;
  publicAddresses: string[];
  /** It is a node already, so its services may be running. */
  isNode: boolean;
}

export interface SetupPlan {
  name: string;
  isNew: boolean;
  /** For a new cluster. Default: a generated one. */
  clusterId?: string | undefined;
  /** See `Survey`. */
  isAssumed: boolean;
  /** What this client installs. */
  target: Pick<Build, 'version' | 'buildHash'>;
  /** The first one is a voter. */
  hosts: PlannedHost[];
  steps: Step[];
  services: PlannedService[];
  /** The TCP ports on which an application may be reachable around the proxy, as FIRST-LAST. */
  closePorts: string;
  /** The hosts on which our nftables table will not close them. */
  portsOpenOn: string[];
  problems: Problem[];
  notes: string[];
  planHash: string;
}

export interface PlanInput {
  survey: Survey;
  /** The results of `probesOf`. */
  reached: Reached[];
  /** The package that this client carries. */
  own: Build & { id: string };
  /** Wall clock. */
  nowMs: number;
  /** Turn the firewall on without an upgrade too, and close the assigned ports of running services. Default false. */
  closePorts?: boolean | undefined;
}

/** The operator's certificate lasts a year, and setup may not run often. */
const renewWithinMs = 120 * 86_400_000;

export function planSetup(input: PlanInput): SetupPlan {
  const { survey, reached, own } = input;
  const { members, ...roles } = assignRoles(survey);
  const peers = peersOf(members);
  const unconnected = members.filter((_, at) => peers[at]?.candidates.length === 0);
  const { addresses, gaps } = chooseAddresses(
    peers.filter(({ candidates }) => candidates.length > 0),
    reached,
  );
  const hosts = members.map(
    ({ nodeId, role, host }): PlannedHost => ({
      nodeId,
      destination: host.destination,
      system: `${host.system.name}, ${host.arch}`,
      role,
      address: addresses.get(nodeId) ?? '',
      publicAddresses: publicAddressesOf(host),
      isNode: host.node !== null,
    }),
  );
  const newer = findNewer(input, members);
  const installs = ({ host }: Member): boolean => newer === null && host.package?.id !== own.id;
  const problems = [
    ...survey.problems,
    ...roles.problems,
    ...members.flatMap((one) => hostProblems(one, installs(one))),
    ...clockProblems(members.map(({ host }) => host)),
    ...unconnected.map(({ host }) => ({
      host: host.destination,
      seen: 'it has no network address',
      next: 'give it one',
    })),
    ...gapProblems(gaps, (nodeId) => hosts.find((one) => one.nodeId === nodeId)?.destination ?? nodeId),
    ...versionProblems(input, members, newer),
  ];
  const steps = problems.length > 0 ? [] : stepsOf(input, members, hosts, { installs, mayUpdate: newer === null });
  const unknown = (survey.cluster?.nodes ?? []).flatMap(({ nodeId }) =>
    hosts.some((one) => one.nodeId === nodeId) ? [] : nodeId,
  );
  const services = planServices(survey, members);
  const notes = [
    ...services.flatMap(serviceNotes),
    ...survey.notes,
    ...roles.notes,
    ...hostNotes(members),
    ...hosts.flatMap((host, at) => addressNotes(host, members[at]?.record, steps)),
    ...(survey.replacesSaved
      ? [`setup finds no node of the saved cluster ${survey.name}. The new cluster takes its name.`]
      : []),
    // The node of a host that is refused is unknown too.
    ...(unknown.length > 0 && problems.length === 0
      ? [`This run cannot install packages on ${listText(unknown)}. To include a node, name its host.`]
      : []),
    ...(newer === null ? [] : [`${newer}. setup never downgrades.`]),
  ];
  const decided = {
    name: survey.name,
    isNew: survey.cluster === null && survey.saved === null,
    clusterId: survey.clusterId,
    target: { version: own.version, buildHash: own.buildHash },
    hosts,
    steps,
  };
  const planHash = createHash('sha256').update(JSON.stringify(decided)).digest('hex');
  const closing = new Set(steps.flatMap((step) => (step.do === 'close-ports' ? step.nodeId : [])));
  const portsOpenOn = members.flatMap(({ nodeId, host }) => (host.closesPorts || closing.has(nodeId) ? [] : nodeId));
  return {
    ...decided,
    isAssumed: survey.isAssumed,
    services,
    closePorts: assignedPorts,
    portsOpenOn,
    problems,
    notes,
    planHash,
  };
}

function addressNotes(
  { nodeId, address, publicAddresses }: PlannedHost,
  record: NodeView | undefined,
  steps: Step[],
): string[] {
  const notes: string[] = [];
  if (record !== undefined && steps.some((step) => step.do === 'readvertise' && step.nodeId === nodeId)) {
    const next = `${hostOf(address)}:${hostAndPort(record.address).port}`;
    notes.push(`Other operator's files, as in CI, stop working. In each, replace ${record.address} with ${next}.`);
  }
  // The recorded ones may be the operator's choice, such as that of a load balancer.
  const recorded = record?.publicAddresses ?? [];
  if (recorded.length > 0 && publicAddresses.some((one) => !recorded.includes(one))) {
    const command = `claudecluster node public-address ${publicAddresses.join(' ')}`;
    notes.push(
      `${nodeId} has recorded the public address ${listText(recorded)}. If that is outdated, run there: ${command}`,
    );
  }
  return notes;
}

/** Says which host has a later build than this client. Within one version, the time of the build decides. */
function findNewer({ survey, own }: PlanInput, members: Member[]): string | null {
  const isNewer = ({ version, builtAt = '' }: { version: string; builtAt?: string }): boolean =>
    version === own.version ? builtAt > own.builtAt : semver.valid(version) !== null && semver.gt(version, own.version);
  const builds = [
    ...members.map(({ nodeId, host }) => ({ nodeId, build: host.package?.id === own.id ? null : host.package })),
    ...[
      ...members.map(({ nodeId, host }) => ({ nodeId, build: host.node?.release })),
      ...(survey.cluster?.nodes ?? []).map(({ nodeId, release }) => ({ nodeId, build: release })),
    ].filter(({ build }) => build?.buildHash !== own.buildHash),
  ];
  const { nodeId, build } = builds.find((one) => one.build && isNewer(one.build)) ?? {};
  return build
    ? `${nodeId} has claudecluster ${releaseText(build)}, which is newer than this client's ${releaseText(own)}`
    : null;
}

function versionProblems({ survey, own }: PlanInput, members: Member[], newer: string | null): Problem[] {
  const update = survey.cluster?.update ?? null;
  const problems: Problem[] = [];
  if (newer !== null && members.some(({ change }) => change === 'init' || change === 'join'))
    problems.push({ host: null, seen: newer, next: 'install the newer client on this computer' });
  // Any other one is not that of an interrupted setup.
  if (
    update !== null &&
    (update.kind === 'reboot' || update.target.buildHash !== own.buildHash || update.state !== 'running')
  ) {
    const what =
      update.kind === 'reboot' ? `reboot ${update.id}` : `update ${update.id} to ${releaseText(update.target)}`;
    const seen = `the ${what} is ${update.state}`;
    problems.push({ host: null, seen, next: 'wait for it, or resume or abort it: claudecluster updates --help' });
  }
  return problems;
}

/**
 * Packages come first, because a host gets its services as soon as it joins. Interrupted changes of members come before
 * the update, which they would block, and new ones after it, because they need this release on the leader.
 */
function stepsOf(
  input: PlanInput,
  members: Member[],
  hosts: PlannedHost[],
  { installs, mayUpdate }: { installs(member: Member): boolean; mayUpdate: boolean },
): Step[] {
  const { survey, own } = input;
  const { cluster } = survey;
  const [first] = members;
  if (first === undefined) return [];
  const each = (
    verb: 'init' | 'show-key' | 'start' | 'readvertise' | 'public-address',
    applies: (member: Member, planned?: PlannedHost) => unknown,
  ): Step[] => members.flatMap((member, at) => (applies(member, hosts[at]) ? { do: verb, nodeId: member.nodeId } : []));
  const stays = ({ change }: Member): boolean => change === 'none' || change === 'promote';
  const wasBegun = ({ change, record, host }: Member): boolean =>
    change === 'join' ? record !== undefined : record?.role !== host.node?.role || host.node?.isPromoting === true;
  const memberChanges = (begun: boolean): Step[] =>
    [...members.filter(({ role }) => role === 'voter'), ...members.filter(({ role }) => role === 'worker')]
      .filter((one) => (one.change === 'join' || one.change === 'promote') && wasBegun(one) === begun)
      .flatMap(({ nodeId, change, host }): Step[] => {
        if (change === 'promote') return [{ do: 'promote', nodeId }];
        return [...(host.node === null ? [] : [{ do: 'leave', nodeId } as const]), { do: 'join', nodeId }];
      });
  const records = cluster?.nodes ?? [];
  const isOutdated = records.some(
    ({ release, status }) => status !== 'offline' && release !== null && release.buildHash !== own.buildHash,
  );
  const acceptsDowntime = records.filter(({ role }) => role === 'voter').length < 3;
  const update: Step[] =
    mayUpdate && (isOutdated || cluster?.update) ? [{ do: 'update', nodeId: first.nodeId, acceptsDowntime }] : [];
  const closesPorts = (member: Member): boolean => {
    const { closesPorts: isOn, sparesPorts, node } = member.host;
    if (input.closePorts) return !isOn || sparesPorts === true;
    return !isOn && (node === null || installs(member) || update.length > 0);
  };
  // On an existing node, another machine may depend on an assigned port.
  const firewallStep = ({ nodeId, host }: Member): Step => ({
    do: 'close-ports',
    nodeId,
    ...(host.node !== null && !input.closePorts && { spares: true }),
  });
  const ownPackages = (member: Member): string[] => [
    // The package's installation includes these.
    ...(installs(member) ? [] : ['restic', 'skopeo', 'passt']),
    ...(closesPorts(member) ? ['nftables'] : []),
  ];
  const steps: Step[] = [
    ...members.filter(installs).map(
      ({ nodeId, host }): Step => ({
        do: 'install',
        nodeId,
        arch: host.arch,
        replaces: host.package && releaseText(host.package),
      }),
    ),
    ...members.flatMap((member) => packagesStep(survey, member, ownPackages(member))),
    ...members.filter(closesPorts).map(firewallStep),
    ...each('init', ({ change }) => change === 'init'),
    ...each('show-key', ({ change, host }) => change === 'init' || host.hasKey),
    // During an update, a node is down because it restarts.
    ...each(
      'start',
      (one) =>
        stays(one) &&
        !wasBegun(one) &&
        !cluster?.update &&
        !(one.host.node?.isRunning && one.record?.status === 'active'),
    ),
    ...memberChanges(true),
    ...update,
    ...each(
      'readvertise',
      (one, planned) => stays(one) && hostAndPort(one.record?.address ?? '').host !== planned?.address,
    ),
    ...each(
      'public-address',
      (one, planned) => stays(one) && !one.host.node?.hasPublicAddress && planned?.publicAddresses.length,
    ),
    ...memberChanges(false),
  ];
  return [...steps, ...saveStep(input, hosts, steps)];
}

function packagesStep({ needs, cluster }: Survey, { nodeId, role, host }: Member, own: string[]): Step[] {
  const labels = cluster?.labels[nodeId];
  const placed = needs.filter((need) => matchesPlacement(need.hosts, { nodeId, role, labels }));
  const wanted = placed.flatMap((need) => need.packages);
  const packages = [...new Set([...own, ...wanted])].filter((name) => !host.debianPackages.includes(name)).sort();
  const isOnlyFor = ({ package: name }: Engine): boolean =>
    packages.includes(name) &&
    placed.every((need) => need.ofDatabases?.includes(name) || !need.packages.includes(name));
  if (packages.length === 0) return [];
  return [
    {
      do: 'packages',
      nodeId,
      packages,
      ...(isOnlyFor(postgres) && { forDatabase: true }),
      ...(isOnlyFor(redis) && { forRedis: true }),
    },
  ];
}

/** What the operator's file says about the cluster's nodes. It keeps the destinations of hosts that were left out. */
export function routesOf(
  nodes: { nodeId: string; role: NodeRole; address: string }[],
  planned: PlannedHost[],
  savedHosts: Record<string, string> = {},
): { voters: { nodeId: string; address: string }[]; ssh: Record<string, string>; hosts: Record<string, string> } {
  const known = nodes.flatMap((node) => {
    const destination = planned.find(({ nodeId }) => nodeId === node.nodeId)?.destination ?? savedHosts[node.nodeId];
    return destination === undefined ? [] : { ...node, destination };
  });
  return {
    voters: nodes.filter(({ role }) => role === 'voter').map(({ nodeId, address }) => ({ nodeId, address })),
    ssh: Object.fromEntries(known.filter(({ role }) => role === 'voter').map((one) => [one.address, one.destination])),
    hosts: Object.fromEntries(known.map((one) => [one.nodeId, one.destination])),
  };
}

function saveStep({ survey: { saved, cluster }, nowMs }: PlanInput, planned: PlannedHost[], steps: Step[]): Step[] {
  const newCertificate = saved === null || saved.isRejected || Date.parse(saved.until) - nowMs < renewWithinMs;
  const { voters, ssh, hosts } = routesOf(cluster?.nodes ?? [], planned, saved?.hosts);
  const isCurrent =
    isDeepStrictEqual([ssh, hosts], [saved?.ssh, saved?.hosts]) &&
    isDeepStrictEqual(new Set(voters.map(({ address }) => address)), new Set(saved?.addresses)) &&
    !steps.some((step) => ['join', 'promote', 'readvertise'].includes(step.do));
  return isCurrent && !newCertificate ? [] : [{ do: 'save', nodeId: planned[0]?.nodeId ?? '', newCertificate }];
}
