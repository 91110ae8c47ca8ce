/** The requests in a service's queue. Root treats each one as untrusted. */
import { parseFields, requestBytesMax, requestFields } from '../../host/managers/systemd/helper-request.ts';
import type { JobKind } from '../../ports/services.ts';
import { isJobKind } from '../guard/jobs.ts';
import type { SecretCommands } from '../messages.ts';
import { isPublicKey, isRevision, isSealedSecrets, maxSealedBytes } from '../secrets/format.ts';
import type { HostRequest } from '../service-host.ts';

type SecretRequest = { [C in keyof SecretCommands]: { verb: C } & SecretCommands[C]['request'] }[keyof SecretCommands];

/** 'variables' asks for the names, never the values, that the environment file sets. 'data' lists the data directories. */
export type QueueRequest =
  | HostRequest
  | SecretRequest
  | { verb: 'variables' }
  | { verb: 'data' }
  | { verb: 'job'; updateId: string; kind: JobKind };

export const queueRequestBytesMax = maxSealedBytes + requestBytesMax;

export interface VariablesAnswer {
  names: string[];
  problem: string;
}

const fenced = ['updateId', 'epoch'];
const fieldsOfVerb: Record<QueueRequest['verb'], string[]> = {
  import: ['release'],
  activate: [...fenced, 'release', 'trialMs', 'healthTimeoutMs', 'bootsMax'],
  commit: [...fenced, 'incarnation'],
  rollback: fenced,
  restart: fenced,
  stop: fenced,
  start: fenced,
  remove: [],
  variables: [],
  data: [],
  'start-job': [...fenced, 'kind', 'release', 'secrets'],
  'stop-job': [...fenced, 'kind'],
  job: ['updateId', 'kind'],
  hostKey: [],
  storeSecrets: ['sealed'],
  shareSecrets: ['sealed', 'publicKey'],
};
const optionalFields: Partial<typeof fieldsOfVerb> = { activate: ['secrets'], remove: ['keepData'] };

const fields = {
  ...requestFields,
  verb: (value: unknown) => typeof value === 'string' && Object.hasOwn(fieldsOfVerb, value),
  kind: isJobKind,
  secrets: isRevision,
  sealed: isSealedSecrets,
  publicKey: isPublicKey,
  keepData: (value: unknown) => typeof value === 'boolean',
};

/** Returns the request, or the reason why it is invalid. */
export function parseQueueRequest(text: string): QueueRequest | string {
  const request = parseFields(text, fields) as QueueRequest | string;
  if (typeof request === 'string') return request;
  const wanted = ['verb', ...fieldsOfVerb[request.verb]];
  const given = Object.keys(request).filter((name) => !optionalFields[request.verb]?.includes(name));
  const exact = given.length === wanted.length && wanted.every((name) => name in request);
  return exact ? request : `it must have exactly these fields: ${wanted.join(', ')}`;
}
