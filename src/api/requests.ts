/** Turns the messages of requests into the arguments of the ports. An invalid one throws ClusterError 'usage'. */
import { z } from 'zod';
import { nodeIdPattern } from '../base/address.ts';
import { checkHashPrefix } from '../base/build-hash.ts';
import { serviceOfId } from '../base/service-names.ts';
import type { ControlAction, StartRequest } from '../cluster/control/control-api.ts';
import { parseUpdateOptions } from '../cluster/control/update-options.ts';
import type { RequestedOptions } from '../cluster/update/options.ts';
import type { AdmitRequest, LocalAdmitRequest } from '../deploy/builds/api.ts';
import { type DeployRequest, deployRequestSchema } from '../deploy/service-api.ts';
import { ClusterError } from '../errors.ts';
import { labelsMax, readsAllFields, specPatterns } from '../release/service-spec.ts';
import {
  buildIdSchema,
  buildRequestSchema,
  type InstanceCommand,
  type InstanceCommands,
  instanceCommands,
  localBuildRequestSchema,
  runIdSchema,
  serviceNameSchema,
} from '../services/messages.ts';
import type { OneOffRequest } from '../services/one-off-protocol.ts';
import { maxSealedBytes } from '../services/secrets/format.ts';
import type { Identity } from './identity.ts';
import type { InstanceRequestMessage, UpdateRequestMessage } from './proto.ts';
import { checkHash, checkText, parseObject, parseRequest } from './request-checks.ts';
import { needAction } from './service-rights.ts';

const actions: readonly ControlAction[] = ['pause', 'resume', 'abort', 'revert'];
const maxOptionsLength = 16 * 1024;
const maxByLength = 256;
const maxWhyLength = 2000;
const defaultListLimit = 20;
const maxListLimit = 1000;
/** The longest requests carry all secrets of a service. */
export const maxLength = maxSealedBytes + 16 * 1024;

/**
 * Returns the name to record for an action. A node forwards the name that it received. Every other caller is named by
 * its certificate, which prevents impersonation.
 */
export function recordedBy(caller: Identity, by: string): string {
  checkText('by', by, maxByLength);
  if (caller.role === 'node' && by !== '') return by;
  const certified = `${caller.role}/${caller.name}`;
  return by === '' || by === certified ? certified : `${certified} (as ${by})`;
}

/** Options of an update; '' for none. */
export function optionsOf(json: string): RequestedOptions {
  return json === '' ? {} : parseUpdateOptions(parseObject('options', json, maxOptionsLength));
}

export function checkReason(why: string): void {
  checkText('why', why, maxWhyLength);
}

export function updateMessage({ buildHash = '', planHash = '', options, by }: StartRequest): UpdateRequestMessage {
  return { buildHash, planHash, optionsJson: options === undefined ? '' : JSON.stringify(options), by };
}

export function parseUpdate(request: UpdateRequestMessage, caller: Identity): StartRequest {
  if (request.buildHash !== '') checkHash(request.buildHash);
  if (request.planHash !== '') checkHashPrefix(request.planHash, 'the hash of a plan');
  return {
    ...(request.buildHash === '' ? {} : { buildHash: request.buildHash }),
    ...(request.planHash === '' ? {} : { planHash: request.planHash }),
    options: optionsOf(request.optionsJson),
    by: recordedBy(caller, request.by),
  };
}

export function actionOf(text: string): ControlAction {
  const action = actions.find((one) => one === text);
  if (action === undefined) {
    throw new ClusterError('usage', 'invalid action', {
      seen: JSON.stringify(text.slice(0, 40)),
      wanted: actions.join(', '),
    });
  }
  return action;
}

export function listLimit(limit: number): number {
  return limit === 0 ? defaultListLimit : Math.min(limit, maxListLimit);
}

/** The certificate decides the caller's name and rights. Also throws ClusterError 'denied'. */
export function parseDeployment(json: string, caller: Identity): DeployRequest {
  const { clientProtocol = 0, ...request } = parseRequest(json, deployRequestSchema, 'deployment', maxLength);
  needAction(caller, request);
  // Without `canary`, `canaryMs` would be ignored and all hosts would change.
  if (request.options?.canaryMs && request.options.canaryShare === undefined) request.options.canary = true;
  return {
    ...request,
    by: recordedBy(caller, request.by),
    isOperator: caller.role === 'operator',
    ...(!readsAllFields(clientProtocol) && { isOlderClient: true }),
  };
}

const clientSchema = z.object({ clientProtocol: z.int().optional() });

/** A build needs the right to deploy. Also throws ClusterError 'denied'. */
export function parseBuild(json: string, caller: Identity): AdmitRequest {
  const request = parseRequest(json, buildRequestSchema, 'build', maxLength);
  const { clientProtocol = 0 } = parseRequest(json, clientSchema, 'build', maxLength);
  needAction(caller, { service: request.spec.name, action: 'deploy', by: '' });
  return {
    ...request,
    isOperator: caller.role === 'operator',
    ...(!readsAllFields(clientProtocol) && { isOlderClient: true }),
  };
}

/** Throws like `parseBuild`. */
export function parseLocalBuild(json: string, caller: Identity): LocalAdmitRequest {
  const request = parseRequest(json, localBuildRequestSchema, 'build', maxLength);
  needAction(caller, { service: request.spec.name, action: 'deploy', by: '' });
  return { ...request, isOperator: caller.role === 'operator' };
}

/** The first message of RunBuild. */
export const buildTicketSchema = z.object({
  service: serviceNameSchema,
  id: buildIdSchema,
  mayRepeat: z.boolean().exactOptional(),
});

const labelKey = z.string().regex(specPatterns.labelKey);
const labelValue = z.string().regex(specPatterns.labelValue);

export const recipientsSchema = z.object({
  service: serviceNameSchema,
  hosts: z
    .object({
      names: z.array(z.string().regex(specPatterns.nodeId)),
      roles: z.array(z.enum(['voter', 'worker'])),
      labels: z.array(z.record(labelKey, labelValue)).exactOptional(),
    })
    .exactOptional(),
});

export const labelChangeSchema = z.object({
  nodeId: z.string().regex(nodeIdPattern),
  // One request can replace every label of a node.
  changes: z
    .record(labelKey, labelValue.nullable())
    .refine((changes) => Object.keys(changes).length <= 2 * labelsMax, `at most ${2 * labelsMax} changes`),
});

export const isCommand = (name: string): name is InstanceCommand => Object.hasOwn(instanceCommands, name);

/** Reads a command of the leader. */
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
  const request = parseRequest<object>(json, instanceCommands[command].request, command, maxLength);
  if ('updateId' in request && serviceOfId(String(request.updateId)) !== message.service) {
    throw new ClusterError('usage', 'invalid deployment ID', {
      seen: JSON.stringify(request.updateId),
      wanted: `a deployment of ${message.service}`,
    });
  }
  return { command, request };
}

const cells = z.int().min(1).max(65_535);
export const windowSizeSchema = z.object({ rows: cells, columns: cells });
const withoutNul = z.string().refine((text) => !text.includes('\0'), 'no NUL character');

/** Linux accepts no longer argument, and a command on a terminal becomes one. */
export const oneOffLengthMax = 128 * 1024;
const oneOffArgv = z.array(withoutNul).min(1);
const oneOffOptions = z.object({
  service: serviceNameSchema,
  detach: z.boolean().exactOptional(),
  terminal: windowSizeSchema.extend({ term: withoutNul }).exactOptional(),
});
export const oneOffSchema: z.ZodType<OneOffRequest> = z.union([
  z.strictObject({ service: serviceNameSchema, stop: runIdSchema }),
  oneOffOptions.extend({ argv: oneOffArgv }),
  oneOffOptions
    .extend({ outsideArgv: oneOffArgv })
    .transform(({ outsideArgv, ...options }) => ({ ...options, argv: outsideArgv, outside: true })),
  oneOffOptions
    .extend({ directArgv: oneOffArgv })
    .transform(({ directArgv, ...options }) => ({ ...options, argv: directArgv, direct: true })),
  oneOffOptions
    .omit({ detach: true })
    .extend({
      copyArgv: oneOffArgv,
      onCopy: runIdSchema,
      outside: z.boolean().exactOptional(),
      direct: z.boolean().exactOptional(),
    })
    .transform(({ copyArgv, ...options }) => ({ ...options, argv: copyArgv })),
]);
