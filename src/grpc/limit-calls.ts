/** Calls at once, by the caller's role. What is refused never reaches a handler. */
import {
  ResponderBuilder,
  ServerInterceptingCall,
  type ServerInterceptingCallInterface,
  type ServerInterceptor,
  ServerListenerBuilder,
} from '@grpc/grpc-js';
import { ClusterError } from '../errors.ts';
import type { Logger } from '../ports/logger.ts';
import type { Caller } from './door.ts';
import { toStatus } from './errors.ts';
import { createTaken, type Shares } from './shares.ts';

const tooMuch = ({ role, name }: { role: string; name: string }, what: string): ClusterError =>
  new ClusterError('unavailable', `${role} ${name} has too many ${what} to this node`, {
    wanted: `no more concurrent ${what} than the limit for the ${role} role`,
    next: `close unused ${what}, or try again later`,
  });

/**
 * Limits concurrent calls by role. A refused call never reaches a handler.
 * @param callerAt returns the caller at a peer address, or undefined if it has disconnected
 * @param warn logs refusals
 */
export function limitingInterceptor(
  shares: Shares,
  callerAt: (peer: string) => Caller | undefined,
  warn: Logger['warn'],
): ServerInterceptor {
  const calls = createTaken(shares);
  return (method, call: ServerInterceptingCallInterface) => {
    let giveBack: (() => void) | null = null;
    const gate = new ServerListenerBuilder()
      .withOnReceiveMetadata((metadata, next) => {
        const { identity = null, isOver = false } = callerAt(call.getPeer()) ?? {};
        // A caller without an identity was already denied, or has just disconnected.
        if (identity === null) return next(metadata);
        if (!isOver) giveBack = calls.take(identity);
        if (giveBack !== null) return next(metadata);
        const refused = tooMuch(identity, isOver ? 'connections' : 'calls');
        warn({ method: method.path, peer: call.getPeer(), error: refused.message }, 'call refused');
        call.sendStatus(toStatus(refused));
      })
      // Runs at the end of every call, regardless of its outcome.
      .withOnCancel(() => giveBack?.())
      .build();
    return new ServerInterceptingCall(call, new ResponderBuilder().withStart((next) => next(gate)).build());
  };
}
