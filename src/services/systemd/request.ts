/** The requests in a service's queue. Root treats each one as untrusted. */
import { parseFields, requestFields } from '../../host/managers/systemd/helper-request.ts';
import type { HostRequest } from '../service-host.ts';

/** 'variables' asks for the names, never the values, that the service's environment file sets. */
export type QueueRequest = HostRequest | { verb: 'variables' };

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
};

const isVerb = (value: unknown): boolean => typeof value === 'string' && Object.hasOwn(fieldsOfVerb, value);

/** Returns the request, or the reason why it is invalid. */
export function parseQueueRequest(text: string): QueueRequest | string {
  const request = parseFields(text, { ...requestFields, verb: isVerb }) as QueueRequest | string;
  if (typeof request === 'string') return request;
  const wanted = ['verb', ...fieldsOfVerb[request.verb]];
  const exact = Object.keys(request).length === wanted.length && wanted.every((name) => name in request);
  return exact ? request : `it must have exactly these fields: ${wanted.join(', ')}`;
}
