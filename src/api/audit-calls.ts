/** The server's first interceptor. It writes every change and every refusal to the node's audit log. */
import { randomBytes } from 'node:crypto';
import {
  ResponderBuilder,
  ServerInterceptingCall,
  type ServerInterceptingCallInterface,
  type ServerInterceptor,
  ServerListenerBuilder,
  status,
} from '@grpc/grpc-js';
import type { Audit } from '../agent/audit/audit.ts';
import type { AuditEvent } from '../agent/audit/line.ts';
import type { ErrorCode } from '../errors.ts';
import { fromStatus, toStatus } from './errors.ts';
import { fingerprintOf, identityOfAltName } from './identity.ts';
import { methodRules } from './methods.ts';
import { attachPath } from './node-rights.ts';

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
      const describe = methodRules.get(path)?.audit;
      const change = typeof describe === 'function' ? describe(message as never) : null;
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
