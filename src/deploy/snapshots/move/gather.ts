/** Asks the store and both hosts for everything that the plan of a move depends on. */
import { hostAndPort } from '../../../base/address.ts';
import { type Refusal, refusal } from '../../../base/refusal.ts';
import type { NodeInfo } from '../../../ports/membership.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import { engines, packagesOf } from '../../../services/databases.ts';
import { type GatherDeps, gather } from '../../1-gather/gather.ts';
import type { DeployInput } from '../../1-gather/input.ts';
import { oldPastaNotes } from '../../2-preflight/host-system.ts';
import { preflight } from '../../2-preflight/preflight.ts';
import { checkOwnUpdate } from '../../5-record/service-journal.ts';
import { isOnline, readMembers } from '../../hosts.ts';
import { type Definition, findRelease, noRelease } from '../../model/definition.ts';
import { existing } from '../restore/gather.ts';
import { runTask } from '../tasks.ts';
import type { MoveChoice, MovePlan } from './api.ts';
import { setAside } from './copies.ts';
import { findGroup, type Group } from './group.ts';
import { type Part, planMove, type Side } from './plan-move.ts';

export interface Gathered {
  plan: MovePlan;
  /** Empty if the hosts were not asked. */
  parts: Part[];
}

/** A client waits for the surveys in one call. */
const awaited = { timeoutMs: 300_000 };

/** Throws ClusterError. */
export async function gatherPlan(
  deps: GatherDeps,
  request: MoveChoice & { service: string },
  epoch: number,
): Promise<Gathered> {
  const { service, to } = request;
  const [definition, all, members] = await Promise.all([
    existing(deps, service),
    deps.definitions(),
    readMembers(deps),
  ]);
  const group = findGroup(definition, request, { all: all.filter(({ removedAt }) => removedAt === null), members });
  const target = members.find(({ nodeId }) => nodeId === to);
  const source = members.find(({ nodeId }) => nodeId === group.from);
  const obstacles = group.refusals.length > 0 ? group.refusals : await refuseNodes(deps, members, [group.from, to]);
  if (target === undefined || obstacles.length > 0)
    return { plan: refusedPlan(request, group, target, obstacles), parts: [] };

  const salt = deps.clock.randomId(8);
  const parts = await Promise.all(
    group.definitions.map((one) => gatherPart(deps, one, { source, target, epoch, salt })),
  );
  return { plan: planMove({ service, from: group.from, target, parts }), parts };
}

async function refuseNodes({ store }: GatherDeps, members: NodeInfo[], nodeIds: string[]): Promise<Refusal[]> {
  const hosts = members.filter(({ nodeId }) => nodeIds.includes(nodeId));
  const offline = hosts
    .filter((node) => !isOnline(node))
    .map(({ nodeId }) =>
      refusal('node-offline', nodeId, `${nodeId} is offline`, 'both hosts online', `start the daemon of ${nodeId}`),
    );
  const { rebootId } = await checkOwnUpdate(store);
  const ofReboot = rebootId === undefined ? [] : [refuseDuringReboot(rebootId)];
  return [...offline, ...ofReboot];
}

/** A host that goes down during the pause would turn it into an outage. */
const refuseDuringReboot = (id: string): Refusal =>
  refusal('update-running', null, `reboot ${id} is running`, 'no reboot', `\`claudecluster updates watch ${id}\``);

function refusedPlan(
  { service, to }: MoveChoice & { service: string },
  group: Group,
  target: NodeInfo | undefined,
  refusals: Refusal[],
): MovePlan {
  const address = target ? hostAndPort(target.address).host : '';
  const nothing = { services: [], bytes: 0, pauseMs: 0, missingPackages: [], notes: [] };
  return {
    service,
    from: group.from,
    to,
    address,
    ...nothing,
    ...(group.usesOldCopy && { usesOldCopy: true }),
    refusals,
  };
}

interface Hosts {
  /** Undefined if it has left the cluster. */
  source: NodeInfo | undefined;
  target: NodeInfo;
  epoch: number;
  salt: string;
}

async function gatherPart(
  deps: GatherDeps,
  definition: Definition,
  { source, target, epoch, salt }: Hosts,
): Promise<Part> {
  const { name: service, current, domains, snapshots } = definition;
  const release = findRelease(definition, current) ?? noRelease;
  // A move back may follow at once, before the leader's round has done this.
  await setAside(deps, definition, target, epoch);
  const ask = async (node: NodeInfo): Promise<Side> => ({
    node,
    survey: await runTask(deps, { service, node, epoch }, deps.clock.randomId(8), { does: 'survey', salt }, awaited),
    report: await deps.agents(node).call(service, 'report', {}),
  });
  const [from, to] = await Promise.all([source && ask(source), ask(target)]);

  // `dev up` takes these programs from any source.
  const ownPackages = [...packagesOf(engines), 'restic'];
  const wanted = [
    ...(release.settings.packages ?? []),
    ...packagesOf(engines.filter(({ kind }) => from?.survey.data[kind])),
    ...(snapshots ? ['restic'] : []),
  ];
  const packages = [...new Set(wanted)].filter((name) => target.host !== undefined || !ownPackages.includes(name));
  const withProxy = (domains ?? release.settings.uses) !== undefined;
  const ports = from?.report.furtherPorts ?? [];
  const asked = { requires: [], withData: false, withProxy, ports, ...(packages.length > 0 && { packages }) };
  const facts = await deps.agents(target).call(service, 'facts', asked);
  const { input, refusals: startRefusals } = await planStart(deps, definition, target.nodeId);
  const startNotes = input.facts.get(target.nodeId)?.hasOldPasta ? oldPastaNotes([target.nodeId]) : [];
  const part = { definition, release, target: { ...to, facts }, startRefusals, startNotes };
  if (from === undefined) return part;
  // A host describes `writable` only when asked about another release than its own.
  const ofSource = {
    requires: [],
    withData: false,
    replacedBy: emptyRelease,
    withLastingRequests: true,
    nextKept: { paths: [] },
  };
  return { ...part, source: { ...from, facts: await deps.agents(from.node).call(service, 'facts', ofSource) } };
}

/**
 * Plans the start of the committed release as if the service had moved. Throws ClusterError.
 * @param move the id of the running move that asks
 */
export async function planStart(
  deps: GatherDeps,
  definition: Definition,
  nodeId: string,
  move?: string,
): Promise<{ input: DeployInput; refusals: Refusal[] }> {
  const request = {
    service: definition.name,
    action: 'start',
    by: 'a move',
    isOperator: true,
    ...(move && { restore: move }),
  } as const;
  const target = findRelease(definition, definition.current) ?? noRelease;
  const input = await gather(deps, request, null, { target, hosts: { names: [nodeId], roles: [] }, sources: [] });
  const refusals = preflight(input).refusals.filter(({ code }) => code !== 'already-at-target');
  // That refusal names the service which has the port.
  if (refusals.some(({ code }) => code === 'port')) return { input, refusals };
  return { input, refusals: [...refusals, ...refuseTakenPort(input, nodeId)] };
}

/** A deployment would only roll back, but a move would be past its switch. */
function refuseTakenPort({ facts }: DeployInput, nodeId: string): Refusal[] {
  return (facts.get(nodeId)?.takenPorts ?? []).map((port) =>
    refusal(
      'port',
      nodeId,
      `another program listens on port ${port} of ${nodeId}`,
      'a free port',
      `stop that program on ${nodeId} (\`ss -ltnp\` names it), or first deploy with another \`port\``,
    ),
  );
}
