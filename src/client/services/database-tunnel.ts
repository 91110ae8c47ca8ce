/** The client's end of `database connect` (services/database-tunnel.ts). */
import { once } from 'node:events';
import { connect } from 'node:http2';
import type { Socket } from 'node:net';
import { Duplex, Readable } from 'node:stream';
import { createTail, errorIn } from '../../base/process-output.ts';
import { linkSignals } from '../../base/signals.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { protocol9Needs } from '../../release/service-spec.ts';
import { connectCommand, passwordHeader, tunnelWindowBytes } from '../../services/database-tunnel.ts';
import type { NodeEndpoint, Session } from '../session.ts';

export interface TunnelRequest {
  service: string;
  readOnly: boolean;
  /** The host admits the connections that give it. */
  password: string;
  /** Ends the tunnel. */
  signal: AbortSignal;
}

export interface Tunnel {
  nodeId: string;
  /** Passes the connection of a database client to the host, until either side ends it. */
  carry(socket: Socket): void;
  /** Resolves with the reason. All connections end with the tunnel. */
  ended: Promise<ClusterError>;
}

const notFoundCode = 127;

function explainEnd(nodeId: string, exitCode: number, stderr: string): ClusterError {
  const error = errorIn(stderr);
  if (error !== null) return new ClusterError(error.code, error.message, { ...error.detail, nodeId });
  if (exitCode === notFoundCode) {
    const detail = { nodeId, wanted: `${protocol9Needs.version} or newer`, next: 'run `claudecluster setup`' };
    return new ClusterError('refused', `claudecluster on ${nodeId} is too old for \`database connect\``, detail);
  }
  const seen = stderr.trim().slice(-500) || `exit code ${exitCode}`;
  return new ClusterError('unavailable', 'the host has ended the tunnel', { nodeId, seen });
}

/** Returns when the host takes connections. Throws ClusterError. */
export async function openTunnel(session: Session, node: NodeEndpoint, request: TunnelRequest): Promise<Tunnel> {
  const { service, readOnly, password, signal } = request;
  const { nodeId } = node;
  // The windows of HTTP/2 bound both buffers. An end that waited for its write would not read, and both could wait.
  const input = new Readable({ objectMode: true, read() {} });
  const transport = new Duplex({
    read() {},
    write(stdin: Buffer, _encoding, done) {
      input.push({ stdin });
      done();
    },
  });
  const settings = { initialWindowSize: tunnelWindowBytes };
  const http2 = connect('http://database', { createConnection: () => transport, settings }).on('error', () => {});
  const closed = new AbortController();
  http2.once('close', () => closed.abort());
  const stderr = createTail(64 << 10);
  const io = {
    input,
    signal: linkSignals([signal, closed.signal]).signal,
    started: async () => {},
    stdout: async (chunk: Uint8Array) => void transport.push(chunk),
    stderr: async (chunk: Uint8Array) => stderr.add(chunk),
  };
  const argv = [connectCommand, ...(readOnly ? ['--read-only'] : [])];
  const ended = session
    .run(node, { service, argv, outside: true }, io)
    .then((exitCode) => explainEnd(nodeId, exitCode, stderr.text()), asClusterError)
    .finally(() => {
      http2.destroy();
      input.push(null);
    });
  const failure = await Promise.race([
    ended,
    once(http2, 'remoteSettings').then(
      () => null,
      () => ended,
    ),
  ]);
  if (failure !== null) throw failure;
  http2.setLocalWindowSize(tunnelWindowBytes);

  const carry = (socket: Socket): void => {
    if (http2.destroyed || http2.closed || socket.destroyed) return void socket.destroy();
    const stream = http2.request({ ':method': 'POST', [passwordHeader]: password }).on('error', () => {});
    socket.pipe(stream).pipe(socket);
    // The client still gets the last bytes, which often say why its session has ended.
    stream.once('end', () => socket.destroySoon()).once('close', () => socket.destroySoon());
    socket.once('close', () => stream.destroy());
  };
  return { nodeId, carry, ended };
}
