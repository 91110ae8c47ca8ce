/** Tells a rolling reboot (cluster/reboot/) what the services need, by the rules of a deployment. */
import pMap from 'p-map';
import { ClusterError } from '../errors.ts';
import type { NodeInfo } from '../ports/membership.ts';
import type { Downtime, RebootInstance, RebootPorts } from '../ports/reboots.ts';
import { webProcess } from '../ports/services.ts';
import { publicNames } from '../release/parts.ts';
import { chooseSuccessor } from '../rollout/quorum.ts';
import type { InstanceReport } from '../services/messages.ts';
import { matchesPlacement } from '../services/spec.ts';
import type { GatherDeps } from './1-gather/gather.ts';
import { balanced } from './2-preflight/preflight.ts';
import { concurrency, hasInstance, isOnline, pollReports, readMembers, summaryOf } from './hosts.ts';
import { type Definition, findRelease } from './model/definition.ts';
import { hasWeb, reportedWeb, selects, summarisedWeb } from './model/processes.ts';
import { askMembers } from './quorum/ask.ts';
import { findMember, judgeMembers, type Member, membersOf, objectionTo } from './quorum/members.ts';
import { isMoving } from './snapshots/move/state.ts';
import { isReplacingData, isRestoring } from './snapshots/restore/state.ts';

/** The hosts that are asked on behalf of all others (P12). */
const sampleMax = 4;

const settingsOf = (definition: Definition) => findRelease(definition, definition.current)?.settings;
const idsOf = (nodes: NodeInfo[]): string[] => nodes.map(({ nodeId }) => nodeId);

/** The hosts on which it is healthy, by their heartbeats. With `web`, only that process counts. */
const servingHosts = (definition: Definition, members: NodeInfo[]): NodeInfo[] =>
  members.filter((node) => {
    const summary = isOnline(node) ? summaryOf(node, definition.name) : undefined;
    return (hasWeb(settingsOf(definition)) ? summarisedWeb(summary) : summary?.state) === 'healthy';
  });

export function createRebootServices(deps: GatherDeps): Omit<RebootPorts, 'ask'> {
  const read = async (): Promise<[Definition[], NodeInfo[]]> => {
    const [all, members] = await Promise.all([deps.definitions(), readMembers(deps)]);
    return [all.filter(({ removedAt, stopped }) => removedAt === null && !stopped), members];
  };
  return {
    async work() {
      const found = (await deps.definitions()).find((one) => one.running !== null || isReplacingData(one));
      if (found === undefined) return null;
      return `a ${isRestoring(found) ? 'restore' : isMoving(found) ? 'move' : 'deployment'} of ${found.name}`;
    },
    async downtime(nodeIds) {
      const [[definitions, members], chosen] = [await read(), new Set(nodeIds)];
      const all = await pMap(definitions, (one) => downtimeOf(deps, one, members, chosen), { concurrency });
      return { downtime: all.flatMap((one) => one.downtime), unsafe: all.flatMap((one) => one.unsafe) };
    },
    async instances(nodeId, waiting) {
      const [definitions, members] = await read();
      const node = members.find((one) => one.nodeId === nodeId);
      if (node === undefined) return [];
      // A host that has just booted may not report its instances yet.
      const own = definitions.filter(({ name, hosts }) => hasInstance(node, name) || matchesPlacement(hosts, node));
      return pMap(own, (one) => instanceOf(deps, one, { node, members, waiting }), { concurrency });
    },
    stepDown: async (node, service, request) => (await deps.agents(node).call(service, 'stepDown', request)).problem,
  };
}

/** Returns null for a service without `quorum`. */
async function askQuorum(deps: GatherDeps, definition: Definition, nodes: NodeInfo[]): Promise<Member[] | null> {
  const { name: service, hosts, current } = definition;
  if (current === null || settingsOf(definition)?.quorum === undefined) return null;
  const names = membersOf(hosts, nodes);
  const asked = nodes.filter((node) => names.includes(node.nodeId) && isOnline(node));
  const answers = await askMembers(deps, service, asked, current);
  return judgeMembers({ service, id: '' }, names, (nodeId) => answers.get(nodeId) ?? 'offline');
}

async function downtimeOf(
  deps: GatherDeps,
  definition: Definition,
  members: NodeInfo[],
  chosen: Set<string>,
): ReturnType<RebootPorts['downtime']> {
  const { name: service, running } = definition;
  const all = members.filter((node) => hasInstance(node, service));
  const hosts = all.filter(({ nodeId }) => chosen.has(nodeId));
  const found = (kind: Downtime['kind'], nodes: NodeInfo[]): Downtime[] =>
    nodes.length === 0 ? [] : [{ kind, service, nodeIds: idsOf(nodes) }];
  if (hosts.length === 0 || all.length === 1) return { downtime: found('service', hosts), unsafe: [] };
  const quorum = await askQuorum(deps, definition, members);
  if (quorum !== null && quorum.length < 3) return { downtime: found('quorum', hosts), unsafe: [] };
  // The reboot waits for a running deployment, so what that has stopped does not count.
  const unsafe = hosts.flatMap(({ nodeId }) => {
    const seen = quorum && running === null && objectionTo(quorum, nodeId);
    return seen ? { nodeId, seen: `${service}: ${seen}` } : [];
  });
  const serving = running === null && quorum === null ? servingHosts(definition, members) : all;
  const alone = serving.length === 1 ? hosts.filter((node) => serving.includes(node)) : [];
  const visited = publicNames(definition.domains).length === 0 ? [] : hosts;
  const { reports } = await pollReports(deps, service, visited.slice(0, sampleMax));
  const isBalanced = [...reports.values()].some(({ rotation }) => rotation?.asked);
  return {
    downtime: [...found('service', alone), ...found('dns', isBalanced ? [] : visited)],
    unsafe: unsafe.slice(0, 1),
  };
}

async function instanceOf(
  deps: GatherDeps,
  definition: Definition,
  { node, members, waiting }: { node: NodeInfo; members: NodeInfo[]; waiting: string[] },
): Promise<RebootInstance> {
  const [{ name: service }, { nodeId }, settings] = [definition, node, settingsOf(definition)];
  const quorum = await askQuorum(deps, definition, members);
  const others = servingHosts(definition, members).filter((one) => one !== node);
  const { reports, errors } = await pollReports(deps, service, [node, ...others.slice(0, sampleMax)]);
  const own = reports.get(nodeId);
  if (own === undefined) throw new ClusterError('unavailable', `no report of ${service}: ${errors.get(nodeId)}`);
  const serves = (report: InstanceReport): boolean =>
    (hasWeb(settings) ? reportedWeb(report) : report.state) === 'healthy';
  const [summary, member] = [summaryOf(node, service), findMember(quorum ?? [], nodeId)];
  const hasSite = definition.domains?.length || settings?.internal;
  // Null stands for a part that is not wanted here.
  const parts = Object.entries({
    instance: own.state === 'healthy',
    web: selects(settings, webProcess, node) ? reportedWeb(own) === 'healthy' : null,
    database: settings?.database ? summary?.databasePort !== undefined && summary.databaseDown === undefined : null,
    proxy: hasSite ? Boolean(summary?.site?.digest) && summary?.site?.problem === undefined : null,
    member: member ? member.state === 'up' : null,
  });
  const usual = [...reports.values()].some(({ rotation }) => rotation?.asked) ? balanced : { drainMs: 0, settleMs: 0 };
  const { drainMs = usual.drainMs, settleMs = usual.settleMs } = settings ?? {};
  const isAlone = ![...reports.values()].some(
    (one) => one !== own && serves(one) && one.rotation?.state !== 'draining',
  );
  const isSettling = ({ rotation }: InstanceReport): boolean => rotation?.state === 'in' && rotation.forMs < settleMs;
  const [unsettled] = [...reports].find(([, one]) => one !== own && isSettling(one)) ?? [];
  const instance: RebootInstance = {
    service,
    healthy: parts.flatMap(([part, isHealthy]) => (isHealthy ? part : [])),
    unused: parts.flatMap(([part, isHealthy]) => (isHealthy === null ? part : [])),
    drainMs: isAlone || reportedWeb(own) === 'absent' ? 0 : drainMs,
    isSettling: !isAlone && isSettling(own),
    ...(unsettled && { unsettled: { nodeId: unsettled, settleMs } }),
  };
  if (quorum === null || quorum.length === 1)
    return serves(own) && isAlone
      ? { ...instance, objection: { kind: 'service', seen: 'it is healthy on no other host' } }
      : instance;
  const seen = objectionTo(quorum, nodeId);
  if (seen !== null) instance.objection = { seen, ...(quorum.length < 3 && { kind: 'quorum' }) };
  const candidates = quorum.filter((one) => one !== member && one.problem === null);
  const successor =
    member?.leads &&
    chooseSuccessor(candidates.map((one) => ({ nodeId: one.nodeId, isUpdated: !waiting.includes(one.nodeId) })));
  if (settings?.quorum?.stepDown && !candidates.some(({ leads }) => leads))
    instance.handOver = successor ? { successor } : {};
  return instance;
}
