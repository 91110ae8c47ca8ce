/**
 * The client's side of tunnels through a voter to nodes that the client cannot reach. Each node gets a local address.
 * TLS runs end to end, so a process that connects to it still needs its own certificate.
 */
import { createServer, type Server, type Socket } from 'node:net';
import type { ClientDuplexStream } from '@grpc/grpc-js';
import type { Channel } from './channel.ts';
import { fromStatus } from './errors.ts';
import { clusterMethods } from './methods.ts';
import type { Proto, TunnelChunkMessage } from './proto.ts';

export interface Tunnels {
  /** Returns a local host:port that leads to the node. Throws errno errors if no port can be opened. */
  to(nodeId: string): Promise<string>;
  close(): void;
}

/**
 * @param through returns the channel to the voter that forwards the next connection
 * @param warn reports why a tunnel failed, because its user sees only a broken connection
 */
export function createTunnels(through: () => Channel, proto: Proto, warn: (text: string) => void): Tunnels {
  const listeners = new Map<string, Promise<{ server: Server; address: string }>>();
  const sockets = new Set<Socket>();
  const open = (nodeId: string): Promise<{ server: Server; address: string }> =>
    new Promise((resolve, reject) => {
      const server = createServer({ pauseOnConnect: true, noDelay: true }, (socket) => {
        sockets.add(socket);
        socket.on('error', () => {}); // It closes.
        socket.once('close', () => sockets.delete(socket));
        const voter = through();
        const fail = (thrown: unknown): void => {
          const { message, detail } = fromStatus(thrown, voter.address);
          if (!socket.destroyed) warn([message, detail.seen].filter(Boolean).join(': '));
          socket.destroy();
        };
        voter
          .duplex(proto.cluster.Tunnel, { timeoutMs: clusterMethods.Tunnel.timeoutMs })
          .then((call) => join(call.on('error', fail), socket, nodeId), fail);
      });
      server.once('error', reject);
      server.listen(0, '127.0.0.1', () => {
        const { port } = server.address() as { port: number };
        resolve({ server, address: `127.0.0.1:${port}` });
      });
    });
  return {
    async to(nodeId) {
      const listener = listeners.getOrInsertComputed(nodeId, () => open(nodeId));
      return (await listener).address;
    },
    close() {
      for (const listener of listeners.values()) listener.then(({ server }) => server.close()).catch(() => undefined);
      for (const socket of sockets) socket.destroy();
    },
  };
}

function join(call: ClientDuplexStream<TunnelChunkMessage, TunnelChunkMessage>, socket: Socket, nodeId: string): void {
  call.on('end', () => socket.end());
  call.on('data', ({ data }: TunnelChunkMessage) => {
    if (data === undefined || socket.write(data)) return;
    call.pause();
    socket.once('drain', () => call.resume());
  });
  call.write({ nodeId });
  socket.on('data', (data: Buffer) => {
    if (call.write({ data })) return;
    socket.pause();
    call.once('drain', () => socket.resume());
  });
  socket.on('end', () => call.end());
  socket.on('close', () => call.cancel());
  if (socket.destroyed) call.cancel();
  socket.resume();
}
