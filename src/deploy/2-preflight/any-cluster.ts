/**
 * Finds what every cluster would refuse about a manifest, for `services check`. It has no rules of its own: it makes up
 * the clusters that suit the manifest best, and asks the leader's preflight about each. Pure.
 */

import type { Refusal } from '../../base/refusal.ts';
import type { NodeInfo, NodeRole } from '../../ports/membership.ts';
import type { Labels, Placement, ServiceSpec } from '../../ports/services.ts';
import { emptyRelease, emptyReleaseRef } from '../../services/base-directory.ts';
import type { InstanceReport } from '../../services/messages.ts';
import { matchesAll } from '../../services/spec.ts';
import type { DeployInput } from '../1-gather/input.ts';
import { withPlacement } from '../1-gather/placement.ts';
import { unbuiltRelease } from '../builds/plan-build.ts';
import { newDefinition } from '../model/definition.ts';
import { processesOf } from '../model/processes.ts';
import { acceptingOptions } from '../service-api.ts';
import { preflight } from './preflight.ts';

/** A manifest with more ways to place its processes is left to its cluster. */
const clustersMax = 2_000;

/** What a placement asks of a node. */
interface Wish {
  nodeId?: string;
  role?: NodeRole;
  labels?: Labels;
}

/** Returns [] if some cluster would deploy the manifest, and else the refusals of the most obvious one. */
export function refuseOnAnyCluster(spec: ServiceSpec): Refusal[] {
  // Only the hosts know which units they have adopted.
  if (spec.unit !== undefined) return [];
  let first: Refusal[] | undefined;
  let count = 0;
  for (const members of clustersFor(spec)) {
    const { refusals } = preflight(inputFor(spec, members));
    if (refusals.length === 0 || ++count > clustersMax) return [];
    first ??= refusals;
  }
  return first ?? [];
}

/** Each process gets a node that matches it and the service: one of its own, or one for all. */
function* clustersFor(spec: ServiceSpec): Generator<NodeInfo[]> {
  const { settings } = unbuiltRelease({ spec, source: '' });
  const own = processesOf(settings).flatMap(([, { hosts }]) => hosts ?? []);
  const named = [spec.hosts, ...own].flatMap(({ names }) => names);
  const choices = [undefined, ...own].map((hosts) =>
    waysToMatch(spec.hosts).flatMap((ofService) =>
      waysToMatch(hosts).map((ofProcess) => merge([ofService, ofProcess])),
    ),
  );
  for (const wishes of combinations(choices)) {
    for (const usualRole of ['voter', 'worker'] as const) {
      yield nodesFor([merge(wishes)], named, usualRole);
      yield nodesFor(wishes, named, usualRole);
    }
  }
}

function waysToMatch(hosts: Placement | undefined): Wish[] {
  if (hosts === undefined || matchesAll(hosts)) return [{}];
  const { names, roles, labels = [] } = hosts;
  return [
    ...names.map((nodeId) => ({ nodeId })),
    ...roles.map((role) => ({ role })),
    ...labels.map((one) => ({ labels: one })),
  ];
}

/** Of two wishes that contradict each other the first one wins, and the preflight then refuses the cluster. */
function merge(wishes: Wish[]): Wish {
  const firstLast = wishes.toReversed();
  const labels: Labels = Object.assign({}, ...firstLast.map((wish) => wish.labels));
  return Object.assign({}, ...firstLast, { labels });
}

function* combinations<T>([options, ...rest]: T[][]): Generator<T[]> {
  if (options === undefined) yield [];
  else for (const option of options) for (const others of combinations(rest)) yield [option, ...others];
}

/** A cluster must also have each node that the manifest names. */
function nodesFor(wishes: Wish[], named: string[], usualRole: NodeRole): NodeInfo[] {
  const all = [...wishes, ...named.map((nodeId): Wish => ({ nodeId }))];
  const byName = Map.groupBy(all, ({ nodeId }, at) => nodeId ?? `NODE${at === 0 ? '' : at + 1}`);
  return [...byName].map(([nodeId, ofNode]) => {
    const { role = usualRole, labels = {} } = merge(ofNode);
    return { ...activeNode, nodeId, role, labels };
  });
}

const activeNode = {
  address: '',
  status: 'active',
  lastSeen: 0,
  lastSeenMsAgo: 0,
  incarnation: '',
  heartbeatSeq: 0,
  release: null,
  trial: null,
  protocol: { min: 0, max: Number.MAX_SAFE_INTEGER },
} satisfies Partial<NodeInfo>;

const withoutInstance: InstanceReport = {
  state: 'absent',
  reason: '',
  incarnation: '',
  release: emptyReleaseRef,
  installed: emptyRelease,
  healthyForMs: 0,
  port: null,
  trial: null,
  excuse: null,
  lastRollback: null,
  staged: [emptyRelease],
  heldBy: null,
};

/** An operator deploys, and passes every flag that accepts something. Hosts without facts lack nothing. */
function inputFor(spec: ServiceSpec, members: NodeInfo[]): DeployInput {
  const { name: service, hosts, access } = spec;
  const nodeIds = members.map(({ nodeId }) => nodeId);
  const [self = ''] = nodeIds;
  const secrets =
    access?.password === undefined ? [] : [{ name: access.password, box: '', keys: {}, setAt: '', setBy: '' }];
  return withPlacement({
    request: { service, action: 'deploy', by: '', isOperator: true, options: acceptingOptions },
    stragglers: null,
    self,
    members,
    definition: null,
    // The service may have run before, and then stays where its data is.
    tombstone: { ...newDefinition(service, '', null), databaseOn: self, dataOn: nodeIds },
    others: [],
    running: null,
    target: unbuiltRelease({ spec, source: '' }),
    hosts,
    secrets: { revision: '', secrets },
    unansweredJob: null,
    blocked: null,
    unblocks: [],
    reports: new Map(nodeIds.map((nodeId) => [nodeId, withoutInstance])),
    facts: new Map(),
    sources: [self],
    obstacles: [],
  });
}
