import { execFile, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { type AddressInfo, createServer, Socket } from 'node:net';
import { buffer, text } from 'node:stream/consumers';
import { promisify } from 'node:util';
import { describe, expect, it, onTestFinished } from 'vitest';
import { freePorts } from '../../../../../test/support/ports.ts';
import { enteringProgram } from '../../program.ts';
import { openInnerSockets } from '../inner-sockets.ts';
import { createStreams, type Streams } from '../streams.ts';
import { Bypass } from './bypass.ts';

/** A new network with the bypass. Every other machine is this one's loopback. */
async function setUp() {
  const [file = '', ...steps] = enteringProgram();
  const main = spawn(file, [...steps, 'user', '0', '0', 'network', 'exec', '/bin/cat']);
  main.stdin.write('started');
  await once(main.stdout, 'data');
  const sockets = openInnerSockets(main.pid ?? 0);
  const own = createStreams();
  const dialled: string[] = [];
  const connect: Streams['connect'] = (host, port, handle) => {
    if (handle === undefined) dialled.push(host);
    return own.connect(handle ? host : '127.0.0.1', port, handle);
  };
  const bypass = await Bypass.open(main.pid ?? 0, sockets, { ...own, connect }, ['IPv4', 'IPv6']);
  const endMain = (): Promise<void> => {
    main.stdin.end();
    return sockets.ended;
  };
  onTestFinished(async () => {
    await endMain();
    sockets.close();
    bypass.packets.close();
  });
  const dial = async (host: string, port: number): Promise<Socket> => {
    const options: object = { handle: await sockets.create(host), allowHalfOpen: true };
    const socket = new Socket(options);
    await once(socket.connect({ host, port }), 'connect');
    return socket;
  };
  const perl = async (script: string): Promise<string> => {
    const command = ['join', String(main.pid), 'exec', '/usr/bin/perl', '-e', script];
    return (await promisify(execFile)(file, [...steps, ...command])).stdout;
  };
  return { dial, perl, dialled, endMain, isBusy: own.isBusy };
}

async function listen(serve: (socket: Socket) => unknown): Promise<number> {
  const server = createServer({ allowHalfOpen: true }, (socket) => serve(socket.on('error', () => {})));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  return (server.address() as AddressInfo).port;
}

const echoAfterEnd = async (socket: Socket) => socket.end(await buffer(socket.iterator({ destroyOnReturn: false })));

describe.each(['192.0.2.1', '2001:db8::1'])('a connection of an image to %s', { tags: 'root' }, (address) => {
  it('gets large answers unchanged after it has closed its sending side', async () => {
    const { dial, dialled, isBusy } = await setUp();
    const port = await listen(echoAfterEnd);
    const sent = Array.from({ length: 4 }, () => randomBytes(5 * 1024 ** 2 + 1));
    const received = await Promise.all(sent.map(async (bytes) => buffer((await dial(address, port)).end(bytes))));
    expect(received.map((bytes, at) => sent[at]?.equals(bytes))).toEqual([true, true, true, true]);
    expect(dialled).toEqual(sent.map(() => address));
    await expect.poll(isBusy).toBe(false);
  });

  it('is refused if the other machine refuses it', async () => {
    const { dial } = await setUp();
    const [closed = 0] = await freePorts(1);
    await expect(dial(address, closed)).rejects.toMatchObject({ code: 'ECONNREFUSED' });
  });

  it('is reset if the other machine breaks off', async () => {
    const { dial } = await setUp();
    const socket = await dial(address, await listen((one) => one.once('data', () => one.resetAndDestroy())));
    socket.write('GET');
    await expect(text(socket)).rejects.toMatchObject({ code: 'ECONNRESET' });
  });
});

describe('the bypass', { tags: 'root' }, () => {
  it('serves a blocking client that uses one port for a row of connections', async () => {
    const { perl } = await setUp();
    const port = await listen((socket) => socket.resume().end('a'));
    const client = `for (1 .. 20) {
      socket(my $one, 2, 1, 0); setsockopt($one, 1, 2, 1); bind($one, pack('S n x12', 2, 4000)) or die $!;
      my $to = pack('S n C4 x8', 2, ${port}, 192, 0, 2, 1);
      until (connect($one, $to)) { $! == 99 or die $! }
      print <$one>;
    }`;
    expect(await perl(client)).toBe('a'.repeat(20));
  });

  it('still opens connections after the main process has ended', async () => {
    const { dial, endMain } = await setUp();
    await endMain();
    expect(await text((await dial('192.0.2.1', await listen(echoAfterEnd))).end('late'))).toBe('late');
  });

  it("leads neither the gateway nor another spelling of loopback to the host's loopback", async () => {
    const { dial, perl, dialled } = await setUp();
    const port = await listen((socket) => socket.end());
    for (const gateway of ['10.251.77.1', 'fdcc:1b5e:77a9::1'])
      await expect(dial(gateway, port)).rejects.toMatchObject({ code: 'ECONNREFUSED' });
    // SO_BINDTODEVICE and SO_SNDTIMEO.
    const viaDevice = `socket(S, 2, 1, 0); setsockopt(S, 1, 25, 'tcp0') or die $!; setsockopt(S, 1, 21, pack('q2', 1, 0));
      bind(S, pack('S n C4 x8', 2, 0, 10, 251, 77, 2)); print connect(S, pack('S n C4 x8', 2, ${port}, 127, 0, 0, 1)) ? 1 : 0`;
    expect(await perl(viaDevice)).toBe('0');
    expect(dialled).toEqual([]);
  });
});
