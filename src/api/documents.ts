/**
 * Parses the JSON documents in gRPC responses. Only the fields that readers rely on immediately are validated. All
 * others, including those of newer builds, pass through unchanged.
 */

import { z } from 'zod';
import { type AuditLine, auditLineSchema } from '../agent/audit/line.ts';
import { releaseRefSchema } from '../base/release-ref.ts';
import type { ReleaseRow, UpdateSummary } from '../cluster/control/control-api.ts';
import type { Endpoints, StatusEndpoints } from '../cluster/control/endpoints.ts';
import type { ClusterStatus } from '../cluster/control/status.ts';
import { platformSchema } from '../cluster/members/records.ts';
import { type ClusterNotification, notificationSchema } from '../cluster/notifications/notification.ts';
import type { RebootResult } from '../cluster/reboot/api.ts';
import type { UpdateEvent, UpdateRecord } from '../cluster/update/record.ts';
import type { UpdatePlan } from '../cluster/update/request.ts';
import type { DomainsView } from '../deploy/domains/certificates/api.ts';
import { type MaintenanceResult, maintenanceResultSchema } from '../deploy/domains/maintenance-api.ts';
import { type PasswordState, passwordStateSchema } from '../deploy/passwords/api.ts';
import { type RehearsalProgress, rehearsalProgressSchema } from '../deploy/rehearsal/api.ts';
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
import type { SnapshotAction, SnapshotCalls } from '../deploy/snapshots/api.ts';
import type { Survey } from '../deploy/views/survey.ts';
import { ClusterError } from '../errors.ts';
import type { NodeHealth } from '../ports/agent.ts';
import type { BuildAdmission } from '../ports/builds.ts';
import type { DiskUsage } from '../ports/disks.ts';
import type { RebootFacts } from '../ports/reboots.ts';
import type { Labels } from '../ports/services.ts';
import type { TopView } from '../ports/top.ts';
import type { TrafficView } from '../ports/traffic.ts';
import type { TargetNode } from '../project/pack.ts';
import { diskUsageSchema } from '../services/messages/disks.ts';
import { rebootFactsSchema } from '../services/messages/reboots.ts';
import { type HostTop, hostTopSchema } from '../services/messages/top.ts';
import { nodeTrafficSchema, type ServiceTraffic } from '../services/messages/traffic.ts';
import {
  type InstanceCommand,
  type InstanceCommands,
  instanceCommands,
  type LogPage,
  logPageSchema,
} from '../services/messages.ts';

const textOrNull = z.string().nullable();

const nodeHealth = z.looseObject({
  nodeId: z.string(),
  incarnation: z.string(),
  bootId: z.string().optional(),
  damage: z.array(z.looseObject({ release: z.string() })),
  healthy: z.boolean(),
  reasons: z.array(z.string()),
  release: releaseRefSchema,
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
  target: releaseRefSchema,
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
  target: releaseRefSchema,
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
  z.looseObject({ id: z.string(), state: z.string(), outcome: textOrNull, target: releaseRefSchema }),
);
const releaseRows = z.array(
  z.looseObject({ buildHash: z.string(), onNodes: z.array(z.string()), committed: z.boolean() }),
);

const deployPlan = updatePlan.extend({
  service: z.string(),
  action: z.string(),
  order: z.array(z.looseObject({ nodeId: z.string(), from: releaseRefSchema.nullable(), does: z.string() })),
});

const serviceView = z.looseObject({
  name: z.string(),
  release: releaseRefSchema.nullable(),
  hosts: z.looseObject({ names: z.array(z.string()), roles: z.array(z.string()) }),
  nodes: z.array(
    z.looseObject({
      nodeId: z.string(),
      healthy: z.boolean(),
      url: textOrNull,
      reason: z.string(),
      release: releaseRefSchema.nullable(),
    }),
  ),
  deployment: updateSummaries.element.nullable(),
});
const serviceDetail = serviceView.extend({ releases: z.array(releaseRefSchema), deployments: updateSummaries });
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
  releases: z.array(releaseRefSchema),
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

type Reader<T> = (json: string, address: string) => T;

/** The fields that a schema names, without the index signatures of loose objects. */
type Checked<T> = T extends readonly (infer Item)[]
  ? readonly Checked<Item>[]
  : T extends object
    ? { [K in keyof T as string extends K ? never : K]: Checked<T[K]> }
    : T;

/** The type defines the document. The compiler rejects a schema that requires something else. */
function reader<Schema extends z.ZodType, T extends Checked<z.input<Schema>>>(schema: Schema, what: string): Reader<T> {
  return (json, address) => parseDocument(schema, what, json, address).sent as T;
}

export const readNodeHealth: Reader<NodeHealth> = reader(nodeHealth, "a node's health");
export const readClusterStatus: Reader<ClusterStatus> = reader(clusterStatus, "the cluster's status");
export const readUpdatePlan: Reader<UpdatePlan> = reader(updatePlan, 'a plan');
export const readUpdateRecord: Reader<UpdateRecord> = reader(updateRecord, "an update's record");
export const readRebootResult: Reader<RebootResult> = reader(
  z.looseObject({
    plan: z.looseObject({ planHash: z.string(), refusals: updatePlan.shape.refusals }).optional(),
    record: updateRecord.optional(),
    schedule: z.looseObject({ at: z.string(), nextAt: z.string() }).nullable(),
  }),
  'an answer about reboots',
);
export const readUpdateEvent: Reader<UpdateEvent> = reader(updateEvent, 'an event');
export const readUpdateSummaries: Reader<UpdateSummary[]> = reader(updateSummaries, 'a list of updates');
export const readNotifications: Reader<ClusterNotification[]> = reader(
  z.array(notificationSchema),
  'a list of notifications',
);
export const readAuditLines: Reader<AuditLine[]> = reader(z.array(auditLineSchema), 'an audit log excerpt');
export const readReleaseRows: Reader<ReleaseRow[]> = reader(releaseRows, 'a list of releases');
export const readDeployPlan: Reader<DeployPlan> = reader(deployPlan, "a deployment's plan");
export const readBuildAdmission: Reader<BuildAdmission> = reader(
  z.union([
    z.looseObject({
      reuse: z.looseObject({ release: z.string(), builtAt: z.string(), notes: z.array(z.string()).exactOptional() }),
    }),
    z.looseObject({
      ticket: z.looseObject({ id: z.string(), node: z.looseObject({ nodeId: z.string(), address: z.string() }) }),
    }),
  ]),
  'the admission of a build',
);
export const readBuiltRelease: Reader<{ release: string }> = reader(
  z.looseObject({ release: z.string() }),
  'a built release',
);
export const readServiceViews: Reader<ServiceView[]> = reader(z.array(serviceView), 'a list of services');
export const readServiceDetail: Reader<ServiceDetail> = reader(serviceDetail, 'a service');
export const readTrafficViews: Reader<TrafficView[]> = reader(z.array(trafficView), 'the figures of services');
export const readTopView: Reader<TopView> = reader(
  z.looseObject({ from: z.string(), to: z.string(), hosts: z.array(z.looseObject({ nodeId: z.string() })) }),
  'the figures of `top`',
);
export const readMemberAnswers: Reader<MemberAnswer[]> = reader(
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
export const readScheduleView: Reader<ScheduleView> = reader(scheduleView, 'a schedule');
export const readMaintenance: Reader<MaintenanceResult> = reader(
  maintenanceResultSchema.loose(),
  'the state of a maintenance',
);
export const readPasswordState: Reader<PasswordState> = reader(passwordStateSchema.loose(), 'the state of passwords');
export const readSnapshotResult: Reader<SnapshotCalls[SnapshotAction]['result']> = reader(
  z.looseObject({}).nullable(),
  'an answer about snapshots',
);
export const readScheduleViews: Reader<ScheduleView[]> = reader(z.array(scheduleView), 'a list of schedules');
export const readDomains: Reader<DomainsView> = reader(
  z.looseObject({
    settings: z.looseObject({}),
    localCa: textOrNull,
    domains: z.array(
      z.looseObject({ domain: z.string(), service: z.string(), certificate: certificateView.nullable() }),
    ),
  }),
  'a list of domains',
);
export const readStaging: Reader<StagingView | null> = reader(stagingViewSchema.nullable(), 'the progress of staging');
export const readRehearsalProgress: Reader<RehearsalProgress> = reader(
  rehearsalProgressSchema,
  'the state of a rehearsal',
);
export const readSecretsView: Reader<SecretsView> = reader(secretsViewSchema, 'a list of secrets');
export const readEnvNames: Reader<string[]> = reader(z.array(z.string()), 'a list of variables');
export const readNoteDigests: Reader<string[]> = reader(z.array(z.string()), 'a list of notes');
export const readRecipients: Reader<Recipient[]> = reader(z.array(recipientSchema), 'a list of host keys');
export const readPublishedFiles: Reader<string[] | null> = reader(z.array(z.string()).nullable(), 'a list of files');
export const readLabels: Reader<Labels> = reader(labels, "a node's labels");
export const readLabelsByNode: Reader<Record<string, Labels>> = reader(
  z.record(z.string(), labels),
  'a list of labels',
);
export const readStatusEndpoints: Reader<StatusEndpoints> = reader(
  z.looseObject({ cluster: z.looseObject({ leader: textOrNull }), nodes: endpoints.shape.nodes }),
  "the cluster's status",
);
export const readTargets: Reader<TargetNode[]> = reader(
  z.array(
    z.looseObject({
      nodeId: z.string(),
      role: z.string(),
      labels: labels.optional(),
      platform: platformSchema.optional(),
      pushBytesMax: z.number().optional(),
      outdatedFor9: z.string().nullish(),
    }),
  ),
  'a list of nodes',
);
export const readSurvey: Reader<Survey> = reader(
  z.looseObject({ nodes: endpoints.shape.nodes, services: z.array(serviceView) }),
  'a survey of the hosts',
);
export const readEndpoints: Reader<Endpoints> = reader(endpoints, 'a list of nodes');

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

export const readDiskUsage = (json: string, address: string): DiskUsage[] =>
  parseDocument(diskUsageSchema, 'the usage of disks', json, address).checked;

export const readRebootFacts = (json: string, address: string): RebootFacts =>
  parseDocument(rebootFactsSchema, 'the facts for a reboot', json, address).checked;

export const readNodeTraffic = (json: string, address: string): ServiceTraffic[] =>
  parseDocument(nodeTrafficSchema, "a node's figures", json, address).checked;

export const readHostTop = (json: string, address: string): HostTop =>
  parseDocument(hostTopSchema, "a host's history", json, address).checked;
