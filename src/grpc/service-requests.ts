/** The schemas of requests about services. The handlers and the audit log read a request with the same schema. */
import { z } from 'zod';
import { addressPattern } from '../base/address.ts';
import { isBuildHash, isHashPrefix } from '../base/build-hash.ts';
import { isServiceName, serviceNameRule, serviceOfId } from '../base/service-names.ts';
import { ClusterError } from '../errors.ts';
import type { InstanceCommand, InstanceCommands } from '../ports/services.ts';
import { specPatterns } from '../release/service-spec.ts';
import type { InstanceRequestMessage } from './proto.ts';
import { nodeIdPattern, parseRequest } from './request-checks.ts';

export const maxLogLines = 10_000;
export const maxCursorLength = 4096;
/** The longest request lists the `requires` of a release. */
const maxCommandLength = 256 * 1024;

const service = z.string().refine(isServiceName, serviceNameRule);
const release = z.string().refine(isBuildHash, '64 lower-case hex digits');
const count = z.int().nonnegative();
/** A timer with a longer delay would fire at once. */
const durationMs = z
  .number()
  .nonnegative()
  .max(2 ** 31 - 1);
const fenced = z.object({ updateId: z.string().max(100), epoch: count });

/** It drops `isOperator`, which only the caller's certificate decides. */
export const deployRequestSchema = z
  .object({
    service,
    action: z.enum(['deploy', 'rollback', 'restart', 'stop', 'start', 'remove']),
    release: z.string().min(1).max(200).exactOptional(),
    // An unknown option is refused, because the caller relies on its effect.
    options: z
      .strictObject({
        onFailure: z.enum(['abort', 'revert']).exactOptional(),
        canary: z.boolean().exactOptional(),
        canaryMs: count.exactOptional(),
        again: z.boolean().exactOptional(),
      })
      .exactOptional(),
    planHash: z.string().refine(isHashPrefix, '8 to 64 lower-case hex digits').exactOptional(),
    by: z.string(),
  })
  .refine((request) => request.action !== 'deploy' || isBuildHash(request.release), {
    path: ['release'],
    message: 'the buildHash of a pushed release',
  });

export const logQuerySchema = z.object({
  service,
  release: release.exactOptional(),
  sinceMs: z.number().nonnegative().max(Number.MAX_SAFE_INTEGER).exactOptional(),
  cursor: z
    .string()
    .max(maxCursorLength)
    .regex(/^\P{Cc}*$/u, 'no control characters')
    .exactOptional(),
  limit: count.max(maxLogLines),
});

const commandSchemas: { [C in InstanceCommand]: z.ZodType<InstanceCommands[C]['request']> } = {
  report: z.object({}),
  facts: z.object({ requires: z.array(z.string().regex(specPatterns.variable)) }),
  inspect: z.object({ release }),
  stage: z.object({
    release,
    from: z.object({ nodeId: z.string().regex(nodeIdPattern), address: z.string().max(300).regex(addressPattern) }),
    timeoutMs: durationMs,
  }),
  hold: fenced.extend({ held: z.boolean() }),
  activate: fenced.extend({
    release,
    trialMs: durationMs,
    healthTimeoutMs: durationMs,
    bootsMax: z.int().min(1).max(100),
  }),
  commit: fenced.extend({ incarnation: z.string().max(200) }),
  rollback: fenced,
  operate: fenced.extend({ action: z.enum(['restart', 'stop', 'start']) }),
  remove: z.object({ epoch: count }),
};

const isCommand = (name: string): name is InstanceCommand => Object.hasOwn(commandSchemas, name);

/** Reads a command of the leader. Throws ClusterError 'usage'. */
export function parseCommand(message: InstanceRequestMessage): {
  command: InstanceCommand;
  request: InstanceCommands[InstanceCommand]['request'];
} {
  const { command, json } = message;
  if (!isCommand(command)) {
    throw new ClusterError('usage', 'unknown service command', {
      seen: JSON.stringify(command.slice(0, 40)),
      wanted: Object.keys(commandSchemas).join(', '),
    });
  }
  const request = parseRequest<object>(json, commandSchemas[command], command, maxCommandLength);
  if ('updateId' in request && serviceOfId(String(request.updateId)) !== message.service) {
    throw new ClusterError('usage', 'invalid deployment ID', {
      seen: JSON.stringify(request.updateId),
      wanted: `a deployment of ${message.service}`,
    });
  }
  return { command, request };
}
