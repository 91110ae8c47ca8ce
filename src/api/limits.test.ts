/** Tests with a real gRPC server that abusive callers are limited while other callers are still served. */
import { type ClientHttp2Session, connect as connectHttp2, constants } from 'node:http2';
import { connect as connectTcp, type Socket } from 'node:net';
import { connect as connectTls, type TLSSocket } from 'node:tls';
import { ChannelCredentials, Client, Metadata, status } from '@grpc/grpc-js';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { byName, createFixture, type Fixture, methodRoles, tlsFor } from '../../test/support/grpc-fixture.ts';
import { certificateWith } from '../../test/support/odd-certificates.ts';
import { issueCert } from './ca.ts';
import { createChannel } from './channel.ts';
import { GrpcClientPool } from './client-pool.ts';
import { createControlClient } from './control-client.ts';
import { callQuotas, connectionQuotas } from './listener.ts';
import { loadProto, workerServiceName } from './proto.ts';
import { type Tls, tlsFromPem } from './tls.ts';

let fixture: Fixture;
const closers: (() => void)[] = [];
beforeEach(async () => {
  fixture = await createFixture();
});
afterEach(async () => {
  for (const close of closers.splice(0)) close();
  await fixture.close();
});

const until = (condition: () => boolean) => expect.poll(condition, { timeout: 20_000, interval: 10 }).toBe(true);
const hostAndPort = (address: string) => ({ host: '127.0.0.1', port: Number(address.split(':')[1]) });

function nodeAt(address: string): Promise<unknown> {
  const pool = new GrpcClientPool({ tls: fixture.node, callTimeoutMs: 5_000 });
  closers.push(() => pool.closeAll());
  return pool.getConnection(address).healthCheck(5_000);
}

/** Writes to the socket, and resolves with the received bytes when the server closes it. */
function exchange(socket: Socket, ...bytes: (string | Buffer)[]): Promise<Buffer> {
  const responseBytes: Buffer[] = [];
  socket.on('data', (chunk: Buffer) => void responseBytes.push(chunk));
  socket.on('error', () => undefined);
  for (const part of bytes) socket.write(part);
  return new Promise((resolve) => socket.once('close', () => resolve(Buffer.concat(responseBytes))));
}

describe('concurrent gRPC calls', () => {
  it('of a viewer are refused above its quota until one ends, while nodes are still served', async () => {
    let waiting = 0;
    const quotas = { ...callQuotas, viewer: { each: 3, all: 3 } };
    const { address } = await fixture.serve({
      limits: { calls: quotas },
      control: {
        status: () => {
          waiting += 1;
          return new Promise(() => undefined);
        },
      },
    });
    const viewer = createChannel(address, await tlsFor(fixture.ca, 'viewer', 'tv'));
    closers.push(viewer.close);
    const ask = (signal?: AbortSignal): Promise<unknown> =>
      viewer.unary(loadProto().cluster.GetStatus, {}, { timeoutMs: 20_000, ...(signal ? { signal } : {}) });
    const ended = new AbortController();
    const open = [ask(ended.signal), ask(), ask()];
    for (const one of open) one.catch(() => undefined);
    await until(() => waiting === 3);
    await expect(ask()).rejects.toMatchObject({
      code: 'unavailable',
      message: 'viewer tv has too many calls to this node',
      detail: { next: expect.stringContaining('try again') },
    });
    await expect(nodeAt(address)).resolves.toMatchObject({ healthy: true });
    ended.abort();
    await expect(open[0]).rejects.toThrow();
    await expect
      .poll(() => {
        ask().catch(() => undefined);
        return waiting;
      })
      .toBe(4);
  });

  it('release their quota when they end, so sequential calls are unlimited', async () => {
    const { address } = await fixture.serve({ limits: { calls: { ...callQuotas, viewer: { each: 1, all: 1 } } } });
    const viewer = createChannel(address, await tlsFor(fixture.ca, 'viewer', 'tv'));
    closers.push(viewer.close);
    for (let time = 0; time < 50; time += 1) {
      await viewer.unary(loadProto().agent.HealthCheck, {}, { timeoutMs: 5_000 });
      await expect(viewer.unary(loadProto().agent.Drain, {}, { timeoutMs: 5_000 })).rejects.toMatchObject({
        code: 'denied',
      });
    }
  });
});

describe('concurrent gRPC connections', () => {
  it("above a caller's quota get an error and are closed", async () => {
    const connections = { ...connectionQuotas, viewer: { each: 1, all: 9 } };
    const { address } = await fixture.serve({ limits: { connections } });
    const tls = await tlsFor(fixture.ca, 'viewer', 'tv');
    const pool = (): Promise<unknown> => {
      const own = new GrpcClientPool({ tls, callTimeoutMs: 5_000 });
      closers.push(() => own.closeAll());
      return own.getConnection(address).healthCheck(5_000);
    };
    await expect(pool()).resolves.toMatchObject({ healthy: true });
    await expect(pool()).rejects.toMatchObject({ message: 'viewer tv has too many connections to this node' });
    const idle = connectTls({
      ...hostAndPort(address),
      ...tls,
      ALPNProtocols: ['h2'],
      checkServerIdentity: () => undefined,
    });
    await exchange(idle); // The server closes it even without a call.
    await expect(nodeAt(address)).resolves.toMatchObject({ healthy: true });
  });

  it('that never finish their handshake are closed and block no other caller', async () => {
    const { address } = await fixture.serve({ limits: { handshakes: { all: 40, each: 40 } } });
    const open = Array.from({ length: 200 }, () => connectTcp(hostAndPort(address)));
    closers.push(() => {
      for (const socket of open) socket.destroy();
    });
    let closed = 0;
    for (const socket of open) {
      socket.on('error', () => undefined);
      socket.on('close', () => {
        closed += 1;
      });
      socket.resume();
    }
    await until(() => closed === 160);
    await expect(nodeAt(address)).resolves.toMatchObject({ healthy: true });
  });

  it('are closed after the handshake timeout', async () => {
    const { address } = await fixture.serve({ limits: { handshakeMs: 100 } });
    await expect(exchange(connectTcp(hostAndPort(address)))).resolves.toHaveLength(0);
  });
});

describe('an unauthenticated client', () => {
  it('receives at most a TLS alert, regardless of what it sends', async () => {
    const { address } = await fixture.serve();
    const hello = Buffer.from('160301004001000000', 'hex');
    const sent = ['PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n', 'GET / HTTP/1.1\r\n\r\n', hello, Buffer.alloc(70_000, 0xff)];
    for (const bytes of sent) {
      const socket = connectTcp(hostAndPort(address));
      const responseBytes = exchange(socket, bytes);
      socket.end();
      // An alert is a record of type 21.
      expect([undefined, 21]).toContain((await responseBytes)[0]);
    }
    await expect(nodeAt(address)).resolves.toMatchObject({ healthy: true });
  });

  it('is rejected if its certificate has expired', async () => {
    const { address } = await fixture.serve();
    const yesterday = new Date(Date.now() - 2 * 86_400_000);
    const issued = await issueCert(fixture.ca, { role: 'operator', name: 'ann', days: 1, now: yesterday });
    const tls = tlsFromPem({ ca: fixture.ca.certPem, cert: issued.certPem, key: issued.keyPem });
    const client = createControlClient({ addresses: [address], tls, callTimeoutMs: 3_000 });
    closers.push(client.close);
    await expect(client.status()).rejects.toMatchObject({ code: 'unavailable' });
  });
});

describe("a certificate from the cluster's CA", () => {
  const paths = [...methodRoles.keys()].filter((path) => !path.includes(workerServiceName));

  it.each([
    ['no identity', []],
    ['two identities', ['claudecluster://c1/node/n1', 'claudecluster://c1/operator/ann']],
  ])('with %s is served nothing: no status, no health, no reflection', async (_what, uris) => {
    const { address } = await fixture.serve();
    const { certPem, keyPem } = await certificateWith(fixture.ca, uris);
    const credentials = ChannelCredentials.createSsl(
      ...[Buffer.from(fixture.ca.certPem), Buffer.from(keyPem), Buffer.from(certPem)],
    );
    const client = new Client(address, credentials, byName);
    closers.push(() => client.close());
    expect(paths).toContain('/grpc.health.v1.Health/Check');
    for (const path of paths) {
      const code = await new Promise((resolve) => {
        const bytes = (value: Buffer): Buffer => value;
        const done = (error: { code: number } | null): void => resolve(error?.code);
        client.makeUnaryRequest(path, bytes, bytes, Buffer.alloc(0), new Metadata(), {}, done);
      });
      expect([path, code]).toEqual([path, status.PERMISSION_DENIED]);
    }
  });
});

describe('a caller with a certificate', () => {
  function openSession(address: string, tls: Tls): ClientHttp2Session {
    const session = connectHttp2(`https://${address}`, { ...tls, checkServerIdentity: () => undefined });
    session.on('error', () => undefined);
    closers.push(() => session.destroy());
    return session;
  }

  it('does not affect other callers by sending invalid frames', async () => {
    const { address } = await fixture.serve();
    const tls = await tlsFor(fixture.ca, 'viewer', 'tv');
    const other = openSession(address, tls);
    await new Promise((done) => other.once('connect', done));
    const preface = 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n';
    const settings = Buffer.from('000000040000000000', 'hex');
    for (const frame of ['ffffff0000ffffffff', '00000401000000000100000000', '000006090000000000ffffffffffff']) {
      const options = { ...hostAndPort(address), ...tls, ALPNProtocols: ['h2'], checkServerIdentity: () => undefined };
      const socket: TLSSocket = connectTls(options);
      const ended = exchange(socket, preface, settings, Buffer.from(frame, 'hex'));
      socket.end();
      await ended;
    }
    expect(other.destroyed).toBe(false);
    await expect(nodeAt(address)).resolves.toMatchObject({ healthy: true });
  });

  it('is not served if its headers are too large', async () => {
    const { address } = await fixture.serve();
    const session = openSession(address, await tlsFor(fixture.ca, 'viewer', 'tv'));
    const { path } = loadProto().agent.HealthCheck;
    const headers = { ':path': path, ':method': 'POST', 'content-type': 'application/grpc', te: 'trailers' };
    const stream = session.request({ ...headers, 'x-large': 'x'.repeat(200_000) }, { endStream: true });
    const status = await new Promise((resolve) => {
      stream.on('response', (given) => resolve(given[constants.HTTP2_HEADER_STATUS]));
      stream.on('error', () => resolve('none'));
      stream.on('close', () => resolve('none'));
    });
    expect(status).not.toBe(200);
    await expect(nodeAt(address)).resolves.toMatchObject({ healthy: true });
  });
});
