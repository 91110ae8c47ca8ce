/**
 * The port on the host's loopback that leads to the image. It is open only while the image listens, so the proxy and the
 * checks get the same refusals as from a process on the host. pasta would accept, and then lose the request.
 */

import { once } from 'node:events';
import { createServer, type Server, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { errno } from '../../../base/files.ts';
import { innerAddresses } from './addresses.ts';
import type { InnerSockets } from './inner-sockets.ts';
import { type End, reset, type Streams } from './streams.ts';

/** The pause between two tries grows with the time for which the image has not listened. */
const poll = { minMs: 25, maxMs: 250, share: 1 / 100 };
/** As long as the proxy lets a request wait for a process that has closed its port. */
const holdMs = 8_000;
/** Debian gives the host's name the last one, and some servers listen on that name. */
const addresses = ['127.0.0.1', '::1', innerAddresses.IPv4, '127.0.1.1'];

type State =
  | { kind: 'open'; server: Server; address: string }
  | { kind: 'searching' }
  /** Nothing will listen again. */
  | { kind: 'closed' };

export class Door {
  private readonly sockets: InnerSockets;
  private readonly streams: Streams;
  private readonly ports: { host: number; image: number };
  private state: State = { kind: 'searching' };

  constructor(sockets: InnerSockets, streams: Streams, ports: { host: number; image: number }) {
    this.sockets = sockets;
    this.streams = streams;
    this.ports = ports;
    void this.search(poll.minMs);
  }

  /** Refuses new connections for at least this time, and then until the image listens. */
  shut(forMs: number): void {
    if (this.state.kind !== 'open') return;
    this.state.server.close();
    this.state = { kind: 'searching' };
    void this.search(forMs);
  }

  close(): void {
    if (this.state.kind === 'open') this.state.server.close();
    this.state = { kind: 'closed' };
  }

  private async dial(address: string): Promise<End> {
    return this.streams.connect(address, this.ports.image, await this.sockets.create(address));
  }

  private async isListening(address: string): Promise<boolean> {
    const end = await this.dial(address).catch(() => null);
    // Linux connects a socket to itself if it picks the same port for it.
    const isOther = end !== null && end.socket.localPort !== this.ports.image;
    end?.socket.destroy();
    return isOther;
  }

  private async search(afterMs: number): Promise<void> {
    await sleep(afterMs);
    for (const sinceMs = performance.now(); this.state.kind === 'searching';) {
      for (const address of addresses) {
        if ((await this.isListening(address)) && (await this.open(address))) return;
      }
      await sleep(Math.min(poll.maxMs, Math.max(poll.minMs, poll.share * (performance.now() - sinceMs))));
    }
  }

  /** Returns false if another program has the port. The daemon's check reports that. */
  private async open(address: string): Promise<boolean> {
    const server = createServer({ pauseOnConnect: true }, (accepted) => void this.admit(accepted));
    try {
      await once(server.listen({ host: '127.0.0.1', port: this.ports.host, backlog: 4096 }), 'listening');
    } catch {
      return false;
    }
    // A lack of descriptors fails one connection.
    server.on('error', () => {});
    if (this.state.kind === 'closed') server.close();
    else this.state = { kind: 'open', server, address };
    return true;
  }

  /** A connection that arrives just after the image has closed its port waits until the image listens again. */
  private async admit(accepted: Socket): Promise<void> {
    const client = this.streams.adopt(accepted);
    for (const untilMs = performance.now() + holdMs; performance.now() < untilMs; await sleep(poll.minMs)) {
      const { state } = this;
      if (state.kind === 'closed') break;
      if (state.kind === 'searching') continue;
      try {
        return this.streams.join(client, await this.dial(state.address));
      } catch (error) {
        if (errno(error) !== 'ECONNREFUSED') break;
        if (this.state === state) this.shut(poll.minMs);
      }
    }
    reset(client);
  }
}
