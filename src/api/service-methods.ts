import { checkServiceName } from '../base/service-names.ts';
import type { AdmitRequest } from '../deploy/builds/api.ts';
import { finishedBuildSchema } from '../deploy/builds/api.ts';
import { domainsChangeSchema } from '../deploy/domains/certificates/api.ts';
import { maintenanceRequestSchema } from '../deploy/domains/maintenance-api.ts';
import { passwordRequestSchema } from '../deploy/passwords/api.ts';
import { rehearsalRefSchema } from '../deploy/rehearsal/api.ts';
import { scheduleRequestSchema } from '../deploy/schedules/api.ts';
import {
  approvalSchema,
  type DeployRequest,
  publishedRequestSchema,
  type ServiceControl,
  shownNotesSchema,
} from '../deploy/service-api.ts';
import { describeSnapshotRequest, snapshotRequestSchema } from '../deploy/snapshots/requests.ts';
import { protocol9Needs } from '../release/service-spec.ts';
import { topRequestSchema } from '../services/messages/top.ts';
import * as describe from './audit-texts.ts';
import * as documents from './documents.ts';
import { userRoles } from './identity.ts';
import {
  allButNodes,
  asJson,
  deployers,
  everyone,
  hourMs,
  ignore,
  noFields,
  operators,
  preflightMs,
  queryMs,
  serviceDeployers,
  type Table,
} from './method-row.ts';
import type { Proto } from './proto.ts';
import { parseRequest } from './request-checks.ts';
import * as requests from './requests.ts';
import { domainsFor, mayUseService, needChange, needService, snapshotsFor, topFor } from './service-rights.ts';

export type ServicePorts = { [P in keyof ServiceControl as `services.${P}`]: ServiceControl[P] };

/** The leader may have to fetch a whole release before it answers. */
const buildCallMs = hourMs / 2;
/** A host may have to read the repository twice. */
const snapshotCallMs = hourMs / 6;

const asDeployment = (request: DeployRequest | AdmitRequest): { json: string } =>
  asJson({ ...request, clientProtocol: protocol9Needs.protocol });

export const serviceMethods = {
  ListServices: {
    port: 'services.list',
    roles: everyone,
    page: true,
    audit: 'read-only',
    timeoutMs: queryMs,
    send: noFields,
    serve: async (_, { services, caller }) => (await services.list()).filter(({ name }) => mayUseService(caller, name)),
    reply: documents.readServiceViews,
  },
  GetService: {
    port: 'services.show',
    roles: everyone,
    page: true,
    audit: 'read-only',
    timeoutMs: queryMs,
    send: (service) => ({ service }),
    serve: ({ service }, { services, caller }) => services.show(needService(caller, checkServiceName(service))),
    reply: documents.readServiceDetail,
  },
  GetTraffic: {
    port: 'services.traffic',
    roles: allButNodes,
    page: true,
    audit: 'read-only',
    timeoutMs: queryMs,
    send: (service = '') => ({ service }),
    async serve({ service }, { services, caller }) {
      const views = await services.traffic(service ? needService(caller, checkServiceName(service)) : undefined);
      return views.filter((view) => mayUseService(caller, view.service));
    },
    reply: documents.readTrafficViews,
  },
  GetTop: {
    port: 'services.top',
    roles: allButNodes,
    page: true,
    audit: 'read-only',
    timeoutMs: 3 * queryMs,
    send: asJson,
    serve: ({ json }, { services, caller }) => topFor(caller, services, parseRequest(json, topRequestSchema, 'top')),
    reply: documents.readTopView,
  },
  CreateService: {
    port: 'services.create',
    roles: operators,
    audit: ({ service }) => ({ what: `service ${service}: create` }),
    timeoutMs: queryMs,
    send: (service, by) => ({ service, by }),
    serve: ({ service, by }, { services, caller }) =>
      services.create(checkServiceName(service), requests.recordedBy(caller, by)),
    reply: ignore,
  },
  AdmitBuild: {
    port: 'services.admitBuild',
    roles: serviceDeployers,
    audit: describe.buildAdmission,
    timeoutMs: buildCallMs,
    outlastsStall: true,
    send: asDeployment,
    serve: ({ json }, { services, caller }) => services.admitBuild(requests.parseBuild(json, caller)),
    reply: documents.readBuildAdmission,
  },
  CheckLocalBuild: {
    port: 'services.checkLocalBuild',
    roles: serviceDeployers,
    audit: 'read-only',
    timeoutMs: preflightMs,
    outlastsStall: true,
    send: asJson,
    serve: ({ json }, { services, caller }) => services.checkLocalBuild(requests.parseLocalBuild(json, caller)),
    reply: ignore,
  },
  FinishBuild: {
    port: 'services.finishBuild',
    roles: serviceDeployers,
    audit: describe.buildEnd,
    timeoutMs: buildCallMs,
    send: asJson,
    serve({ json }, { services, caller }) {
      const build = parseRequest(json, finishedBuildSchema, 'build');
      needService(caller, build.service);
      return services.finishBuild(build);
    },
    reply: documents.readBuiltRelease,
  },
  PlanDeployment: {
    port: 'services.plan',
    roles: serviceDeployers,
    audit: 'read-only',
    timeoutMs: preflightMs,
    outlastsStall: true,
    send: asDeployment,
    serve: ({ json }, { services, caller }) => services.plan(requests.parseDeployment(json, caller)),
    reply: documents.readDeployPlan,
  },
  StartRehearsal: {
    port: 'services.startRehearsal',
    roles: serviceDeployers,
    audit: (message) => ({ what: `${describe.deployment(message).what}: rehearsal` }),
    timeoutMs: buildCallMs,
    send: asDeployment,
    serve: ({ json }, { services, caller }) => services.startRehearsal(requests.parseDeployment(json, caller)),
    reply: ignore,
  },
  // The result has output of the application, so it needs the rights for logs.
  GetRehearsal: {
    port: 'services.followRehearsal',
    roles: serviceDeployers,
    audit: 'read-only',
    // The leader holds the call for a second, and may then wait 8 s for a host that is busy with the rehearsal.
    timeoutMs: 3 * queryMs,
    send: asJson,
    serve({ json }, { services, caller }) {
      const ref = parseRequest(json, rehearsalRefSchema, 'rehearsal');
      needService(caller, ref.service);
      return services.followRehearsal(ref);
    },
    reply: documents.readRehearsalProgress,
  },
  StartDeployment: {
    port: 'services.start',
    roles: serviceDeployers,
    audit: describe.deployment,
    timeoutMs: preflightMs,
    outlastsStall: true,
    delivery: 'once',
    ifLost: ({ service }) =>
      `check with \`claudecluster services show ${service}\` whether the deployment started before you try again`,
    send: asDeployment,
    serve: ({ json }, { services, caller }) => services.start(requests.parseDeployment(json, caller)),
    reply: documents.readUpdateRecord,
  },
  GetStaging: {
    port: 'services.staging',
    roles: allButNodes,
    audit: 'read-only',
    timeoutMs: queryMs,
    send: (service) => ({ service }),
    serve: ({ service }, { services, caller }) => services.staging(needService(caller, checkServiceName(service))),
    reply: documents.readStaging,
  },
  ListSecrets: {
    port: 'services.secrets',
    roles: deployers,
    audit: 'read-only',
    timeoutMs: queryMs,
    send: (service) => ({ service }),
    serve: ({ service }, { services }) => services.secrets(checkServiceName(service)),
    reply: documents.readSecretsView,
  },
  ListEnvNames: {
    port: 'services.envNames',
    roles: deployers,
    audit: 'read-only',
    timeoutMs: queryMs,
    send: (service) => ({ service }),
    serve: ({ service }, { services }) => services.envNames(checkServiceName(service)),
    reply: documents.readEnvNames,
  },
  GetShownNotes: {
    port: 'services.shownNotes',
    roles: serviceDeployers,
    audit: 'read-only',
    timeoutMs: queryMs,
    send: (service) => ({ service }),
    serve: ({ service }, { services, caller }) => services.shownNotes(needService(caller, checkServiceName(service))),
    reply: documents.readNoteDigests,
  },
  SetShownNotes: {
    port: 'services.setShownNotes',
    roles: serviceDeployers,
    // It changes no service, and the audit log has its deployment.
    audit: () => null,
    timeoutMs: queryMs,
    send: asJson,
    serve({ json }, { services, caller }) {
      const notes = parseRequest(json, shownNotesSchema, 'notes');
      needService(caller, notes.service);
      return services.setShownNotes(notes);
    },
    reply: ignore,
  },
  ListPublishedFiles: {
    port: 'services.publishedFiles',
    roles: serviceDeployers,
    audit: 'read-only',
    timeoutMs: preflightMs,
    outlastsStall: true,
    send: asJson,
    serve({ json }, { services, caller }) {
      const request = parseRequest(json, publishedRequestSchema, 'files', 4 << 20);
      needService(caller, request.service);
      return services.publishedFiles(request);
    },
    reply: documents.readPublishedFiles,
  },
  ListRecipients: {
    port: 'services.recipients',
    roles: operators,
    audit: 'read-only',
    timeoutMs: preflightMs,
    outlastsStall: true,
    send: (service, hosts) => asJson({ service, hosts }),
    serve({ json }, { services }) {
      const { service, hosts } = parseRequest(json, requests.recipientsSchema, 'recipients', requests.maxLength);
      return services.recipients(service, hosts);
    },
    reply: documents.readRecipients,
  },
  ListLabels: {
    port: 'services.labels',
    roles: userRoles,
    audit: 'read-only',
    timeoutMs: queryMs,
    send: noFields,
    serve: (_, { services }) => services.labels(),
    // A node or a label may have the name of a redacted field.
    unredacted: true,
    reply: documents.readLabelsByNode,
  },
  ChangeLabels: {
    port: 'services.label',
    roles: operators,
    audit: describe.labelChange,
    timeoutMs: queryMs,
    send: (nodeId, changes) => asJson({ nodeId, changes }),
    serve({ json }, { services }) {
      const { nodeId, changes } = parseRequest(json, requests.labelChangeSchema, 'label');
      return services.label(nodeId, changes);
    },
    reply: documents.readLabels,
  },
  ListDomains: {
    port: 'services.domains',
    roles: allButNodes,
    page: true,
    audit: 'read-only',
    timeoutMs: queryMs,
    send: noFields,
    serve: async (_, { services, caller }) => domainsFor(caller, await services.domains()),
    reply: documents.readDomains,
  },
  ChangeDomains: {
    port: 'services.changeDomains',
    roles: operators,
    audit: describe.domainsChange,
    timeoutMs: preflightMs,
    delivery: 'once',
    ifLost: () => 'check with `claudecluster domains` whether the change was made before you try again',
    send: asJson,
    serve: ({ json }, { services }) =>
      services.changeDomains(parseRequest(json, domainsChangeSchema, 'domains', requests.maxLength)),
    reply: ignore,
  },
  ListSchedules: {
    port: 'services.schedules',
    roles: everyone,
    audit: 'read-only',
    timeoutMs: queryMs,
    send: (service) => ({ service }),
    serve: ({ service }, { services, caller }) => services.schedules(needService(caller, checkServiceName(service))),
    reply: documents.readScheduleViews,
  },
  ChangeSchedule: {
    port: 'services.changeSchedule',
    roles: deployers,
    audit: describe.scheduleChange,
    timeoutMs: preflightMs,
    send: asJson,
    serve({ json }, { services, caller }) {
      const request = parseRequest(json, scheduleRequestSchema, 'schedule');
      return services.changeSchedule({ ...request, by: requests.recordedBy(caller, request.by) });
    },
    reply: documents.readScheduleView,
  },
  ChangeMaintenance: {
    port: 'services.changeMaintenance',
    roles: serviceDeployers,
    audit: describe.maintenanceChange,
    timeoutMs: preflightMs,
    send: asJson,
    async serve({ json }, { services, caller }) {
      const request = parseRequest(json, maintenanceRequestSchema, 'maintenance');
      await needChange(services, caller, request.service);
      return services.changeMaintenance({ ...request, by: requests.recordedBy(caller, request.by) });
    },
    reply: documents.readMaintenance,
  },
  ChangePasswords: {
    port: 'services.changePasswords',
    roles: operators,
    audit: describe.passwordChange,
    timeoutMs: snapshotCallMs,
    delivery: 'once',
    ifLost: ({ service }) => `run \`claudecluster database rotate ${service}\` again`,
    send: asJson,
    serve: ({ json }, { services }) => services.changePasswords(parseRequest(json, passwordRequestSchema, 'request')),
    reply: documents.readPasswordState,
  },
  ManageSnapshots: {
    port: 'services.snapshots',
    roles: deployers,
    audit: describeSnapshotRequest,
    timeoutMs: snapshotCallMs,
    outlastsStall: true,
    send: asJson,
    serve({ json }, { services, caller }) {
      const request = parseRequest(json, snapshotRequestSchema, 'snapshot');
      return snapshotsFor(services, caller, { ...request, by: requests.recordedBy(caller, request.by) });
    },
    reply: documents.readSnapshotResult,
  },
  ApproveDeployment: {
    port: 'services.approve',
    roles: operators,
    audit: describe.approval,
    timeoutMs: queryMs,
    send: asJson,
    serve({ json }, { services, caller }) {
      const request = parseRequest(json, approvalSchema, 'approval');
      return services.approve({ ...request, by: requests.recordedBy(caller, request.by) });
    },
    reply: documents.readUpdateRecord,
  },
  // The result has output of the application, so it needs the rights for logs.
  AskMembers: {
    port: 'services.askMembers',
    roles: serviceDeployers,
    audit: 'read-only',
    timeoutMs: preflightMs,
    send: (service) => ({ service }),
    serve: ({ service }, { services, caller }) => services.askMembers(needService(caller, checkServiceName(service))),
    reply: documents.readMemberAnswers,
  },
} satisfies Partial<Table<Proto['cluster'], ServicePorts, { services: ServiceControl }>>;
