/**
 * gRPC client credentials that use a renewed certificate from the next connection on, without recreating the client.
 */
import type { Socket } from 'node:net';
import { createSecureContext, type SecureContext } from 'node:tls';
import { CallCredentials, ChannelCredentials, type VerifyOptions } from '@grpc/grpc-js';

/** PEM contents. A renewal mutates this object, so every holder sees the new values. */
export interface LivePem {
  ca: Buffer;
  cert: Buffer;
  key: Buffer;
  /** The parsed form, which `secureContextOf` keeps here. */
  parsed?: { ca: Buffer; cert: Buffer; context: SecureContext };
}

/** Parses `pem` again only after a renewal. Throws the error of Node.js if its parts do not match. */
export function secureContextOf(pem: LivePem): SecureContext {
  const { ca, cert, key, parsed } = pem;
  if (parsed?.ca === ca && parsed.cert === cert) return parsed.context;
  pem.parsed = { ca, cert, context: createSecureContext({ ca, cert, key }) };
  return pem.parsed.context;
}

/** Runs on each new connection, and returns the socket for the TLS handshake. */
export type BeforeHandshake = (socket: Socket) => Promise<Socket>;

type Connector = ReturnType<ChannelCredentials['_createSecureConnector']>;

/** Like `createSsl`, but reads `pem` at each connection. Throws the error of Node.js if its parts do not match. */
export function liveCredentials(
  pem: LivePem,
  verify: VerifyOptions = {},
  before?: BeforeHandshake,
): ChannelCredentials {
  return new LiveCredentials(pem, verify, before);
}

class LiveCredentials extends ChannelCredentials {
  readonly #pem: LivePem;
  readonly #verify: VerifyOptions;
  readonly #before: BeforeHandshake | undefined;

  constructor(pem: LivePem, verify: VerifyOptions, before: BeforeHandshake | undefined) {
    super();
    this.#pem = pem;
    this.#verify = verify;
    this.#before = before;
    secureContextOf(pem);
  }

  override _isSecure(): boolean {
    return true;
  }

  override _equals(other: ChannelCredentials): boolean {
    return this === other;
  }

  /** grpc-js creates one connector per address and reuses it for every reconnect. */
  override _createSecureConnector(
    ...[target, options, calls]: Parameters<ChannelCredentials['_createSecureConnector']>
  ): Connector {
    return {
      connect: async (opened) => {
        const socket = this.#before === undefined ? opened : await this.#before(opened);
        const credentials = ChannelCredentials.createFromSecureContext(secureContextOf(this.#pem), this.#verify);
        return credentials._createSecureConnector(target, options, calls).connect(socket);
      },
      waitForReady: async () => undefined,
      getCallCredentials: () => calls ?? CallCredentials.createEmpty(),
      destroy: () => undefined,
    };
  }
}
