/** Asks the hosts themselves which services they run. It replaces the views of the store while that does not respond. */
import pMap from 'p-map';
import type { Endpoints } from '../../cluster/control/endpoints.ts';
import { instancesSchema } from '../../cluster/members/instances.ts';
import type { ClientPool } from '../../ports/agent.ts';
import type { Clock } from '../../ports/clock.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { hasInstance } from '../hosts.ts';
import { newDefinition } from '../model/definition.ts';
import type { ServiceView } from '../service-api.ts';
import { viewOf } from './views.ts';

export interface Survey {
  /** A node that has not reported its services is 'offline'. */
  nodes: Endpoints['nodes'];
  /** Each has only the hosts that respond, and the release that most of them run. */
  services: ServiceView[];
}

export type KnownAddress = Pick<NodeInfo, 'nodeId' | 'address' | 'role'>;

export interface SurveyDeps {
  clientPool: Pick<ClientPool, 'getConnection'>;
  clock: Pick<Clock, 'nowMs'>;
  /** The approved nodes as last seen, including this one. */
  knownNodes(): KnownAddress[];
}

const nodeTimeoutMs = 2_000;
/** The survey ends before its caller gives up, however many hosts are gone. */
const surveyTimeoutMs = 7_000;
const concurrency = 256;

/** Never rejects. */
export async function surveyHosts({ clientPool, clock, knownNodes }: SurveyDeps): Promise<Survey> {
  const untilMs = clock.nowMs() + surveyTimeoutMs - nodeTimeoutMs;
  const ask = async ({ nodeId, address, role }: KnownAddress): Promise<NodeInfo> => {
    const check = async () => clientPool.getConnection(address, nodeId).healthCheck(nodeTimeoutMs, 'with services');
    const health = clock.nowMs() < untilMs ? await check().catch(() => null) : null;
    const status = health?.services === undefined ? 'offline' : 'active';
    const unknown = { lastSeen: null, lastSeenMsAgo: null, heartbeatSeq: 0, protocol: { min: 0, max: 0 } };
    const services = instancesSchema.parse(health?.services ?? {});
    return { ...unknown, nodeId, address, role, status, services, incarnation: '', release: null, trial: null };
  };
  const members = await pMap(knownNodes(), ask, { concurrency });
  const names = [...new Set(members.flatMap(({ services = {} }) => Object.keys(services)))].sort();
  return {
    nodes: members.map(({ nodeId, address, role, status }) => ({ nodeId, address, role, status })),
    services: names.flatMap((name) => {
      const hosts = members.filter((node) => hasInstance(node, name));
      return hosts.length === 0 ? [] : [viewFromHosts(name, hosts)];
    }),
  };
}

function viewFromHosts(name: string, hosts: NodeInfo[]): ServiceView {
  const view = viewOf(newDefinition(name, '', null), hosts, null);
  const counts = new Map<string | undefined, number>();
  for (const { release } of view.nodes) counts.set(release?.buildHash, (counts.get(release?.buildHash) ?? 0) + 1);
  const most = Math.max(...counts.values());
  return {
    ...view,
    release: view.nodes.find(({ release }) => counts.get(release?.buildHash) === most)?.release ?? null,
    hosts: { names: hosts.map(({ nodeId }) => nodeId), roles: [] },
    stopped: view.nodes.every(({ state }) => state === 'stopped'),
  };
}
