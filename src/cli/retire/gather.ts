/** Asks both servers, the cluster and DNS for the situation of a retirement. It changes nothing. */
import { hostAndPort } from '../../base/address.ts';
import { type Context, printRemark, withSession } from '../../client/context.ts';
import type { SavedCluster } from '../../client/saved-clusters.ts';
import type { SnapshotOptions } from '../../client/services/snapshot-calls.ts';
import { listText } from '../../client/services/words.ts';
import type { Session } from '../../client/session.ts';
import { rootAt } from '../../cluster/members/revocations.ts';
import type { MovePlan } from '../../deploy/snapshots/move/api.ts';
import { asClusterError, ClusterError, isTransient } from '../../errors.ts';
import { planMove } from '../move/flow.ts';
import { chooseAddresses, type Peer, probesOf } from '../setup/addresses.ts';
import { gapProblems } from '../setup/host-checks.ts';
import { runProbes } from '../setup/probe.ts';
import type { Hosts, Problem } from '../setup/survey.ts';
import { domainsOn } from './domains.ts';
import { readHostFiles } from './host-files.ts';
import type { DnsAnswer } from './resolve-domain.ts';
import { fateOf } from './services.ts';
import {
  type Cluster,
  hasVote,
  hostsOf,
  isHandingOver,
  isVoter,
  recordOf,
  type Server,
  type Situation,
} from './situation.ts';

export interface GatherDeps {
  ctx: Context;
  hosts: Hosts;
  signal: AbortSignal;
  resolve(name: string): Promise<DnsAnswer>;
  options: SnapshotOptions & { to?: string };
}

/** A server that has just booted needs less to start its node and to elect a leader. */
const answerMs = 90_000;

/** Throws ClusterError. */
export function gather(deps: GatherDeps, saved: SavedCluster, nodeId: string): Promise<Situation> {
  const { ctx, options } = deps;
  return withSession(ctx, options, async (session) => {
    // The survey of a host waits for a command that has outlived its connection, so it precedes the cluster's state.
    const old = nodeId in saved.hosts ? await readServer(deps, saved, nodeId) : null;
    const first = await readCluster(deps, session);
    const isNode = recordOf(first, nodeId) !== undefined;
    if (!isNode && !old?.facts.retirement) throw unknownNode(first, nodeId);
    if (old === null) throw withoutLogin(saved, nodeId);
    if (isNode && old.facts.node === null) throw otherHost(old.facts.destination, nodeId);
    const target = await readServer(deps, saved, chooseTarget(first, old, options.to));
    if (target.facts.node === null) throw otherHost(target.facts.destination, target.nodeId);

    const cluster = await readCluster(deps, session);
    const isChecked = isNode && !isHandingOver({ old, target });
    const names = domainsOn(cluster, nodeId).map(([name]) => name);
    const [moves, gaps, answers, undeliveredSecrets, people] = await Promise.all([
      isChecked ? planMoves(deps, session, cluster, nodeId, target.nodeId) : [],
      isChecked && hasVote(old) && !isVoter(target) ? findGaps(deps, saved, cluster, [old, target]) : [],
      Promise.all(names.map(async (name) => [name, await deps.resolve(name)] as const)),
      findUndeliveredSecrets(session, cluster),
      listPeople(ctx, session, saved),
    ]);
    const dns = Object.fromEntries(answers);
    const nowMs = Date.parse(ctx.clock.wallIso());
    return { ...cluster, old, target, saved, moves, gaps, dns, undeliveredSecrets, people, nowMs };
  });
}

async function readServer({ hosts }: GatherDeps, saved: SavedCluster, nodeId: string): Promise<Server> {
  const destination = saved.hosts[nodeId];
  if (destination === undefined) throw withoutLogin(saved, nodeId);
  const facts = await hosts.facts(destination).catch((thrown: unknown) => {
    const { code, message, detail } = asClusterError(thrown);
    const lost = `if ${nodeId} is lost for good, see docs/guides/replace-server.md#if-a-server-fails`;
    const next = code === 'unavailable' ? [detail.next, lost].filter(Boolean).join('\n') : detail.next;
    throw new ClusterError(code, message, { ...detail, nodeId, ...(next && { next }) }, thrown);
  });
  const { node, retirement, isBusy } = facts;
  if (node !== null && (node.nodeId !== nodeId || node.clusterId !== saved.clusterId))
    throw otherHost(destination, nodeId);
  if (isBusy)
    throw new ClusterError('refused', `a command of an earlier run is still changing ${nodeId}`, {
      nodeId,
      next: 'wait for it to finish',
    });
  return {
    nodeId,
    facts: { ...facts, retirement: retirement?.clusterId === saved.clusterId ? retirement : null },
    files: await readHostFiles(hosts.shell(destination), destination),
  };
}

const withoutLogin = ({ name }: SavedCluster, nodeId: string): ClusterError =>
  new ClusterError('refused', `this computer has no ssh login for ${nodeId}`, {
    nodeId,
    next: `name its host once: claudecluster setup USER@HOST --name ${name}`,
  });

const otherHost = (destination: string, nodeId: string): ClusterError =>
  new ClusterError('refused', `${destination} is not the host of ${nodeId}`, {
    nodeId,
    next: 'if its name or address now leads to another machine, name the right one once: claudecluster setup USER@HOST',
  });

const unknownNode = ({ status }: Cluster, nodeId: string): ClusterError =>
  new ClusterError('not-found', `there is no node ${nodeId}`, {
    seen: listText(status.nodes.map((one) => one.nodeId)),
    next: 'run `claudecluster status` to list the nodes',
  });

async function readCluster({ ctx, signal }: GatherDeps, { control, services }: Session): Promise<Cluster> {
  const untilMs = ctx.clock.nowMs() + answerMs;
  for (let attempt = 0; ; attempt++) {
    try {
      const [status, views, labels] = await Promise.all([control.status(), services.list(), services.labels()]);
      return { status, services: views, labels };
    } catch (thrown) {
      const { code, message } = asClusterError(thrown);
      if (!isTransient(code) || signal.aborted || ctx.clock.nowMs() >= untilMs) throw thrown;
      if (attempt === 0) await printRemark(ctx, `waiting for the cluster: ${message}`);
      await ctx.clock.sleep(1_000, signal);
    }
  }
}

/** Throws ClusterError 'usage', 'not-found' or 'refused'. */
export function chooseTarget(cluster: Cluster, old: Server, given: string | undefined): string {
  const others = cluster.status.nodes.filter((one) => one.nodeId !== old.nodeId && one.status !== 'pending_approval');
  const names = others.map(({ nodeId }) => nodeId);
  if (given === old.nodeId)
    throw new ClusterError('usage', `${given} cannot take its own place`, { wanted: 'another node in --to' });
  if (given !== undefined && !names.includes(given)) throw unknownNode(cluster, given);
  const chosen = given ?? names.find((one) => one === old.facts.retirement?.to || names.length === 1);
  if (chosen !== undefined) return chosen;
  if (names.length === 0)
    throw new ClusterError('refused', `${old.nodeId} is the only node`, {
      next: 'add the new server first: claudecluster setup USER@HOST',
    });
  // A worker with nothing of its own needs no successor.
  const voter = others.find(({ role, healthy }) => role === 'voter' && healthy);
  const hasOwn = cluster.services.some((service) => hostsOf(cluster, service).join() === old.nodeId);
  if (!hasVote(old) && !hasOwn && voter !== undefined) return voter.nodeId;
  throw new ClusterError('usage', `name the node that takes the place of ${old.nodeId}`, {
    wanted: `--to with one of ${names.join(', ')}`,
  });
}

/** The plan of a service covers those that are tied to it. */
async function planMoves(
  { ctx, options }: GatherDeps,
  session: Session,
  cluster: Cluster,
  from: string,
  to: string,
): Promise<MovePlan[]> {
  const plans: MovePlan[] = [];
  for (const service of cluster.services) {
    const isPlanned = plans.some(({ services }) => services.some(({ name }) => name === service.name));
    if (isPlanned || fateOf(cluster, service, from, to).kind !== 'move') continue;
    plans.push((await planMove({ ctx, session, options, service: service.name }, { to })).plan);
  }
  return plans;
}

/** Tries the ports of a voter between the target and each voter that this computer can log in to. */
async function findGaps(
  { ctx, hosts }: GatherDeps,
  saved: SavedCluster,
  { status }: Cluster,
  [old, target]: [Server, Server],
): Promise<Problem[]> {
  const destinationOf = (nodeId: string): string => saved.hosts[nodeId] ?? nodeId;
  const peers: Peer[] = [];
  for (const { nodeId, role, address } of status.nodes) {
    const isOpen = nodeId === old.nodeId || nodeId === target.nodeId;
    if (!isOpen && (role !== 'voter' || !(nodeId in saved.hosts))) continue;
    if (!isOpen && (await hosts.facts(destinationOf(nodeId)).catch(() => null)) === null) continue;
    peers.push({ nodeId, role: 'voter', candidates: [hostAndPort(address).host], changes: nodeId === target.nodeId });
  }
  const reached = await runProbes(probesOf(peers), (nodeId) => hosts.shell(destinationOf(nodeId)), ctx.clock);
  return gapProblems(chooseAddresses(peers, reached).gaps, (nodeId) => nodeId);
}

async function findUndeliveredSecrets({ services }: Session, cluster: Cluster): Promise<string[]> {
  const unreleased = cluster.services.filter(({ release }) => release === null);
  const lists = await Promise.all(unreleased.map(({ name }) => services.secrets(name)));
  return unreleased.filter((_, at) => lists[at]?.secrets.length).map(({ name }) => name);
}

/** Also checks that the user is an operator. */
async function listPeople(ctx: Context, { control }: Session, { identity }: SavedCluster): Promise<string[]> {
  const { known = [] } = await control.changeMembers({ do: 'list-people' }, ctx.user);
  return known.filter((name) => name !== identity.name && !name.startsWith(rootAt('')));
}
