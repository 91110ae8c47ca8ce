/**
 * Parses the JSON documents in gRPC responses. Only the fields that readers rely on immediately are validated. All
 * others, including those of newer builds, pass through unchanged.
 */
import { z } from 'zod';
import type { ReleaseRow, UpdateSummary } from '../cluster/control/control-api.ts';
import type { Endpoints, StatusEndpoints } from '../cluster/control/endpoints.ts';
import type { ClusterStatus } from '../cluster/control/status.ts';
import { platformSchema } from '../cluster/members/records.ts';
import { type ClusterNotification, notificationSchema } from '../cluster/notifications/notification.ts';
import type { UpdateEvent, UpdateRecord } from '../cluster/update/record.ts';
import type { UpdatePlan } from '../cluster/update/request.ts';
import type { DomainsView } from '../deploy/domains/certificates/api.ts';
import { type MaintenanceResult, maintenanceResultSchema } from '../deploy/domains/maintenance-api.ts';
import {
  type DeployPlan,
  type MemberAnswer,
  type Recipient,
  recipientSchema,
  type ScheduleView,
  type SecretsView,
  type ServiceDetail,
  type ServiceView,
  type StagingView,
  secretsViewSchema,
  stagingViewSchema,
} from '../deploy/service-api.ts';
import type { Survey } from '../deploy/survey.ts';
import { ClusterError } from '../errors.ts';
import { type AuditLine, auditLineSchema } from '../host/audit/line.ts';
import type { NodeHealth } from '../ports/agent.ts';
import type { BuildAdmission } from '../ports/builds.ts';
import type { Labels } from '../ports/services.ts';
import type { TrafficView } from '../ports/traffic.ts';
import { nodeTrafficSchema, type ServiceTraffic } from '../services/messages/traffic.ts';
import {
  type InstanceCommand,
  type InstanceCommands,
  instanceCommands,
  type LogPage,
  logPageSchema,
} from '../services/messages.ts';
import type { TargetNode } from '../services/pack/pack.ts';

const releaseRef = z.looseObject({ buildHash: z.string(), version: z.string(), gitCommit: z.string() });
const textOrNull = z.string().nullable();

const nodeHealth = z.looseObject({
  nodeId: z.string(),
  incarnation: z.string(),
  healthy: z.boolean(),
  reasons: z.array(z.string()),
  release: releaseRef,
  installed: z.string(),
  trial: z.looseObject({ updateId: z.string(), release: z.string(), epoch: z.number() }).nullable(),
  lastRollback: z.looseObject({ updateId: z.string(), release: z.string(), cause: z.string() }).nullable(),
  staged: z.array(z.string()),
  epoch: z.number(),
  appliedIndex: z.number().nullable(),
  draining: z.boolean(),
  runningTasks: z.number(),
  heldBy: z.looseObject({ service: z.string().max(200), updateId: z.string().max(200) }).optional(),
});

const updateRecord = z.looseObject({
  id: z.string(),
  state: z.string(),
  target: releaseRef,
  startedBy: z.string(),
  tasks: z.array(z.looseObject({ nodeId: z.string(), phase: z.string() })),
  outcome: textOrNull,
  lastEvent: z.number(),
});

const clusterStatus = z.looseObject({
  cluster: z.looseObject({
    leader: textOrNull,
    epoch: z.number(),
    raftLeader: textOrNull,
    voters: z.number(),
    quorum: z.number(),
  }),
  nodes: z.array(z.looseObject({ nodeId: z.string(), address: z.string(), status: z.string(), healthy: z.boolean() })),
  update: updateRecord.nullable(),
});

const updatePlan = z.looseObject({
  target: releaseRef,
  planHash: z.string(),
  order: z.array(z.looseObject({ nodeId: z.string(), skip: z.boolean() })),
  refusals: z.array(z.looseObject({ code: z.string(), seen: z.string(), wanted: z.string(), next: z.string() })),
  notes: z.array(z.string()),
});

const updateEvent = z.looseObject({
  number: z.int().nonnegative(),
  updateId: z.string(),
  kind: z.string(),
  nodeId: textOrNull,
  text: z.string(),
});

const updateSummaries = z.array(
  z.looseObject({ id: z.string(), state: z.string(), outcome: textOrNull, target: releaseRef }),
);
const releaseRows = z.array(
  z.looseObject({ buildHash: z.string(), onNodes: z.array(z.string()), committed: z.boolean() }),
);

const deployPlan = updatePlan.extend({
  service: z.string(),
  action: z.string(),
  order: z.array(z.looseObject({ nodeId: z.string(), from: releaseRef.nullable(), does: z.string() })),
});

const serviceView = z.looseObject({
  name: z.string(),
  release: releaseRef.nullable(),
  hosts: z.looseObject({ names: z.array(z.string()), roles: z.array(z.string()) }),
  nodes: z.array(
    z.looseObject({
      nodeId: z.string(),
      healthy: z.boolean(),
      url: textOrNull,
      reason: z.string(),
      release: releaseRef.nullable(),
    }),
  ),
  deployment: updateSummaries.element.nullable(),
});
const serviceDetail = serviceView.extend({ releases: z.array(releaseRef), deployments: updateSummaries });
const scheduleView = z.looseObject({
  name: z.string(),
  at: z.string(),
  nextAt: textOrNull,
  runs: z.array(z.looseObject({ id: z.string(), dueAt: z.string(), state: z.string(), why: z.string() })),
});
const certificateView = z.looseObject({
  state: z.string(),
  expiresAt: textOrNull,
  dns: z.looseObject({ state: z.string(), records: z.array(z.string()) }),
  problem: z.looseObject({ seen: z.string(), next: z.string() }).nullable(),
});
const figures = z.looseObject({
  perMinute: z.number(),
  errorPercent: z.number(),
  responseMs: z.looseObject({ median: z.number(), p95: z.number() }).nullable(),
});
const trafficView = z.looseObject({
  service: z.string(),
  lastMinute: figures,
  lastHour: figures,
  memoryBytes: z.number().nullable(),
  releases: z.array(releaseRef),
  silent: z.array(z.string()),
});
const labels = z.record(z.string(), z.string());
const endpoints = z.looseObject({
  leader: textOrNull,
  nodes: z.array(z.looseObject({ nodeId: z.string(), address: z.string(), role: z.string(), status: z.string() })),
});

/**
 * Parses JSON from `address`, and returns it both as it was sent and as the schema reads it. Throws ClusterError
 * 'internal' with the name of the invalid field.
 */
function parseDocument<T>(
  schema: z.ZodType<T>,
  what: string,
  json: string,
  address: string,
): { sent: unknown; checked: T } {
  let sent: unknown;
  try {
    sent = JSON.parse(json);
  } catch (cause) {
    throw new ClusterError('internal', `${address} sent ${what} that is not JSON`, { seen: json.slice(0, 80) }, cause);
  }
  const parsed = schema.safeParse(sent);
  if (parsed.success) return { sent, checked: parsed.data };
  const issue = parsed.error.issues[0];
  throw new ClusterError('internal', `${address} sent ${what} that cannot be read`, {
    seen: `${issue?.path.join('.') || '(top)'}: ${issue?.message ?? 'not as expected'}`.slice(0, 300),
    next: 'the two builds may be incompatible: compare `claudecluster version` on both hosts',
  });
}

function reader<T>(schema: z.ZodType, what: string): (json: string, address: string) => T {
  return (json, address) => parseDocument(schema, what, json, address).sent as T;
}

export const readNodeHealth = reader<NodeHealth>(nodeHealth, "a node's health");
export const readClusterStatus = reader<ClusterStatus>(clusterStatus, "the cluster's status");
export const readUpdatePlan = reader<UpdatePlan>(updatePlan, 'a plan');
export const readUpdateRecord = reader<UpdateRecord>(updateRecord, "an update's record");
export const readUpdateEvent = reader<UpdateEvent>(updateEvent, 'an event');
export const readUpdateSummaries = reader<UpdateSummary[]>(updateSummaries, 'a list of updates');
export const readNotifications = reader<ClusterNotification[]>(z.array(notificationSchema), 'a list of notifications');
export const readAuditLines = reader<AuditLine[]>(z.array(auditLineSchema), 'an audit log excerpt');
export const readReleaseRows = reader<ReleaseRow[]>(releaseRows, 'a list of releases');
export const readDeployPlan = reader<DeployPlan>(deployPlan, "a deployment's plan");
export const readBuildAdmission = reader<BuildAdmission>(
  z.union([
    z.looseObject({ reuse: z.looseObject({ release: z.string(), builtAt: z.string() }) }),
    z.looseObject({
      ticket: z.looseObject({ id: z.string(), node: z.looseObject({ nodeId: z.string(), address: z.string() }) }),
    }),
  ]),
  'the admission of a build',
);
export const readBuiltRelease = reader<{ release: string }>(z.looseObject({ release: z.string() }), 'a built release');
export const readServiceViews = reader<ServiceView[]>(z.array(serviceView), 'a list of services');
export const readServiceDetail = reader<ServiceDetail>(serviceDetail, 'a service');
export const readTrafficViews = reader<TrafficView[]>(z.array(trafficView), 'the figures of services');
export const readMemberAnswers = reader<MemberAnswer[]>(
  z.array(
    z.looseObject({
      nodeId: z.string(),
      version: z.string(),
      status: z.looseObject({ leader: z.boolean(), caughtUp: z.boolean() }).nullable(),
      problem: z.string(),
      output: z.array(z.string()),
    }),
  ),
  'the answers of the members',
);
export const readScheduleView = reader<ScheduleView>(scheduleView, 'a schedule');
export const readMaintenance = reader<MaintenanceResult>(maintenanceResultSchema.loose(), 'the state of a maintenance');
export const readScheduleViews = reader<ScheduleView[]>(z.array(scheduleView), 'a list of schedules');
export const readDomains = reader<DomainsView>(
  z.looseObject({
    settings: z.looseObject({}),
    localCa: textOrNull,
    domains: z.array(
      z.looseObject({ domain: z.string(), service: z.string(), certificate: certificateView.nullable() }),
    ),
  }),
  'a list of domains',
);
export const readStaging = reader<StagingView | null>(stagingViewSchema.nullable(), 'the progress of staging');
export const readSecretsView = reader<SecretsView>(secretsViewSchema, 'a list of secrets');
export const readRecipients = reader<Recipient[]>(z.array(recipientSchema), 'a list of host keys');
export const readLabels = reader<Labels>(labels, "a node's labels");
export const readLabelsByNode = reader<Record<string, Labels>>(z.record(z.string(), labels), 'a list of labels');
export const readStatusEndpoints = reader<StatusEndpoints>(
  z.looseObject({ cluster: z.looseObject({ leader: textOrNull }), nodes: endpoints.shape.nodes }),
  "the cluster's status",
);
export const readTargets = reader<TargetNode[]>(
  z.array(
    z.looseObject({
      nodeId: z.string(),
      role: z.string(),
      labels: labels.optional(),
      platform: platformSchema.optional(),
      pushBytesMax: z.number().optional(),
      outdated: z.string().optional(),
    }),
  ),
  'a list of nodes',
);
export const readSurvey = reader<Survey>(
  z.looseObject({ nodes: endpoints.shape.nodes, services: z.array(serviceView) }),
  'a survey of the hosts',
);
export const readEndpoints = reader<Endpoints>(endpoints, 'a list of nodes');

/** Reads a node's answer to a command. Texts are cut, and unknown fields are dropped. */
export function readInstanceResult<C extends InstanceCommand>(
  command: C,
  json: string,
  address: string,
): InstanceCommands[C]['result'] {
  const schema: z.ZodType = instanceCommands[command].result;
  return parseDocument(schema, `an answer to \`${command}\``, json, address).checked as InstanceCommands[C]['result'];
}

export const readLogPage = (json: string, address: string): LogPage =>
  parseDocument(logPageSchema, "a service's log", json, address).checked;

export const readNodeTraffic = (json: string, address: string): ServiceTraffic[] =>
  parseDocument(nodeTrafficSchema, "a node's figures", json, address).checked;
