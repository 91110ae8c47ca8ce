/** The schemas of requests about services. The handlers and the audit log read a request with the same schema. */
import { z } from 'zod';
import { nodeIdPattern } from '../base/address.ts';
import { serviceOfId } from '../base/service-names.ts';
import { ClusterError } from '../errors.ts';
import { labelsMax, specPatterns } from '../release/service-spec.ts';
import {
  type InstanceCommand,
  type InstanceCommands,
  instanceCommands,
  serviceNameSchema,
} from '../services/messages.ts';
import { maxSealedBytes } from '../services/secrets/format.ts';
import type { InstanceRequestMessage } from './proto.ts';
import { parseRequest } from './request-checks.ts';

/** The longest requests carry all secrets of a service. */
export const maxRequestLength = maxSealedBytes + 16 * 1024;

const labelKey = z.string().regex(specPatterns.labelKey);
const labelValue = z.string().regex(specPatterns.labelValue);

export const recipientsRequestSchema = z.object({
  service: serviceNameSchema,
  hosts: z
    .object({
      names: z.array(z.string().regex(specPatterns.nodeId)),
      roles: z.array(z.enum(['voter', 'worker'])),
      labels: z.array(z.record(labelKey, labelValue)).exactOptional(),
    })
    .exactOptional(),
});

export const labelRequestSchema = z.object({
  nodeId: z.string().regex(nodeIdPattern),
  // One request can replace every label of a node.
  changes: z
    .record(labelKey, labelValue.nullable())
    .refine((changes) => Object.keys(changes).length <= 2 * labelsMax, `at most ${2 * labelsMax} changes`),
});

export const isCommand = (name: string): name is InstanceCommand => Object.hasOwn(instanceCommands, name);

/** Reads a command of the leader. Throws ClusterError 'usage'. */
export function parseCommand(message: InstanceRequestMessage): {
  command: InstanceCommand;
  request: InstanceCommands[InstanceCommand]['request'];
} {
  const { command, json } = message;
  if (!isCommand(command)) {
    throw new ClusterError('usage', 'unknown service command', {
      seen: JSON.stringify(command.slice(0, 40)),
      wanted: Object.keys(instanceCommands).join(', '),
    });
  }
  const request = parseRequest<object>(json, instanceCommands[command].request, command, maxRequestLength);
  if ('updateId' in request && serviceOfId(String(request.updateId)) !== message.service) {
    throw new ClusterError('usage', 'invalid deployment ID', {
      seen: JSON.stringify(request.updateId),
      wanted: `a deployment of ${message.service}`,
    });
  }
  return { command, request };
}
