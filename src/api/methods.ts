import type { AuditLine } from '../agent/audit/line.ts';
import { checkServiceName } from '../base/service-names.ts';
import type { Control } from '../cluster/control/control-api.ts';
import {
  certificateCheckSchema,
  memberRequestSchema,
  sessionRequestSchema,
  verdictSchema,
} from '../cluster/members/client-requests.ts';
import { notificationRequestSchema } from '../cluster/notifications/request.ts';
import { rebootRequestSchema } from '../cluster/reboot/api.ts';
import type { ServiceControl } from '../deploy/service-api.ts';
import type { Survey } from '../deploy/views/survey.ts';
import { type DiskUsage, measureMs } from '../ports/disks.ts';
import { rebootCommandSchema } from '../services/messages/reboots.ts';
import { topQuerySchema } from '../services/messages/top.ts';
import { trafficQuerySchema } from '../services/messages/traffic.ts';
import { type LogPage, type LogQuery, logQuerySchema } from '../services/messages.ts';
import * as describe from './audit-texts.ts';
import * as documents from './documents.ts';
import { clusterReaders, userRoles } from './identity.ts';
import {
  allButNodes,
  asJson,
  changeMs,
  deployers,
  everyone,
  hourMs,
  ignore,
  nodes,
  noFields,
  operators,
  preflightMs,
  queryMs,
  type Rules,
  type Sent,
  serviceDeployers,
  type Table,
} from './method-row.ts';
import type { NodeServices } from './node-services.ts';
import { agentServiceName, clusterServiceName, type Proto, workerServiceName } from './proto.ts';
import { checkHash, checkNodeId, checkUpdateId, parseRequest } from './request-checks.ts';
import * as requests from './requests.ts';
import { type ServicePorts, serviceMethods } from './service-methods.ts';
import { type NodeScope, needControl, needRecord, needService, outOfScope } from './service-rights.ts';

const maxChanges = 200;

export interface AgentPorts {
  /** Returns at most `count` of the latest changes that users made on the node. */
  lastChanges(count: number): Promise<AuditLine[]>;
  /** Returns one page of a service's log on the node. */
  serviceLogs(query: LogQuery): Promise<LogPage>;
  /** Measures what takes the space on the node's disks. */
  diskUsage(): Promise<DiskUsage[]>;
}

export interface AgentContext extends Pick<AgentPorts, 'lastChanges'> {
  services: NodeServices;
}

export const agentMethods = {
  // The timeout is added to that of the task.
  ExecuteTask: { roles: ['node', 'operator'], nodes: { only: 'leader' }, audit: describe.task, timeoutMs: queryMs },
  // A node that cannot reach its cluster must still be able to report its health and the reason.
  HealthCheck: { roles: clusterReaders, page: true, nodes: { evenUnchecked: true }, audit: 'read-only' },
  Drain: { roles: nodes, nodes: { only: 'leader' }, audit: describe.drain, timeoutMs: queryMs },
  ListChanges: {
    port: 'lastChanges',
    roles: deployers,
    page: true,
    audit: 'read-only',
    timeoutMs: queryMs,
    send: (limit) => ({ limit }),
    serve: ({ limit }, { lastChanges }) => lastChanges(Math.min(limit || maxChanges, maxChanges)),
    reply: documents.readAuditLines,
  },
  Transfer: {
    roles: ['node', ...deployers],
    audit: ({ open }) => (open?.direction === 'PUSH' ? { what: `push of ${open.buildHash}` } : null),
    timeoutMs: hourMs,
  },
  TransferService: {
    roles: ['node', ...serviceDeployers],
    audit: ({ open }) =>
      open?.direction === 'PUSH' ? { what: `service ${open.service}: push of ${open.buildHash}` } : null,
    timeoutMs: hourMs,
  },
  // The leader polls this call, so the cached membership decides. A report quotes logs, which workers may not read.
  ReportInstance: {
    roles: nodes,
    nodes: { only: 'voters' },
    audit: 'read-only',
    serve: ({ service }, { services }) => services.agent.call(checkServiceName(service), 'report', {}),
    unredacted: true,
  },
  ReportTraffic: {
    roles: nodes,
    nodes: { only: 'voters' },
    audit: 'read-only',
    serve: async ({ json }, { services }) =>
      (await services.agent.traffic?.(parseRequest(json, trafficQuerySchema, 'traffic'))) ?? [],
    unredacted: true,
  },
  ReportTop: {
    roles: nodes,
    nodes: { only: 'voters' },
    audit: 'read-only',
    serve: async ({ json }, { services }) =>
      (await services.agent.top?.(parseRequest(json, topQuerySchema, 'top'))) ?? { figures: null },
    unredacted: true,
  },
  // Each command has its schemas and its timeout in services/messages.ts. It continues if the leader disconnects: the
  // next leader repeats it and finds the work done.
  CommandInstance: {
    roles: nodes,
    nodes: { only: 'leader' },
    audit: describe.instanceCommand,
    serve(message, { services }) {
      const service = checkServiceName(message.service);
      const { command, request } = requests.parseCommand(message);
      return services.agent.call(service, command, request);
    },
    unredacted: true,
  },
  CommandReboot: {
    roles: nodes,
    nodes: { only: 'leader' },
    audit: describe.rebootCommand,
    // A hold waits for the proxy's open requests.
    timeoutMs: changeMs + queryMs,
    serve: ({ json }, { services }) => services.reboot(parseRequest(json, rebootCommandSchema, 'reboot')),
    unredacted: true,
  },
  ReadServiceLog: {
    port: 'serviceLogs',
    roles: serviceDeployers,
    audit: 'read-only',
    // A node may have to search a large journal.
    timeoutMs: 60_000,
    send: asJson,
    serve({ json }, { services, caller }) {
      const query = parseRequest(json, logQuerySchema, 'log');
      needService(caller, query.service);
      return services.logs(query);
    },
    reply: documents.readLogPage,
  },
  // The result names all services, but none of their files.
  GetDiskUsage: {
    port: 'diskUsage',
    roles: userRoles,
    audit: 'read-only',
    timeoutMs: measureMs + 2 * queryMs,
    send: noFields,
    serve: (_, { services }) => services.diskUsage(),
    reply: documents.readDiskUsage,
  },
  // It reveals the service's secrets. A timer cannot wait much longer.
  RunCommand: { roles: operators, audit: describe.oneOff, timeoutMs: 20 * 24 * hourMs },
  // The leader has admitted the build, and the host enforces its timeout.
  RunBuild: { roles: serviceDeployers, audit: describe.buildRun, timeoutMs: 24 * hourMs },
  // Only the target of a running pass is admitted. The leader's command that names it is in the audit log.
  ReadMovingData: { roles: nodes, audit: 'read-only', timeoutMs: 48 * hourMs },
} satisfies Table<Proto['agent'], AgentPorts, AgentContext>;

type ControlPorts = Omit<Control, 'watch'> & { survey(): Promise<Survey> };

interface ClusterContext {
  control: Control;
  services: ServiceControl;
  scope: NodeScope;
}

export const clusterMethods = {
  GetStatus: {
    port: 'status',
    roles: clusterReaders,
    page: true,
    audit: 'read-only',
    timeoutMs: queryMs,
    send: noFields,
    async serve({ endpointsOnly }, { control }) {
      if (!endpointsOnly) return control.status();
      const { leader, nodes } = await control.endpoints();
      return { cluster: { leader }, nodes };
    },
    reply: documents.readClusterStatus,
  },
  PlanUpdate: {
    port: 'plan',
    roles: ['node', ...deployers],
    page: true,
    nodes: { only: 'voters', onlyForwarded: true },
    audit: 'read-only',
    timeoutMs: preflightMs,
    send: requests.updateMessage,
    serve: (message, { control, caller }) => control.plan(requests.parseUpdate(message, caller)),
    unredacted: true,
    reply: documents.readUpdatePlan,
  },
  StartUpdate: {
    port: 'start',
    roles: ['node', ...deployers],
    nodes: { only: 'voters', onlyForwarded: true },
    audit: describe.update,
    timeoutMs: preflightMs,
    delivery: 'once',
    ifLost: () => 'check with `claudecluster status` whether the update started before you try again',
    send: requests.updateMessage,
    serve: (message, { control, caller }) => control.start(requests.parseUpdate(message, caller)),
    unredacted: true,
    reply: documents.readUpdateRecord,
  },
  // A watch lasts as long as an update. Keepalive detects a node that hangs.
  WatchUpdate: { roles: everyone, page: true, audit: 'read-only', timeoutMs: 24 * hourMs },
  ListUpdates: {
    port: 'listUpdates',
    roles: clusterReaders,
    page: true,
    audit: 'read-only',
    timeoutMs: queryMs,
    send: (limit) => ({ limit }),
    serve: ({ limit }, { control }) => control.listUpdates(requests.listLimit(limit)),
    reply: documents.readUpdateSummaries,
  },
  GetUpdate: {
    port: 'getUpdate',
    roles: everyone,
    page: true,
    audit: 'read-only',
    timeoutMs: queryMs,
    send: (updateId) => ({ updateId }),
    serve({ updateId }, { control, caller }) {
      checkUpdateId(updateId);
      needRecord(caller, updateId);
      return control.getUpdate(updateId);
    },
    reply: documents.readUpdateRecord,
  },
  ControlUpdate: {
    port: 'controlUpdate',
    roles: serviceDeployers,
    page: true,
    audit: describe.control,
    timeoutMs: queryMs,
    send: (updateId, action, by, why) => ({ updateId, action, by, why }),
    async serve({ updateId, action: text, by, why }, { control, services, caller }) {
      checkUpdateId(updateId);
      requests.checkReason(why);
      const action = requests.actionOf(text);
      const id = await needControl(control, services, caller, updateId, action);
      return control.controlUpdate(id, action, requests.recordedBy(caller, by), why);
    },
    reply: documents.readUpdateRecord,
  },
  ListReleases: {
    port: 'listReleases',
    roles: clusterReaders,
    page: true,
    audit: 'read-only',
    timeoutMs: queryMs,
    send: () => ({ limit: 0 }),
    serve: (_, { control }) => control.listReleases(),
    reply: documents.readReleaseRows,
  },
  SetQuarantine: {
    port: 'setQuarantine',
    roles: deployers,
    audit: describe.quarantine,
    timeoutMs: queryMs,
    send: (buildHash, quarantined, by, why) => ({ buildHash, quarantined, by, why }),
    async serve({ buildHash, quarantined, by, why }, { control, caller }) {
      checkHash(buildHash);
      requests.checkReason(why);
      await control.setQuarantine(buildHash, quarantined, requests.recordedBy(caller, by), why);
    },
    reply: ignore,
  },
  ApproveNode: {
    port: 'approveNode',
    roles: operators,
    audit: ({ nodeId }) => ({ what: `approve ${nodeId}` }),
    timeoutMs: queryMs,
    send: (nodeId) => ({ nodeId }),
    async serve({ nodeId }, { control }) {
      checkNodeId(nodeId);
      await control.approveNode(nodeId);
    },
    reply: ignore,
  },
  ChangeMembers: {
    port: 'changeMembers',
    roles: operators,
    audit: describe.memberChange,
    timeoutMs: changeMs,
    // A token whose response was lost is harmless, but a repeated removal would be refused although it succeeded.
    delivery: 'once',
    send: asJson,
    serve: ({ json }, { control, caller }) =>
      control.changeMembers(parseRequest(json, memberRequestSchema, 'membership'), requests.recordedBy(caller, '')),
    reply: (json) => JSON.parse(json),
  },
  ManageReboots: {
    port: 'manageReboots',
    roles: operators,
    audit: describe.reboot,
    timeoutMs: preflightMs,
    delivery: 'once',
    ifLost: () => 'check `claudecluster status` and `claudecluster updates list` before you try again',
    send: asJson,
    serve({ json }, { control, caller }) {
      const request = parseRequest(json, rebootRequestSchema, 'reboot', 256 * 1024);
      return control.manageReboots(request, requests.recordedBy(caller, ''));
    },
    reply: documents.readRebootResult,
  },
  ListNotices: {
    port: 'listNotices',
    roles: userRoles,
    page: true,
    audit: 'read-only',
    timeoutMs: queryMs,
    send: (limit) => ({ limit }),
    serve: ({ limit }, { control }) => control.listNotices(requests.listLimit(limit)),
    reply: documents.readNotifications,
  },
  ChangeNotices: {
    port: 'changeNotices',
    roles: operators,
    audit: describe.notificationChange,
    timeoutMs: changeMs,
    delivery: 'once',
    send: asJson,
    serve({ json }, { control, caller }) {
      const request = parseRequest(json, notificationRequestSchema, 'notification');
      return control.changeNotices(request, requests.recordedBy(caller, ''));
    },
    reply: (json) => JSON.parse(json),
  },
  OpenSession: {
    port: 'openSession',
    roles: allButNodes,
    audit: describe.session,
    timeoutMs: changeMs,
    delivery: 'once',
    send: asJson,
    serve({ json }, { control, caller, fingerprint }) {
      const request = parseRequest(json, sessionRequestSchema, 'session');
      const { role, name, services } = caller;
      if (role === 'app-deployer' && !request.renews) throw outOfScope(caller, 'open the page');
      return control.openSession(request, { role, name, fingerprint, ...(services && { services }) });
    },
    reply: (json) => JSON.parse(json),
  },
  CheckCertificate: {
    port: 'checkCertificate',
    roles: userRoles,
    audit: 'read-only',
    timeoutMs: queryMs,
    send: asJson,
    serve: ({ json }, { control }) =>
      control.checkCertificate(parseRequest(json, certificateCheckSchema, 'certificate check')),
    reply: (json) => verdictSchema.parse(JSON.parse(json)),
  },
  // A tunnel lasts long enough to watch a whole update.
  Tunnel: { roles: serviceDeployers, audit: 'read-only', timeoutMs: 24 * hourMs },
  ...serviceMethods,
  ListEndpoints: {
    port: 'endpoints',
    roles: ['app-deployer'],
    audit: 'read-only',
    timeoutMs: queryMs,
    send: noFields,
    serve: (_, { scope, caller }) => scope.endpoints(caller),
    reply: documents.readEndpoints,
  },
  ListTargets: {
    port: 'targets',
    roles: serviceDeployers,
    audit: 'read-only',
    timeoutMs: queryMs,
    outlastsStall: true,
    send: noFields,
    serve: (_, { control }) => control.targets(),
    reply: documents.readTargets,
  },
  SurveyHosts: {
    port: 'survey',
    roles: allButNodes,
    audit: 'read-only',
    timeoutMs: queryMs,
    delivery: 'same-node',
    send: noFields,
    serve: (_, { scope, caller }) => scope.survey(caller),
    reply: documents.readSurvey,
  },
} satisfies Table<Proto['cluster'], ControlPorts & ServicePorts, ClusterContext>;

const workerMethods = {
  // A worker registers through this call, so it is allowed while approval is pending.
  Attach: { roles: nodes, nodes: { evenUnapproved: true }, audit: 'read-only' },
  Ask: { roles: nodes, audit: describe.nodeRequest },
} satisfies Table<Proto['worker'], object, object>;

const standard: Rules = { roles: clusterReaders, audit: 'read-only' };

/** The rules of every served method, by its path `/service/Method`. */
export const methodRules: ReadonlyMap<string, Rules> = new Map(
  Object.entries<Record<string, Rules>>({
    [agentServiceName]: agentMethods,
    [clusterServiceName]: clusterMethods,
    [workerServiceName]: workerMethods,
    'grpc.health.v1.Health': { Check: standard, Watch: standard, List: standard },
    'grpc.reflection.v1.ServerReflection': { ServerReflectionInfo: standard },
    'grpc.reflection.v1alpha.ServerReflection': { ServerReflectionInfo: standard },
  }).flatMap(([service, rows]) => Object.entries(rows).map(([name, row]) => [`/${service}/${name}`, row] as const)),
);

/** Returns the function that a client has for one method. */
type MakePort = (name: string, row: Rules & Sent) => (...args: unknown[]) => Promise<unknown>;

/** Makes the ports of a table: those named `services.…`, and all others. */
function portsOf(table: Record<string, Rules>, make: MakePort): { own: object; services: object } {
  const own: Record<string, unknown> = {};
  const services: Record<string, unknown> = {};
  for (const [name, row] of Object.entries(table as Record<string, Rules & Partial<Sent>>)) {
    if (row.port === undefined) continue;
    const group = row.port.startsWith('services.') ? services : own;
    group[row.port.replace('services.', '')] = make(name, row as Rules & Sent);
  }
  return { own, services };
}

/** Only the ports that have a row, so that a client with a missing one does not compile. */
type InTable<Ports, Rows, Prefix extends string = ''> = {
  [P in keyof Ports & string as Extract<Rows[keyof Rows], { port: `${Prefix}${P}` }> extends never
    ? never
    : P]: Ports[P];
};

export const agentPorts = (make: MakePort) =>
  portsOf(agentMethods, make).own as InTable<AgentPorts, typeof agentMethods>;

export const clusterPorts = (make: MakePort) =>
  portsOf(clusterMethods, make) as {
    own: InTable<ControlPorts, typeof clusterMethods>;
    services: InTable<ServiceControl, typeof clusterMethods, 'services.'>;
  };
