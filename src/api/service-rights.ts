/**
 * What a user may do with a service, beyond the methods of its role (methods.ts). An app-deployer is limited to the
 * services in its certificate. Every check throws ClusterError 'denied', whether or not the service exists.
 */

import { serviceOfId } from '../base/service-names.ts';
import type { Control, ControlAction } from '../cluster/control/control-api.ts';
import type { Endpoints } from '../cluster/control/endpoints.ts';
import type { DomainsView } from '../deploy/domains/certificates/api.ts';
import type { DeployRequest, ServiceControl } from '../deploy/service-api.ts';
import type { SnapshotAction, SnapshotCalls, SnapshotRequest } from '../deploy/snapshots/api.ts';
import type { Survey } from '../deploy/views/survey.ts';
import { asClusterError, ClusterError, isStoreOutage } from '../errors.ts';
import type { TaskStatus } from '../ports/snapshots.ts';
import type { TopRequest, TopView } from '../ports/top.ts';
import { statusOfTask } from '../services/messages/snapshots.ts';
import type { Identity, Role } from './identity.ts';
import { logReaders } from './redact.ts';

const actionRoles: Record<DeployRequest['action'], readonly Role[]> = {
  deploy: ['operator', 'deployer', 'app-deployer'],
  rollback: ['operator', 'deployer', 'app-deployer'],
  restart: ['operator', 'deployer'],
  stop: ['operator', 'deployer'],
  start: ['operator', 'deployer'],
  remove: ['operator'],
  secrets: ['operator'],
};

/** @param what completes "may not …" */
export function outOfScope({ role, name, services = [] }: Identity, what: string): ClusterError {
  return new ClusterError('denied', `${role} ${name} may not ${what}`, {
    seen: `a certificate that deploys, rolls back and reads logs of ${services.join(', ')}`,
    next: 'ask an operator',
  });
}

export const mayUseService = ({ role, services = [] }: Identity, service: string): boolean =>
  role !== 'app-deployer' || services.includes(service);

/** Returns the name. */
export function needService(caller: Identity, service: string): string {
  if (mayUseService(caller, service)) return service;
  throw outOfScope(caller, `access the service ${service}`);
}

/** An app-deployer sees the domains of its services, and no settings of the cluster. */
export function domainsFor(caller: Identity, view: DomainsView): DomainsView {
  if (caller.role !== 'app-deployer') return view;
  return { ...view, settings: {}, domains: view.domains.filter(({ service }) => mayUseService(caller, service)) };
}

/** Pages and queries are for readers of the log, which a page session is not. An app-deployer sees no other service. */
export async function topFor(
  caller: Identity,
  services: Pick<ServiceControl, 'top'>,
  request: TopRequest,
): Promise<TopView> {
  const isLimited = caller.role === 'app-deployer';
  if (request.service !== undefined) needService(caller, request.service);
  else if (isLimited) throw outOfScope(caller, 'compare all services');
  const withoutDetails = !logReaders.includes(caller.role) || caller.isPageSession === true;
  const view = await services.top({ ...request, withoutDetails });
  return isLimited ? { ...view, others: [] } : view;
}

/** Checks the right to read an update or a deployment. */
export function needRecord(caller: Identity, id: string): void {
  const service = serviceOfId(id);
  if (service !== null) needService(caller, service);
  else if (caller.role === 'app-deployer') throw outOfScope(caller, 'access updates of claudecluster');
}

export function needAction(caller: Identity, { service, action, options }: DeployRequest): void {
  const { role, name } = caller;
  needService(caller, service);
  // The answer requires a check of the database, and a pipeline would repeat it blindly.
  if (role === 'app-deployer' && options?.answer !== undefined) {
    throw outOfScope(caller, 'decide the result of a releaseCommand');
  }
  // A wrong list of members can split the service, and only its own procedure makes a new list right.
  if (options?.membersChanged && role !== 'operator') {
    const detail = { seen: `role ${role}`, wanted: 'role operator', next: 'ask an operator' };
    throw new ClusterError('denied', `${role} ${name} may not change the members of ${service}`, detail);
  }
  // After a deployment the files stay on the host, and a rollback returns to them.
  if (options?.acceptEmptyData && action !== 'deploy' && role !== 'operator') {
    const detail = { seen: `role ${role}`, wanted: 'role operator', next: 'ask an operator' };
    throw new ClusterError('denied', `${role} ${name} may not give up the data of ${service}`, detail);
  }
  if (actionRoles[action].includes(role)) return;
  const verb = action === 'secrets' ? 'change the secrets of' : action;
  const instead =
    action === 'remove' && role === 'deployer' ? `, or stop it with \`claudecluster stop ${service}\`` : '';
  throw new ClusterError('denied', `${role} ${name} may not ${verb} the service ${service}`, {
    seen: `role ${role}`,
    wanted: `role ${actionRoles[action].join(' or ')}`,
    next: `ask an operator${instead}`,
  });
}

/** Checks the right to change a service outside a plan. Only operators change one that runs as root. */
export async function needChange(
  services: Pick<ServiceControl, 'show'>,
  caller: Identity,
  service: string,
): Promise<void> {
  if (caller.role === 'operator') return;
  const asRoot = (await services.show(needService(caller, service))).nodes.find(({ adopted }) => adopted?.asRoot);
  if (asRoot === undefined) return;
  const detail = {
    seen: `${service} runs as root on ${asRoot.nodeId}`,
    wanted: 'role operator',
    next: 'ask an operator',
  };
  throw new ClusterError('denied', `${caller.role} ${caller.name} may not change ${service}`, detail);
}

/** These read, or add a snapshot that displaces no other. Every other action needs an operator, also a future one. */
const snapshotActionsOfDeployers: readonly SnapshotAction[] = ['list', 'save', 'task', 'restoreStatus', 'replacedData'];

/** Serves a request about snapshots or a move, as far as the caller's role allows. */
export async function snapshotsFor(
  services: Pick<ServiceControl, 'snapshots'>,
  { role, name }: Identity,
  request: SnapshotRequest,
): Promise<SnapshotCalls[SnapshotAction]['result']> {
  if (role === 'operator') return services.snapshots(request);
  // With `access`, a host would open a repository of the caller's choice.
  if (!snapshotActionsOfDeployers.includes(request.action) || 'access' in request) {
    const detail = { seen: `role ${role}`, wanted: 'role operator', next: 'ask an operator' };
    throw new ClusterError(
      'denied',
      `${role} ${name} may only list and save the snapshots of ${request.service}`,
      detail,
    );
  }
  const result = await services.snapshots(request);
  // The id may be that of a restore's task, whose result has the contents of a snapshot.
  return request.action === 'task' ? statusOfTask('save', result as TaskStatus) : result;
}

/** Checks the right to pause, resume, abort or revert. Returns the id of the record that it has checked. */
export async function needControl(
  control: Pick<Control, 'getUpdate'>,
  services: Pick<ServiceControl, 'show'>,
  caller: Identity,
  id: string,
  action: ControlAction,
): Promise<string> {
  needRecord(caller, id);
  const service = serviceOfId(id);
  if (service === null) {
    if (caller.role === 'operator') return id;
    const record = await control.getUpdate(id);
    // By the time of the request, '' might name a reboot.
    if (record.kind !== 'reboot') return record.id;
    const detail = { wanted: 'the role operator', next: 'ask an operator' };
    throw new ClusterError('denied', `${caller.role} ${caller.name} may not ${action} a reboot`, detail);
  }
  await needChange(services, caller, service);
  if (caller.role !== 'app-deployer') return id;
  // It only aborts what it could have started. So it cannot block a change of secrets, or end a pause.
  if (action === 'abort') {
    const { kind, deployment } = await control.getUpdate(id);
    if (kind === 'update' && deployment && actionRoles[deployment.action].includes(caller.role)) return id;
  }
  throw outOfScope(caller, `${action} ${id}`);
}

/** The nodes that an app-deployer sees and reaches: the voters, and the hosts that run or build its services. */
export interface NodeScope {
  endpoints(caller: Identity): Promise<Endpoints>;
  /** Without the store, the hosts of a service are those that report it. */
  survey(caller: Identity): Promise<Survey>;
  needTunnel(caller: Identity, nodeId: string): Promise<void>;
}

/** `logs` opens a tunnel to each host, and they share one lookup for this long. */
const freshMs = 10_000;

export function createNodeScope(
  control: Pick<Control, 'endpoints'> & { survey?: (() => Promise<Survey>) | undefined },
  services: Pick<ServiceControl, 'show'>,
  nowMs = () => performance.now(),
): NodeScope {
  const recent = new Map<string, { found: Pick<Endpoints, 'nodes'>; atMs: number }>();
  const hostsOf = async (service: string): Promise<string[]> => {
    try {
      const { nodes, releases, buildHosts = [] } = await services.show(service);
      // A host on which the first release failed runs nothing now, but it has the log.
      const hosts = [...nodes, ...releases.flatMap(({ failure }) => failure ?? [])];
      return [...hosts.map(({ nodeId }) => nodeId), ...buildHosts];
    } catch (thrown) {
      if (asClusterError(thrown).code === 'not-found') return [];
      throw thrown;
    }
  };
  const narrow = (own: readonly string[], all: Endpoints['nodes'], hosts: Set<string>): Endpoints['nodes'] => {
    const nodes = all.filter((one) => one.role === 'voter' || hosts.has(one.nodeId));
    for (const [key, { atMs }] of recent) if (nowMs() - atMs >= freshMs) recent.delete(key);
    recent.set(String(own), { found: { nodes }, atMs: nowMs() });
    return nodes;
  };
  const survey: NodeScope['survey'] = async (caller) => {
    if (control.survey === undefined) throw new ClusterError('unavailable', 'only a voter asks the other hosts');
    const all = await control.survey();
    if (caller.role !== 'app-deployer') return all;
    const own = all.services.filter(({ name }) => mayUseService(caller, name));
    const hosts = new Set(own.flatMap(({ nodes }) => nodes.map(({ nodeId }) => nodeId)));
    return { services: own, nodes: narrow(caller.services ?? [], all.nodes, hosts) };
  };
  const endpoints: NodeScope['endpoints'] = async ({ services: own = [] }) => {
    const [{ leader, nodes }, lists] = await Promise.all([control.endpoints(), Promise.all(own.map(hostsOf))]);
    return { leader, nodes: narrow(own, nodes, new Set(lists.flat())) };
  };
  return {
    endpoints,
    survey,
    async needTunnel(caller, nodeId) {
      if (caller.role !== 'app-deployer') return;
      const has = ({ nodes }: Pick<Endpoints, 'nodes'>): boolean => nodes.some((node) => node.nodeId === nodeId);
      const last = recent.get(String(caller.services));
      if (last !== undefined && nowMs() - last.atMs < freshMs && has(last.found)) return;
      const found = await endpoints(caller).catch((thrown: unknown) => {
        if (isStoreOutage(asClusterError(thrown))) return survey(caller);
        throw thrown;
      });
      if (!has(found)) throw outOfScope(caller, `connect to ${nodeId}`);
    },
  };
}
