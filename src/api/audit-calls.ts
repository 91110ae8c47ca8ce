/**
 * The server's first interceptor. It writes every change and every refusal to the node's audit log. The descriptions of
 * changes never contain an environment, an input or a secret.
 */
import { randomBytes } from 'node:crypto';
import {
  ResponderBuilder,
  ServerInterceptingCall,
  type ServerInterceptingCallInterface,
  type ServerInterceptor,
  ServerListenerBuilder,
  status,
} from '@grpc/grpc-js';
import { parseAs } from '../base/parse-as.ts';
import { memberRequestSchema, sessionRequestSchema } from '../cluster/members/client-requests.ts';
import { leaveRequestSchema, readvertiseRequestSchema, renewRequestSchema } from '../cluster/members/node-requests.ts';
import { notificationRequestSchema } from '../cluster/notifications/request.ts';
import { deployRequestSchema } from '../deploy/service-api.ts';
import type { ErrorCode } from '../errors.ts';
import type { Audit } from '../host/audit/audit.ts';
import type { AuditEvent } from '../host/audit/line.ts';
import { redactCommand } from '../host/audit/secrets.ts';
import { isNodeCommand } from '../host/tasks/request.ts';
import type { SealedSecret, SealedSecrets } from '../ports/services.ts';
import { fromStatus, toStatus } from './errors.ts';
import { fingerprintOf, identityOfAltName } from './identity.ts';
import { attachPath } from './node-rights.ts';
import {
  type ApproveRequestMessage,
  agentServiceName,
  type ControlRequestMessage,
  type CreateServiceRequestMessage,
  clusterServiceName,
  type DocumentMessage,
  type DrainRequestMessage,
  type InstanceRequestMessage,
  type QuarantineRequestMessage,
  type TaskRequestMessage,
  type TransferChunkMessage,
  type UpdateRequestMessage,
  workerServiceName,
} from './proto.ts';
import { labelRequestSchema, parseCommand } from './service-requests.ts';

/** The result in the last message of a task or transfer. */
interface FinalMessage {
  status?: { exitCode?: number; signal?: string; spawnError?: string };
  end?: { exitCode?: number };
}

type Caller = Pick<AuditEvent, 'who' | 'fingerprint' | 'peer' | 'method'>;

function callerOf(call: ServerInterceptingCallInterface, path: string): Caller {
  const peerCertificate = call.getAuthContext().sslPeerCertificate;
  const identity = identityOfAltName(peerCertificate?.subjectaltname);
  return {
    who: identity === null ? '' : `${identity.role}/${identity.name}`,
    fingerprint: fingerprintOf(peerCertificate),
    peer: call.getPeer(),
    method: path.slice(path.lastIndexOf('/') + 1),
  };
}

/** Audits one call: its start, if it changes something, and its outcome. */
function auditCall(audit: Audit, path: string, call: ServerInterceptingCallInterface) {
  const caller = callerOf(call, path);
  let received = false;
  /** The call's change; null if it changes nothing or its first message has not arrived. */
  let begun: AuditEvent | null = null;
  let ended = false;
  let result = 'done';

  // A call that fails before its first message exceeded a quota. A voter that cannot accept workers yet is not refusing
  // the caller.
  const isRefusal = (code: ErrorCode): boolean => code === 'denied' || (!received && path !== attachPath);
  return {
    /**
     * Returns null if the call may proceed immediately. Otherwise the call waits for the promise, and fails if it
     * rejects.
     */
    onRequest(message: unknown): Promise<void> | null {
      if (received) return null;
      received = true;
      const change = changeOf(path, message);
      if (change === null) return null;
      begun = { ...caller, what: change.what, outcome: 'begun', call: randomBytes(6).toString('hex') };
      // The leader's commands never wait for the audit log: no operator is present to free disk space, and a node on
      // trial needs its commit.
      if (!caller.who.startsWith('node/') && change.stopsOrRollsBack !== true) return audit.write(begun);
      audit.note(begun);
      return null;
    },
    onResponse({ status: task, end }: FinalMessage): void {
      const exitCode = task?.exitCode ?? end?.exitCode ?? 0;
      if (exitCode !== 0) result = `exit ${exitCode}`;
      if (task?.signal || task?.spawnError) result = task.signal || task.spawnError || result;
    },
    end(outcome: { code?: number | null; details?: string | null }): void {
      if (ended) return;
      ended = true;
      const error = outcome.code === status.OK ? null : fromStatus({ details: '', ...outcome }, caller.peer);
      const how = error === null ? { outcome: result } : { outcome: error.code, why: error.message };
      if (begun !== null) audit.note({ ...begun, ...how });
      else if (error !== null && isRefusal(error.code)) audit.refusal({ ...caller, what: '', ...how });
    },
    /** The caller cancelled or disconnected. */
    cancel(): void {
      if (begun !== null && !ended) audit.note({ ...begun, outcome: 'cancelled' });
      ended = true;
    },
    /** Skips the outcome of a call that was refused because the audit log is not writable. */
    forget(): void {
      ended = true;
    },
  };
}

export function auditingInterceptor(audit: Audit): ServerInterceptor {
  return (method, call) => {
    const audited = auditCall(audit, method.path, call);
    const listener = new ServerListenerBuilder()
      .withOnReceiveMessage((message, next) => {
        const written = audited.onRequest(message);
        if (written === null) return next(message);
        written.then(
          () => next(message),
          (thrown: unknown) => {
            audited.forget();
            call.sendStatus(toStatus(thrown));
          },
        );
      })
      // Runs at the end of every call, regardless of its outcome.
      .withOnCancel(audited.cancel)
      .build();
    const responder = new ResponderBuilder()
      .withStart((next) => next(listener))
      .withSendMessage((message, next) => {
        audited.onResponse(message as FinalMessage);
        next(message);
      })
      .withSendStatus((outcome, next) => {
        audited.end(outcome);
        next(outcome);
      })
      .build();
    return new ServerInterceptingCall(call, responder);
  };
}

export interface Change {
  what: string;
  /** The call stops something or rolls back, so it never waits for the audit log. */
  stopsOrRollsBack?: boolean;
}

/** null: this message changes nothing. */
type Describe = (message: never) => Change | null;

const reasonSuffix = (why: string): string => (why === '' ? '' : `: ${why}`);

function describeTask({ argv }: TaskRequestMessage): Change | null {
  const command = isNodeCommand(argv) ? argv[2] : undefined;
  if (command === 'status' || command === 'rehearse') return null;
  return { what: redactCommand(argv), stopsOrRollsBack: command === 'rollback' };
}

function describeMemberChange({ json }: DocumentMessage): Change | null {
  const parsed = parseAs(json, memberRequestSchema);
  if ('problem' in parsed) return { what: 'invalid membership request' };
  const asked = parsed.value;
  switch (asked.do) {
    case 'remove':
      return { what: `remove ${asked.node}${asked.dead ? ', dead' : ''}` };
    case 'revoke':
      return { what: `revoke ${asked.who}${reasonSuffix(asked.why)}` };
    case 'certify': {
      const scope = asked.services === undefined ? '' : `, services ${asked.services.join(' ')}`;
      return { what: `issue a certificate for ${asked.role}/${asked.name}, ${asked.days} days${scope}` };
    }
    case 'change-cas':
      return { what: `CA rotation: ${asked.step}` };
    case 'list-tokens':
      return null;
    case 'revoke-token':
      return { what: `revoke token ${asked.id}` };
    case 'create-token':
      return { what: `create a token for ${asked.uses} ${asked.role}, ${asked.node ?? 'any name'}, ${asked.ttlMs} ms` };
  }
}

/** Omits the address and the secret, because either may grant access to another system. */
function describeNotificationChange({ json }: DocumentMessage): Change | null {
  const parsed = parseAs(json, notificationRequestSchema);
  if ('problem' in parsed) return { what: 'invalid notification request' };
  const wanted = parsed.value;
  return wanted.do === 'list' ? null : { what: `notifications: ${wanted.do} ${wanted.name}` };
}

/** Most requests from nodes are queries, which change nothing. */
function describeNodeRequest({ json }: DocumentMessage): Change | null {
  const moves = parseAs(json, readvertiseRequestSchema);
  if ('value' in moves) return { what: `change address to ${moves.value.address}` };
  if ('value' in parseAs(json, leaveRequestSchema)) return { what: 'leave the cluster' };
  return 'value' in parseAs(json, renewRequestSchema) ? { what: 'renew node certificate' } : null;
}

const namesOf = (secrets: SealedSecret[]): string[] => secrets.map(({ name }) => name);

function describeDeployment({ json }: DocumentMessage): Change {
  const parsed = parseAs(json, deployRequestSchema);
  if ('problem' in parsed) return { what: 'invalid deployment request' };
  const { service, action, release, secrets, options, by } = parsed.value;
  const subject = secrets ? JSON.stringify({ set: namesOf(secrets.set), remove: secrets.remove }) : release;
  const target = subject === undefined ? '' : ` ${subject}`;
  return {
    what: `service ${service}: ${action}${target}, by ${by || 'unknown'} ${JSON.stringify(options) ?? ''}`.trim(),
    stopsOrRollsBack: action === 'stop' || action === 'rollback',
  };
}

function describeLabelChange({ json }: DocumentMessage): Change {
  const parsed = parseAs(json, labelRequestSchema);
  if ('problem' in parsed) return { what: 'invalid label request' };
  return { what: `label ${parsed.value.nodeId} ${JSON.stringify(parsed.value.changes)}` };
}

/** The audit log outlives a secret, so it gets no ciphertext either. */
function withoutCiphertext({ sealed, ...request }: { sealed?: SealedSecrets }): object {
  return sealed === undefined ? request : { ...request, revision: sealed.revision, names: namesOf(sealed.secrets) };
}

function describeInstanceCommand(message: InstanceRequestMessage): Change | null {
  if (['report', 'facts', 'inspect', 'job', 'hostKey'].includes(message.command)) return null;
  try {
    const { command, request } = parseCommand(message);
    return { what: `service ${message.service}: ${command} ${JSON.stringify(withoutCiphertext(request as object))}` };
  } catch {
    // The handler refuses it, and the outcome has the reason.
    return { what: `service ${message.service}: invalid command` };
  }
}

/** The methods that can change something. */
export const changes: ReadonlyMap<string, Describe> = new Map<string, Describe>([
  [`/${agentServiceName}/ExecuteTask`, describeTask],
  [
    `/${agentServiceName}/Drain`,
    ({ draining, updateId, epoch }: DrainRequestMessage) => ({
      what: `${draining ? 'drain' : 'end drain'}, update ${updateId || 'none'}, epoch ${epoch}`,
    }),
  ],
  [
    `/${agentServiceName}/Transfer`,
    ({ open }: TransferChunkMessage) => (open?.direction === 'PUSH' ? { what: `push of ${open.buildHash}` } : null),
  ],
  [
    `/${clusterServiceName}/StartUpdate`,
    ({ buildHash, optionsJson, by }: UpdateRequestMessage) => ({
      what: `update to ${buildHash || "the leader's release"}, by ${by || 'unknown'} ${optionsJson}`.trim(),
    }),
  ],
  [
    `/${clusterServiceName}/ControlUpdate`,
    ({ updateId, action, why }: ControlRequestMessage) => ({
      what: `${action} ${updateId || 'the running update'}${reasonSuffix(why)}`,
      stopsOrRollsBack: action !== 'resume',
    }),
  ],
  [
    `/${clusterServiceName}/SetQuarantine`,
    ({ buildHash, quarantined, why }: QuarantineRequestMessage) => ({
      what: `${quarantined ? 'quarantine' : 'end of the quarantine'} of ${buildHash}${reasonSuffix(why)}`,
    }),
  ],
  [`/${clusterServiceName}/ApproveNode`, ({ nodeId }: ApproveRequestMessage) => ({ what: `approve ${nodeId}` })],
  [`/${clusterServiceName}/ChangeMembers`, describeMemberChange],
  [`/${clusterServiceName}/ChangeNotices`, describeNotificationChange],
  [
    `/${clusterServiceName}/OpenSession`,
    ({ json }: DocumentMessage) => {
      const parsed = parseAs(json, sessionRequestSchema);
      const renews = 'value' in parsed && parsed.value.renews;
      return { what: renews ? 'renew own certificate' : 'open a page session for eight hours' };
    },
  ],
  [
    `/${agentServiceName}/TransferService`,
    ({ open }: TransferChunkMessage) =>
      open?.direction === 'PUSH' ? { what: `service ${open.service}: push of ${open.buildHash}` } : null,
  ],
  [`/${agentServiceName}/CommandInstance`, describeInstanceCommand],
  [
    `/${clusterServiceName}/CreateService`,
    ({ service }: CreateServiceRequestMessage) => ({ what: `service ${service}: create` }),
  ],
  [`/${clusterServiceName}/StartDeployment`, describeDeployment],
  [`/${clusterServiceName}/ChangeLabels`, describeLabelChange],
  [`/${workerServiceName}/Ask`, describeNodeRequest],
]);

/** Describes the change that a call's first message requests, or returns null. */
export function changeOf(path: string, message: unknown): Change | null {
  return changes.get(path)?.(message as never) ?? null;
}
