/** Validates the daemon's requests for a service, for root's queue and for the service supervisor. Builtins only. */

import { isBuildHash } from '../../../base/build-hash.ts';
import { isPartName } from '../../../base/service-names.ts';
import { isCount } from '../../../base/strict-fields.ts';
import type { JobKind } from '../../../ports/services.ts';
import { isFloor } from '../../../release/floor.ts';
import { oneOf, shaped } from '../../../release/service-spec.ts';
import { assignmentFields } from '../../../services/assignment.ts';
import { type DataLayout, isDataLayout } from '../../../services/data-layout.ts';
import { isOutcomes, isTally } from '../../../services/errors.ts';
import { isJobKind, isRunId } from '../../../services/job.ts';
import type { SecretCommands, SiteCommands } from '../../../services/messages.ts';
import {
  isPublicKey,
  isRevision,
  isSealedSecret,
  isSealedSecrets,
  isSecretName,
  maxSealedBytes,
} from '../../../services/secrets/format.ts';
import type { HostRequest, Upstream } from '../../../services/service-host.ts';
import { isNodeId, isPeerCertificate, isSite } from '../../../services/site.ts';
import { isSnapshotTask } from '../../../services/snapshots/format.ts';
import { parseFields, requestBytesMax, requestFields } from '../../commands/helper-request.ts';
import { upstreamNames } from '../../proxy/maps.ts';

type Commands = SecretCommands & SiteCommands;
type CommandRequest = { [C in keyof Commands]: { verb: C } & Commands[C]['request'] }[keyof Commands];

/**
 * 'variables' asks for the names, never the values, that the environment file sets. 'data' lists the data directories.
 * 'written' counts files that a release has written under `writable`.
 * 'left-data' names the directories whose files the next release would not see.
 * 'proxy' asks why the proxy cannot run. 'prepare-checks' lets the `quorum` commands of a release run for an adopted unit.
 */
export type QueueRequest =
  | HostRequest
  | CommandRequest
  | { verb: 'proxy' }
  | { verb: 'probe-image'; network?: true }
  | { verb: 'streams'; upstream: Upstream }
  | { verb: 'variables' }
  | { verb: 'data' }
  | { verb: 'written'; release: string }
  | { verb: 'local-copies'; withNext: boolean }
  | { verb: 'left-data'; release: string; next: DataLayout }
  | { verb: 'prepare-checks'; release: string }
  | { verb: 'run'; id: string }
  | { verb: 'snapshot-task'; id: string }
  | { verb: 'job'; updateId: string; kind: JobKind };

/** 40 certificates with their keys, and the names of 1,000 nodes. */
const siteBytesMax = 1 << 20;
export const queueRequestBytesMax = Math.max(maxSealedBytes, siteBytesMax) + requestBytesMax;

export interface VariablesAnswer {
  names: string[];
  problem: string;
}

type Verb = QueueRequest['verb'];
type FieldOf<V extends Verb> = keyof (QueueRequest & { verb: V });

const fenced = ['updateId', 'epoch'] as const;
const fieldsOfChange: { [V in HostRequest['verb']]: readonly FieldOf<V>[] } = {
  import: ['release'],
  assets: [],
  activate: [...fenced, 'release', 'trialMs', 'healthTimeoutMs', 'bootsMax'],
  commit: [...fenced, 'incarnation'],
  rollback: fenced,
  restart: fenced,
  stop: fenced,
  start: fenced,
  assign: ['epoch', 'sequence', 'node', 'singletons'],
  floor: ['below'],
  seal: ['move', 'to'],
  unseal: ['move'],
  'query-baseline': ['release'],
  'check-data': [],
  'check-overlays': [],
  'add-passwords': [],
  'withdraw-passwords': [],
  remove: [],
  'start-beside': [...fenced, 'release', 'bootsMax'],
  'stop-beside': fenced,
  share: [...fenced, 'incarnation', 'percent'],
  'start-job': [...fenced, 'kind', 'release', 'secrets'],
  'stop-job': [...fenced, 'kind'],
  'start-run': ['id', 'schedule', 'timeoutMs'],
  'start-one-off': ['id'],
  'stop-run': ['id'],
  'start-build': ['id', 'secrets', 'names', 'timeoutMs'],
  'stop-build': ['id'],
  'reuse-install': [],
  'start-snapshot-task': ['id', 'task'],
  'stop-snapshot-task': ['id'],
};
export const fieldsOfVerb: Record<Verb, readonly string[]> = {
  ...fieldsOfChange,
  variables: [],
  data: [],
  written: ['release'],
  'local-copies': ['withNext'],
  'left-data': ['release', 'next'],
  'prepare-checks': ['release'],
  job: ['updateId', 'kind'],
  run: ['id'],
  'snapshot-task': ['id'],
  proxy: [],
  'probe-image': [],
  streams: ['upstream'],
  site: ['site'],
  shareCertificates: ['publicKey'],
  peerCertificate: ['peer'],
  hostKey: [],
  storeSecrets: ['sealed'],
  shareSecrets: ['sealed', 'publicKey'],
  shareSnapshotKeys: ['keys', 'publicKey'],
};
const optionalFields: Partial<typeof fieldsOfVerb> = {
  assets: ['release', 'lackBytes'],
  activate: ['secrets', 'beside', 'leavesOverlays', 'judge', 'before', 'usual'],
  share: ['judge', 'before', 'usual'],
  'probe-image': ['network'],
  restart: ['process', 'beside'],
  'start-beside': ['secrets', 'fresh'],
  'stop-beside': ['cause'],
  assign: ['members', 'onlyWeb'],
  remove: ['keepData'],
  'check-data': ['acceptEmpty'],
  'check-overlays': ['healthy'],
  'start-one-off': ['outside', 'usesNoPassword'],
  'start-build': ['memoryBytes'],
};

const fields = {
  ...requestFields,
  ...assignmentFields,
  verb: (value: unknown) => typeof value === 'string' && Object.hasOwn(fieldsOfVerb, value),
  kind: isJobKind,
  process: isPartName,
  id: isRunId,
  move: isRunId,
  to: isNodeId,
  schedule: isPartName,
  timeoutMs: isCount,
  memoryBytes: isCount,
  lackBytes: isCount,
  secrets: isRevision,
  names: (value: unknown) => Array.isArray(value) && value.every(isSecretName),
  sealed: isSealedSecrets,
  publicKey: isPublicKey,
  keys: isSealedSecret,
  task: isSnapshotTask,
  site: isSite,
  next: isDataLayout,
  upstream: (value: unknown) => upstreamNames.some((name) => name === value),
  peer: isPeerCertificate,
  beside: requestFields.incarnation,
  fresh: (value: unknown) => typeof value === 'boolean',
  cause: (value: unknown) => value === 'boots' || value === 'healthy-deadline' || value === 'errors',
  percent: (value: unknown) => isCount(value) && value < 100,
  judge: (value: unknown) => value === true,
  network: (value: unknown) => value === true,
  outside: (value: unknown) => value === true,
  usesNoPassword: (value: unknown) => value === true,
  acceptEmpty: (value: unknown) => value === true,
  leavesOverlays: (value: unknown) => value === true,
  healthy: shaped({ release: isBuildHash, secrets: isRevision, onlyWeb: oneOf(true, false), wallMs: isCount }),
  before: isTally,
  usual: isOutcomes,
  below: isFloor,
  keepData: (value: unknown) => typeof value === 'boolean',
  withNext: (value: unknown) => typeof value === 'boolean',
};

/** Root treats each request as untrusted. Returns the request, or the reason why it is invalid. */
export function parseQueueRequest(text: string): QueueRequest | string {
  const request = parseFields(text, fields) as QueueRequest | string;
  if (typeof request === 'string') return request;
  const wanted = ['verb', ...fieldsOfVerb[request.verb]];
  const given = Object.keys(request).filter((name) => !optionalFields[request.verb]?.includes(name));
  const exact = given.length === wanted.length && wanted.every((name) => name in request);
  return exact ? request : `it must have exactly these fields: ${wanted.join(', ')}`;
}

/** Drops unknown fields first, because the service supervisor outlives updates of the daemon. Returns null if invalid. */
export function parseHostRequest(value: Record<string, unknown>): HostRequest | null {
  const verb = value.verb as Verb;
  if (!Object.hasOwn(fieldsOfChange, verb)) return null;
  const known = ['verb', ...fieldsOfVerb[verb], ...(optionalFields[verb] ?? [])];
  const request = parseQueueRequest(JSON.stringify(Object.fromEntries(known.map((name) => [name, value[name]]))));
  return typeof request === 'string' ? null : (request as HostRequest);
}
