/**
 * gRPC client credentials that use a renewed certificate from the next connection on, without recreating the client.
 */
import type { Socket } from 'node:net';
import { CallCredentials, ChannelCredentials, type VerifyOptions } from '@grpc/grpc-js';

/** PEM contents. A renewal mutates this object, so every holder sees the new values. */
export interface LivePem {
  ca: Buffer;
  cert: Buffer;
  key: Buffer;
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
  #made: { ca: Buffer; cert: Buffer; credentials: ChannelCredentials };

  constructor(pem: LivePem, verify: VerifyOptions, before: BeforeHandshake | undefined) {
    super();
    this.#pem = pem;
    this.#verify = verify;
    this.#before = before;
    this.#made = this.#make();
  }

  #make(): { ca: Buffer; cert: Buffer; credentials: ChannelCredentials } {
    const { ca, cert, key } = this.#pem;
    return { ca, cert, credentials: ChannelCredentials.createSsl(ca, key, cert, this.#verify) };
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
        if (this.#made.cert !== this.#pem.cert || this.#made.ca !== this.#pem.ca) this.#made = this.#make();
        return this.#made.credentials._createSecureConnector(target, options, calls).connect(socket);
      },
      waitForReady: async () => undefined,
      getCallCredentials: () => calls ?? CallCredentials.createEmpty(),
      destroy: () => undefined,
    };
  }
}
