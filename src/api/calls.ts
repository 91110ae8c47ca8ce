/** Helpers for gRPC handlers: they convert errors to statuses and apply back-pressure to streams. */
import type {
  handleUnaryCall,
  ServerDuplexStream,
  ServerUnaryCall,
  ServerWritableStream,
  sendUnaryData,
  UntypedHandleCall,
} from '@grpc/grpc-js';
import { ClusterError } from '../errors.ts';
import type { Logger } from '../ports/logger.ts';
import { toStatus } from './errors.ts';
import { fingerprintOf, type Identity, identityOfAltName } from './identity.ts';
import type { Rules, Served } from './method-row.ts';
import type { DocumentMessage } from './proto.ts';
import { documentFor } from './redact.ts';

/** The part of a server call that identifies its caller. */
interface Authenticated {
  getAuthContext(): { sslPeerCertificate?: { subjectaltname?: string; fingerprint256?: string } };
}

/** Returns the caller's identity, which the interceptor has already checked. Throws ClusterError 'denied'. */
export function callerOf(call: Authenticated): Identity {
  const caller = identityOfAltName(call.getAuthContext().sslPeerCertificate?.subjectaltname);
  if (caller === null) throw new ClusterError('denied', 'the caller has no cluster certificate');
  return caller;
}

/** Logs internal errors as errors. Other failures are reported to the caller, and logged only at debug level. */
function logFailure(logger: Logger, method: string, error: unknown): void {
  const isInternal = !(error instanceof ClusterError) || error.code === 'internal';
  const fields = { method, error: error instanceof Error ? (error.stack ?? error.message) : String(error) };
  if (isInternal) logger.error(fields, 'call failed');
  else logger.debug({ method, code: error.code, error: error.message }, 'call refused');
}

/** Wraps an async function as a unary handler, and passes it the caller's identity and certificate fingerprint. */
export function unary<Request, Reply>(
  logger: Logger,
  handle: (request: Request, caller: Identity, fingerprint: string) => Promise<Reply> | Reply,
): handleUnaryCall<Request, Reply> {
  return (call: ServerUnaryCall<Request, Reply>, reply: sendUnaryData<Reply>) => {
    const run = async (): Promise<Reply> =>
      handle(call.request, callerOf(call), fingerprintOf(call.getAuthContext().sslPeerCertificate));
    run().then(
      (value) => reply(null, value),
      (error: unknown) => {
        logFailure(logger, call.getPath(), error);
        reply(toStatus(error));
      },
    );
  };
}

/** The methods whose row in the table serves them. */
type ServedMethod<Rows> = { [M in keyof Rows]: Rows[M] extends { serve: unknown } ? M : never }[keyof Rows];

/** Makes the handlers of these methods. */
export function handlersOf<Rows extends Record<string, Rules & Partial<Served<never, Context>>>, Context>(
  table: Rows,
  context: Context,
  logger: Logger,
): Record<ServedMethod<Rows>, UntypedHandleCall> {
  const handlers: Record<string, UntypedHandleCall> = {};
  for (const [name, { serve, unredacted }] of Object.entries(table)) {
    if (serve === undefined) continue;
    handlers[name] = unary<unknown, DocumentMessage>(logger, async (message, caller, fingerprint) => {
      const document = await serve(message as never, { ...context, caller, fingerprint });
      return { json: unredacted ? JSON.stringify(document ?? null) : documentFor(caller, document) };
    });
  }
  return handlers as Record<ServedMethod<Rows>, UntypedHandleCall>;
}

/** The sending half of a streaming call. */
export interface Sender<Message> {
  cancelled: boolean;
  once(event: 'cancelled', listener: () => void): unknown;
  off(event: 'cancelled', listener: () => void): unknown;
  write(message: Message, done: () => void): boolean;
}

/**
 * Sends one message and waits until the transport accepts it. Returns false if the caller has disconnected. It also
 * listens for cancellation, because grpc-js never calls back on a cancelled call.
 */
export function send<Message>(call: Sender<Message>, message: Message): Promise<boolean> {
  if (call.cancelled) return Promise.resolve(false);
  return new Promise((resolve) => {
    const gone = (): void => resolve(false);
    call.once('cancelled', gone);
    call.write(message, () => {
      call.off('cancelled', gone);
      resolve(!call.cancelled);
    });
  });
}

/** An abort signal that follows the caller: it aborts when the call is cancelled, times out or loses its connection. */
export function callerGone(call: Pick<Sender<unknown>, 'cancelled' | 'once'>): AbortSignal {
  const controller = new AbortController();
  const abort = (): void => controller.abort(new ClusterError('unavailable', 'the caller disconnected'));
  if (call.cancelled) abort();
  else call.once('cancelled', abort);
  return controller.signal;
}

/** Ends a streaming call with an error, unless it was cancelled. */
export function fail(
  call: { cancelled: boolean; emit(event: 'error', status: unknown): boolean },
  error: unknown,
): void {
  if (!call.cancelled) call.emit('error', toStatus(error));
}

type Streaming<Request, Reply> = ServerWritableStream<Request, Reply> | ServerDuplexStream<Request, Reply>;

/** Wraps an async function that sends its own messages as the handler of a stream. */
export function serverStream<
  Request,
  Reply,
  Call extends Streaming<Request, Reply> = ServerWritableStream<Request, Reply>,
>(logger: Logger, handle: (call: Call, signal: AbortSignal) => Promise<void>): (call: Call) => void {
  return (call) => {
    const signal = callerGone(call);
    handle(call, signal).then(
      () => {
        if (!call.cancelled) call.end();
      },
      (error: unknown) => {
        if (!signal.aborted) logFailure(logger, call.getPath(), error);
        fail(call, error);
      },
    );
  };
}
