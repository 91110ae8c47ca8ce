/** Where every call passes, before any other part of the server: what it changes, and every refusal, goes into the node's audit. */
import { randomBytes } from 'node:crypto';
import {
  ResponderBuilder,
  ServerInterceptingCall,
  type ServerInterceptingCallInterface,
  type ServerInterceptor,
  ServerListenerBuilder,
  status,
} from '@grpc/grpc-js';
import type { ErrorCode } from '../errors.ts';
import type { Audit } from '../host/audit/audit.ts';
import type { AuditEvent } from '../host/audit/line.ts';
import { changeOf } from './audited.ts';
import { fromStatus, toStatus } from './errors.ts';
import { fingerprintOf, identityOfAltName } from './identity.ts';
import { attachPath } from './node-rights.ts';

/** The result in the last message of a task or transfer. */
interface LastWords {
  status?: { exitCode?: number; signal?: string; spawnError?: string };
  end?: { exitCode?: number };
}

type Caller = Pick<AuditEvent, 'who' | 'fingerprint' | 'peer' | 'method'>;

function callerOf(call: ServerInterceptingCallInterface, path: string): Caller {
  const shown = call.getAuthContext().sslPeerCertificate;
  const identity = identityOfAltName(shown?.subjectaltname);
  return {
    who: identity === null ? '' : `${identity.role}/${identity.name}`,
    fingerprint: fingerprintOf(shown),
    peer: call.getPeer(),
    method: path.slice(path.lastIndexOf('/') + 1),
  };
}

/** Audits one call: its start, if it changes something, and its outcome. */
function follow(audit: Audit, path: string, call: ServerInterceptingCallInterface) {
  const caller = callerOf(call, path);
  let heard = false;
  /** The call's change; null if it changes nothing or its first message has not arrived. */
  let begun: AuditEvent | null = null;
  let ended = false;
  let said = 'done';

  // A call that fails before its first message exceeded a quota. A voter that cannot accept workers yet is not refusing
  // the caller.
  const isRefusal = (code: ErrorCode): boolean => code === 'denied' || (!heard && path !== attachPath);
  return {
    /**
     * Returns null if the call may proceed immediately. Otherwise the call waits for the promise, and fails if it
     * rejects.
     */
    hear(message: unknown): Promise<void> | null {
      if (heard) return null;
      heard = true;
      const change = changeOf(path, message);
      if (change === null) return null;
      begun = { ...caller, what: change.what, outcome: 'begun', call: randomBytes(6).toString('hex') };
      // The leader's commands never wait for the audit log: no operator is present to free disk space, and a node on
      // trial needs its commit.
      if (!caller.who.startsWith('node/') && change.goesBack !== true) return audit.write(begun);
      audit.note(begun);
      return null;
    },
    say({ status: task, end }: LastWords): void {
      const exitCode = task?.exitCode ?? end?.exitCode ?? 0;
      if (exitCode !== 0) said = `exit ${exitCode}`;
      if (task?.signal || task?.spawnError) said = task.signal || task.spawnError || said;
    },
    end(outcome: { code?: number | null; details?: string | null }): void {
      if (ended) return;
      ended = true;
      const error = outcome.code === status.OK ? null : fromStatus({ details: '', ...outcome }, caller.peer);
      const how = error === null ? { outcome: said } : { outcome: error.code, why: error.message };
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
    const story = follow(audit, method.path, call);
    const listener = new ServerListenerBuilder()
      .withOnReceiveMessage((message, next) => {
        const written = story.hear(message);
        if (written === null) return next(message);
        written.then(
          () => next(message),
          (thrown: unknown) => {
            story.forget();
            call.sendStatus(toStatus(thrown));
          },
        );
      })
      // Runs at the end of every call, regardless of its outcome.
      .withOnCancel(story.cancel)
      .build();
    const responder = new ResponderBuilder()
      .withStart((next) => next(listener))
      .withSendMessage((message, next) => {
        story.say(message as LastWords);
        next(message);
      })
      .withSendStatus((outcome, next) => {
        story.end(outcome);
        next(outcome);
      })
      .build();
    return new ServerInterceptingCall(call, responder);
  };
}
