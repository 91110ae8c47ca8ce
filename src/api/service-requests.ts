/** The schemas of requests about services. The handlers and the audit log read a request with the same schema. */
import { z } from 'zod';
import { addressPattern } from '../base/address.ts';
import { isBuildHash, isHashPrefix } from '../base/build-hash.ts';
import { isServiceName, serviceNameRule, serviceOfId } from '../base/service-names.ts';
import { ClusterError } from '../errors.ts';
import {
  type InstanceCommand,
  type InstanceCommands,
  maxCompared,
  type SealedSecret,
  type SealedSecrets,
} from '../ports/services.ts';
import { labelsMax, specPatterns } from '../release/service-spec.ts';
import {
  isPublicKey,
  isRevision,
  isSealedSecret,
  isSealedSecrets,
  isSecretName,
  maxSealedBytes,
  maxSecrets,
} from '../services/secrets/format.ts';
import type { InstanceRequestMessage } from './proto.ts';
import { nodeIdPattern, parseRequest } from './request-checks.ts';

export const maxLogLines = 10_000;
export const maxCursorLength = 4096;
/** The longest requests carry all secrets of a service. */
export const maxRequestLength = maxSealedBytes + 16 * 1024;

const service = z.string().refine(isServiceName, serviceNameRule);
const release = z.string().refine(isBuildHash, '64 lower-case hex digits');
const count = z.int().nonnegative();
/** A timer with a longer delay would fire at once. */
const durationMs = z
  .number()
  .nonnegative()
  .max(2 ** 31 - 1);
const fenced = z.object({ updateId: z.string().max(100), epoch: count });
const kind = z.enum(['releaseCommand', 'afterCommand']);
const sealed = z.custom<SealedSecrets>(isSealedSecrets, 'encrypted secrets');
const labelKey = z.string().regex(specPatterns.labelKey);
const labelValue = z.string().regex(specPatterns.labelValue);

export const revision = z.custom<string>(isRevision, 'a revision of secrets');
export const publicKey = z.custom<string>(isPublicKey, "a host's public key");
export const secretName = z.string().refine(isSecretName, 'the name of a variable');

/** It drops `isOperator`, which only the caller's certificate decides. */
export const deployRequestSchema = z
  .object({
    service,
    action: z.enum(['deploy', 'rollback', 'restart', 'stop', 'start', 'remove', 'secrets']),
    release: z.string().min(1).max(200).exactOptional(),
    secrets: z
      .object({
        set: z.array(z.custom<SealedSecret>(isSealedSecret, 'an encrypted secret')).max(maxSecrets),
        remove: z.array(secretName).max(maxSecrets),
      })
      .exactOptional(),
    // An unknown option is refused, because the caller relies on its effect.
    options: z
      .strictObject({
        onFailure: z.enum(['abort', 'revert']).exactOptional(),
        canary: z.boolean().exactOptional(),
        canaryMs: count.exactOptional(),
        again: z.boolean().exactOptional(),
        answer: z.enum(['done', 'again']).exactOptional(),
        keepData: z.boolean().exactOptional(),
        acceptOld: z.boolean().exactOptional(),
      })
      .exactOptional(),
    planHash: z.string().refine(isHashPrefix, '8 to 64 lower-case hex digits').exactOptional(),
    by: z.string(),
  })
  .refine(
    ({ action, release, options }) =>
      action !== 'deploy' || (release === undefined ? options?.answer !== undefined : isBuildHash(release)),
    {
      path: ['release'],
      message: 'the buildHash of a pushed release',
    },
  )
  .refine(({ action, secrets }) => (action === 'secrets') === (secrets !== undefined), {
    path: ['secrets'],
    message: "required for the action 'secrets', and not allowed for others",
  })
  // Only operators change secrets, so no other role can accept old ones.
  .refine(({ action, options }) => action === 'secrets' || options?.acceptOld === undefined, {
    path: ['options', 'acceptOld'],
    message: "allowed only for the action 'secrets'",
  });

export const recipientsRequestSchema = z.object({
  service,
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
  facts: z.object({
    requires: z.array(z.string().regex(specPatterns.variable)),
    withData: z.boolean().exactOptional(),
  }),
  inspect: z.object({ release, compareWith: z.array(release).max(maxCompared).exactOptional() }),
  stage: z.object({
    release,
    from: z.object({ nodeId: z.string().regex(nodeIdPattern), address: z.string().max(300).regex(addressPattern) }),
    timeoutMs: durationMs,
    builtAt: z.string().max(40).exactOptional(),
  }),
  hold: fenced.extend({ held: z.boolean(), drainMs: durationMs.exactOptional() }),
  lastResort: z.object({ epoch: count, on: z.boolean() }),
  startJob: fenced.extend({ kind, release, secrets: revision }),
  stopJob: fenced.extend({ kind }),
  job: z.object({ updateId: fenced.shape.updateId, kind }),
  hostKey: z.object({}),
  storeSecrets: z.object({ epoch: count, sealed }),
  shareSecrets: z.object({ epoch: count, sealed, publicKey }),
  activate: fenced.extend({
    release,
    trialMs: durationMs,
    healthTimeoutMs: durationMs,
    bootsMax: z.int().min(1).max(100),
    secrets: revision.exactOptional(),
  }),
  commit: fenced.extend({ incarnation: z.string().max(200) }),
  rollback: fenced,
  operate: fenced.extend({ action: z.enum(['restart', 'stop', 'start']) }),
  remove: z.object({ epoch: count, keepData: z.boolean().exactOptional() }),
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
  const request = parseRequest<object>(json, commandSchemas[command], command, maxRequestLength);
  if ('updateId' in request && serviceOfId(String(request.updateId)) !== message.service) {
    throw new ClusterError('usage', 'invalid deployment ID', {
      seen: JSON.stringify(request.updateId),
      wanted: `a deployment of ${message.service}`,
    });
  }
  return { command, request };
}
