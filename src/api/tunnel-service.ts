/** The voter's side of a tunnel: forwards encrypted bytes between a client and another node's gRPC port. */
import { connect, type Socket } from 'node:net';
import type { ServerDuplexStream } from '@grpc/grpc-js';
import { hostAndPort } from '../base/address.ts';
import { ClusterError } from '../errors.ts';
import { callerOf, fail, send } from './calls.ts';
import type { TunnelChunkMessage } from './proto.ts';
import { checkNodeId } from './request-checks.ts';
import type { NodeScope } from './service-rights.ts';

/** Returns a node's gRPC address, or null if the node is unknown. Throws ClusterError 'unavailable'. */
export type NodeAddressLookup = (nodeId: string) => Promise<string | null>;

type Call = ServerDuplexStream<TunnelChunkMessage, TunnelChunkMessage>;

const connectTimeoutMs = 3_000;

export function tunnel(addressOf: NodeAddressLookup, scope: NodeScope): (call: Call) => void {
  const openFor = async (call: Call, nodeId: string): Promise<Socket> => {
    checkNodeId(nodeId);
    await scope.needTunnel(callerOf(call), nodeId);
    return open(addressOf, nodeId);
  };
  return (call) => {
    call.on('error', () => {}); // It ends as `cancelled`.
    call.once('data', (first: TunnelChunkMessage) => {
      call.pause();
      openFor(call, first.nodeId ?? '').then(
        (socket) => join(call, socket),
        (thrown: unknown) => fail(call, thrown),
      );
    });
  };
}

/** Connects only to cluster nodes, by name. The caller cannot choose an address. */
async function open(addressOf: NodeAddressLookup, nodeId: string): Promise<Socket> {
  const address = await addressOf(nodeId);
  if (address === null) {
    throw new ClusterError('not-found', `there is no node ${nodeId}`, {
      next: 'list the nodes with `claudecluster status`',
    });
  }
  const socket = connect({ ...hostAndPort(address), noDelay: true });
  return new Promise((resolve, reject) => {
    const failUnreachable = (seen: string): void => {
      socket.destroy();
      reject(new ClusterError('unavailable', `the voter cannot reach ${nodeId}`, { nodeId, seen }));
    };
    socket.setTimeout(connectTimeoutMs, () => failUnreachable(`no connection within ${connectTimeoutMs} ms`));
    socket.once('error', ({ message }) => failUnreachable(message));
    socket.once('connect', () => {
      socket.setTimeout(0);
      socket.removeAllListeners('timeout');
      resolve(socket);
    });
  });
}

/** Pipes both directions with back-pressure. When one side closes, so does the other. */
function join(call: Call, socket: Socket): void {
  call.on('data', ({ data }: TunnelChunkMessage) => {
    if (data === undefined || socket.write(data)) return;
    call.pause();
    socket.once('drain', () => call.resume());
  });
  call.on('end', () => socket.end());
  if (call.readableEnded) socket.end();
  call.on('cancelled', () => socket.destroy());
  socket.on('data', (data: Buffer) => {
    socket.pause();
    void send(call, { data }).then((taken) => (taken ? socket.resume() : socket.destroy()));
  });
  socket.on('error', () => {}); // It closes.
  socket.on('close', () => call.end());
  if (call.cancelled) socket.destroy();
  call.resume();
}
