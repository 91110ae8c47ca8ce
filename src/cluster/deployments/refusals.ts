/** Every reason why a deployment cannot begin, each with its remedy (P8). Pure. */
import type { NodeInfo } from '../../ports/membership.ts';
import type { HostFacts, InstanceReport, Placement } from '../../ports/services.ts';
import { matchesPlacement } from '../../services/spec.ts';
import type { QuarantineEntry } from '../journal/quarantine.ts';
import { servicesProtocol } from '../update/features.ts';
import type { UpdateRecord } from '../update/record.ts';
import { refusal } from '../update/refusals.ts';
import type { Refusal } from '../update/request.ts';
import { type Definition, findRelease, type KnownRelease } from './definition.ts';
import { hasInstance, summaryOf } from './deps.ts';
import type { DeployRequest, PlannedHost } from './service-api.ts';

/** Everything that the plan of a deployment depends on. gather.ts collects it. */
export interface DeployInput {
  request: DeployRequest;
  /** The nodes that the leader brings up to date on its own, or null for a user's request. */
  stragglers: ReadonlySet<string> | null;
  self: string;
  members: NodeInfo[];
  /** null if the service does not exist. */
  definition: Definition | null;
  others: Definition[];
  running: UpdateRecord | null;
  target: KnownRelease;
  hosts: Placement;
  blocked: QuarantineEntry | null;
  /** By nodeId. A node without a report counts as offline. */
  reports: Map<string, InstanceReport>;
  facts: Map<string, HostFacts>;
  /** The nodes that have the target on disk. */
  sources: string[];
  /** The reasons why no plan can be made. The hosts were not asked if there is one. */
  obstacles: Refusal[];
}

/** The first contract of the host package that runs services. */
const servicesContract = 2;
/** A release needs this multiple of its size. On an installed host, root also copies it before the upload is removed. */
const diskFactor = 1.2;

/** Any voter may become the leader and any node may have to run the service, so all members count (P11). */
export function refuseOlderNodes(members: NodeInfo[], leader: string): Refusal[] {
  return members.flatMap((node) => {
    const { nodeId, protocol } = node;
    // A node that has never started has reported no protocol.
    if (protocol.max >= servicesProtocol || protocol.max === 0) return nodeId === leader ? refusePackage(node) : [];
    const seen = `${nodeId} runs claudecluster ${node.release?.version ?? 'of an unknown version'} with protocol ${protocol.max}`;
    return [
      refusal(
        'protocol',
        nodeId,
        seen,
        `protocol ${servicesProtocol} on all nodes`,
        'update the cluster first: `claudecluster update`',
      ),
    ];
  });
}

function refusePackage({ nodeId, host }: NodeInfo): Refusal[] {
  if (host === undefined || host.contract >= servicesContract) return [];
  const next = `install the current package on ${nodeId}: \`sudo apt install ./claudecluster_*.deb\``;
  return [
    refusal(
      'package',
      nodeId,
      `package ${host.package} with contract ${host.contract}`,
      `contract ${servicesContract}`,
      next,
    ),
  ];
}

export function refuseDeployment(input: DeployInput, order: PlannedHost[]): Refusal[] {
  const { request, running, members } = input;
  // A user's deployment replaces one that the leader began on its own.
  if (running !== null && (running.kind !== 'straggler' || input.stragglers !== null)) {
    const seen = `${running.id}, started by ${running.startedBy} at ${running.startedAt}`;
    const next = `\`claudecluster updates watch ${running.id}\`, or \`claudecluster updates abort ${running.id}\``;
    return [refusal('update-running', null, seen, `no other deployment of ${request.service}`, next)];
  }
  if (input.obstacles.length > 0) return input.obstacles;
  if (request.action === 'remove') return [];
  if (request.action === 'stop') return refuseNoChange(input, order);
  const does = new Map(order.map((one) => [one.nodeId, one.does]));
  const found = [
    ...refuseRelease(input),
    ...refuseWorkersRelease(input, order),
    ...members.filter(({ nodeId }) => does.has(nodeId)).flatMap(refusePackage),
    ...refusePlacement(input, order),
    ...members.filter(({ nodeId }) => does.get(nodeId) === 'change').flatMap((node) => refuseHost(input, node)),
  ];
  return found.length > 0 ? found : refuseNoChange(input, order);
}

function refuseRelease({ request, blocked, target, sources, definition, reports }: DeployInput): Refusal[] {
  const { service, action, options } = request;
  const name = `${service} ${target.version.version}`;
  if (action === 'restart') {
    return definition?.stopped === true
      ? [refusal('stopped', null, `${service} is stopped`, 'a running service', `\`claudecluster start ${service}\``)]
      : [];
  }
  if (blocked !== null && options?.again !== true && blocked.buildHash !== definition?.current) {
    const command = action === 'deploy' ? 'deploy' : `rollback ${service} ${blocked.buildHash.slice(0, 12)}`;
    const next = `deploy a fixed release, or try this one once more: \`claudecluster ${command} --again\``;
    return [refusal('quarantined', null, `${name} is blocked: ${blocked.why}`, 'a release that is not blocked', next)]; // P10
  }
  if (sources.length > 0 || reports.size === 0) return [];
  return [
    refusal(
      'no-way-back',
      null,
      `no responding host has ${name} on its disk`,
      'a copy of the release',
      'upload it again with `claudecluster deploy`',
    ),
  ];
}

/** A worker must not get its own code onto other hosts through a user's `start` or `rollback` (P9). */
function refuseWorkersRelease(
  { request: { action, service }, target, members, reports, stragglers }: DeployInput,
  order: PlannedHost[],
): Refusal[] {
  if (target.fromWorkers !== true || stragglers !== null || action === 'restart') return [];
  const { buildHash, version } = target.version;
  const has = ({ nodeId }: { nodeId: string }): boolean => reports.get(nodeId)?.staged.includes(buildHash) === true;
  if (
    members.some((node) => node.role === 'voter' && has(node)) ||
    order.every((host) => host.does !== 'change' || has(host))
  )
    return [];
  const seen = `only workers have ${service} ${version}, and no recorded deployment brought it`;
  return [
    refusal('release-invalid', null, seen, 'a release that a user uploaded', 'upload it with `claudecluster deploy`'),
  ];
}

function refusePlacement({ request, hosts, members, stragglers }: DeployInput, order: PlannedHost[]): Refusal[] {
  if (stragglers !== null) return [];
  const next = 'correct `hosts` in claudecluster.yaml; `claudecluster status` lists the nodes';
  const unknown =
    request.action === 'deploy' ? hosts.names.filter((name) => !members.some(({ nodeId }) => nodeId === name)) : [];
  if (unknown.length > 0)
    return unknown.map((name) =>
      refusal('unknown-node', name, `the cluster has no node ${name}`, 'a node of the cluster', next),
    );
  if (order.some(({ does }) => does === 'change' || does === 'nothing')) return [];
  if (!order.some(({ does }) => does === 'later'))
    return [refusal('no-hosts', null, 'no node matches `hosts`', 'at least one host', next)];
  return [
    refusal(
      'no-hosts',
      null,
      `no host of ${request.service} responds`,
      'at least one responding host',
      'start their daemons; `claudecluster status` shows them',
    ),
  ];
}

function refuseHost(input: DeployInput, node: NodeInfo): Refusal[] {
  const { nodeId } = node;
  const { settings, version } = input.target;
  const facts = input.facts.get(nodeId);
  if (facts === undefined) return [];
  const { envFile, envProblem, missing, diskAvailableBytes } = facts;
  const found = facts.assignsPorts ? [] : refusePort(input, node);
  if (envProblem !== '')
    found.push(refusal('env-file', nodeId, envProblem, 'a valid environment file', `correct ${envFile} on ${nodeId}`));
  else if (missing.length > 0)
    found.push(
      refusal(
        'requires',
        nodeId,
        `not set: ${missing.join(', ')}`,
        'every variable in `requires`',
        `add ${missing.join(', ')} to ${envFile} on ${nodeId}`,
      ),
    );
  const needed = Math.ceil(settings.sizeBytes * (diskFactor + (node.host === undefined ? 0 : 1)));
  if (diskAvailableBytes < needed && input.reports.get(nodeId)?.staged.includes(version.buildHash) !== true) {
    found.push(
      refusal(
        'disk',
        nodeId,
        `${diskAvailableBytes} bytes available`,
        `${needed} bytes`,
        `free up disk space on ${nodeId}`,
      ),
    );
  }
  return found;
}

function refusePort({ target, others }: DeployInput, node: NodeInfo): Refusal[] {
  const { port } = target.settings;
  const owner = others.find(
    (other) =>
      (findRelease(other, other.current)?.settings.port === port && matchesPlacement(other.hosts, node)) ||
      (other.running?.port === port && matchesPlacement(other.running.hosts, node)) ||
      (hasInstance(node, other.name) && summaryOf(node, other.name)?.port === port),
  );
  if (port === null || owner === undefined) return [];
  return [
    refusal(
      'port',
      node.nodeId,
      `${owner.name} uses port ${port}`,
      'a port that no other service uses',
      'change `port` or `hosts` in claudecluster.yaml',
    ),
  ];
}

function refuseNoChange(
  { request: { service, action }, definition, target: { version } }: DeployInput,
  order: PlannedHost[],
): Refusal[] {
  const keepsState = action === 'rollback' || definition?.stopped === (action === 'stop');
  const changesHosts = order.some(({ does }) => does === 'change' || does === 'retire');
  if (changesHosts || !keepsState || definition?.current !== version.buildHash) return [];
  const seen = definition.stopped
    ? `${service} ${version.version} is stopped`
    : `${service} already runs ${version.version}`;
  const next = order.some(({ state }) => state === 'unhealthy')
    ? `it is unhealthy: see \`claudecluster logs ${service}\`, or run \`claudecluster restart ${service}\``
    : 'nothing to do';
  return [refusal('already-at-target', null, seen, 'a host to change', next)];
}
