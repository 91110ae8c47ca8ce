import { mkdtempSync, rmSync } from 'node:fs';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import * as fc from 'fast-check';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { identify } from '../../base/boot.ts';
import type { TaskRequest } from '../../base/tasks/request.ts';
import type { TaskIo, TaskStatus } from '../../base/tasks/run.ts';
import { runSandboxed } from '../../systemd/sandbox-client.ts';
import { frame, frameBytesMax, frameKinds, framesOf, parseSandboxRequest } from '../../systemd/sandbox-protocol.ts';
import { serveSandbox } from './server.ts';

const known = Object.values(frameKinds);

describe('sandbox frames', () => {
  const read = async (chunks: Buffer[]): Promise<[number, string][]> => {
    const found: [number, string][] = [];
    const source = Readable.from(chunks, { objectMode: false });
    for await (const { kind, payload } of framesOf(source, known)) found.push([kind, payload.toString('latin1')]);
    return found;
  };

  it('arrive unchanged however the stream is split', async () => {
    const one = fc.tuple(fc.constantFrom(...known), fc.uint8Array({ maxLength: 40 }));
    await fc.assert(
      fc.property(fc.array(one), fc.integer({ min: 1, max: 50 }), async (sent, size) => {
        const all = Buffer.concat(sent.map(([kind, payload]) => frame(kind, payload)));
        const chunks = Array.from({ length: Math.ceil(all.length / size) }, (_, at) =>
          all.subarray(at * size, (at + 1) * size),
        );
        const wanted = sent.map(([kind, payload]) => [kind, Buffer.from(payload).toString('latin1')]);
        expect(await read(chunks)).toEqual(wanted);
      }),
    );
  });

  it('with an unknown kind or excessive length fail before their payload arrives', async () => {
    await expect(read([frame(99)])).rejects.toThrow('unknown frame kind 99');
    const long = Buffer.from([frameKinds.stdin, 0, 0, 0, 0]);
    long.writeUInt32BE(frameBytesMax + 1, 1);
    await expect(read([long])).rejects.toThrow('too long');
  });

  it('that are truncated are dropped', async () => {
    expect(await read([frame(frameKinds.stdin, Buffer.from('abc')).subarray(0, 7)])).toEqual([]);
  });
});

describe('a sandbox request', () => {
  const good = { argv: ['true'], stdin: false };

  it.each([
    ['no JSON', '{', 'not JSON'],
    ['a list', '[]', 'not an object'],
    ['null', 'null', 'not an object'],
    ['without argv', '{"stdin":false}', 'no argv'],
    ['with an argv that is a string', '{"argv":"id","stdin":false}', 'its argv'],
    ['with a number in argv', '{"argv":["id",7],"stdin":false}', 'its argv'],
    ['with an empty argv', '{"argv":[],"stdin":false}', 'argv[0]'],
    ['with a user to run as', JSON.stringify({ ...good, user: 'root' }), 'an unknown field'],
    ['with a __proto__ field', '{"argv":["id"],"stdin":false,"__proto__":{}}', 'an unknown field'],
    ['with a variable that is a number', JSON.stringify({ ...good, env: { A: 1 } }), 'its env'],
    ['with an invalid variable name', JSON.stringify({ ...good, env: { 'A=B': '1' } }), 'environment variable'],
    ['with a NUL', JSON.stringify({ argv: ['a\0b'], stdin: false }), 'NUL'],
    ['with half a millisecond', JSON.stringify({ ...good, timeoutMs: 0.5 }), 'timeout'],
    ['for a year', JSON.stringify({ ...good, timeoutMs: 3e10 }), 'timeout'],
  ])('%s is refused', (_, text, why) => {
    expect(parseSandboxRequest(text)).toEqual(expect.stringContaining(why));
  });

  it('is read as it was written', () => {
    const request = { ...good, cwd: '/tmp', env: { A: 'b' }, timeoutMs: 5 };
    expect(parseSandboxRequest(JSON.stringify(request))).toEqual(request);
  });
});

describe('a sandboxed command', () => {
  let dir: string;
  let path: string;
  let server: Server;
  let served: Promise<void>[];
  beforeEach(async () => {
    dir = mkdtempSync(join(tmpdir(), 'sandbox-'));
    path = join(dir, 'task.sock');
    served = [];
    server = createServer((socket) => void served.push(serveSandbox(socket)));
    await new Promise<void>((resolve) => server.listen(path, resolve));
  });
  afterEach(async () => {
    await Promise.all(served);
    await new Promise((resolve) => server.close(resolve));
    rmSync(dir, { recursive: true, force: true });
  });

  async function collect(
    request: TaskRequest,
    io: Partial<TaskIo> = {},
  ): Promise<TaskStatus & { out: Buffer; err: string }> {
    const out: Uint8Array[] = [];
    const err: Uint8Array[] = [];
    const status = await runSandboxed(path, request, {
      onStdout: (chunk) => void out.push(chunk),
      onStderr: (chunk) => void err.push(chunk),
      ...io,
    });
    return { ...status, out: Buffer.concat(out), err: Buffer.concat(err).toString() };
  }
  const alive = (pid: number): boolean => identify(pid) !== null;
  const until = (condition: () => boolean) => expect.poll(condition, { timeout: 10_000, interval: 10 }).toBe(true);

  it('reports its exit code, stdout, stderr and signal', async () => {
    const ended = await collect({ argv: ['sh', '-c', 'echo out; echo err >&2; exit 7'] });
    expect(ended).toMatchObject({ exitCode: 7, signal: null, timedOut: false, spawnError: '', err: 'err\n' });
    expect(ended.out.toString()).toBe('out\n');
    expect(await collect({ argv: ['sh', '-c', 'kill -KILL $$'] })).toMatchObject({ exitCode: null, signal: 'SIGKILL' });
    expect((await collect({ argv: ['/no/such/program'] })).spawnError).toContain('ENOENT');
  });

  it('passes every byte through, in and out', async () => {
    const stdin = Buffer.from(Array.from({ length: 256 * 3000 }, (_, at) => at % 256));
    expect((await collect({ argv: ['cat'], stdin })).out.equals(stdin)).toBe(true);
    const streamed = await collect({ argv: ['cat'] }, { stdin: Readable.from([stdin, stdin], { objectMode: false }) });
    expect(streamed.out.equals(Buffer.concat([stdin, stdin]))).toBe(true);
  });

  it('may exit without reading its input', async () => {
    expect(await collect({ argv: ['true'], stdin: Buffer.alloc(4 << 20) })).toMatchObject({ exitCode: 0 });
  });

  it('waits for a slow reader without buffering its output', async () => {
    let taken = 0;
    let release = (): void => undefined;
    const slow = new Promise<void>((resolve) => {
      release = resolve;
    });
    const script = 'head -c 8000000 /dev/zero; echo done >&2';
    let done = false;
    const running = collect(
      { argv: ['sh', '-c', script] },
      {
        onStdout: async (chunk) => {
          taken += chunk.length;
          await slow;
        },
        onStderr: () => {
          done = true;
        },
      },
    );
    await until(() => taken > 0);
    expect([taken <= 64 << 10, done]).toEqual([true, false]);
    release();
    expect(await running).toMatchObject({ exitCode: 0 });
    expect([taken, done]).toEqual([8_000_000, true]);
  });

  it('stops at its timeout and when it is aborted', async () => {
    expect(await collect({ argv: ['sleep', '60'], timeoutMs: 50 })).toMatchObject({
      timedOut: true,
      signal: 'SIGTERM',
    });
    const off = new AbortController();
    const argv = ['sh', '-c', 'echo up; exec sleep 60'];
    const status = await collect({ argv }, { signal: off.signal, onStdout: () => off.abort() });
    expect(status).toMatchObject({ timedOut: false, exitCode: null, signal: 'SIGTERM' });
  });

  it('stops when its reader fails', async () => {
    const status = await collect({ argv: ['yes'] }, { onStdout: () => Promise.reject(new Error('gone')) });
    expect(status.exitCode).toBeNull();
  });

  const begin = (request: object): Socket => {
    const socket = connect(path);
    socket.write(frame(frameKinds.request, Buffer.from(JSON.stringify(request))));
    return socket;
  };
  const pidFrom = async (socket: Socket): Promise<number> => {
    for await (const { kind, payload } of framesOf(socket, known)) {
      if (kind === frameKinds.stdout) return Number(payload.toString());
    }
    throw new Error('it wrote nothing');
  };

  it('stops when its client disconnects, even while reading is paused', async () => {
    const request = { argv: ['sh', '-c', 'echo $$; exec sleep 60'], stdin: true };
    const caller = begin(request);
    const pid = await pidFrom(caller);
    caller.write(frame(frameKinds.stdin, Buffer.alloc(1 << 20)));
    caller.write(frame(frameKinds.stdin, Buffer.alloc(1 << 20)));
    await until(() => caller.writableLength === 0 || caller.writableNeedDrain);
    caller.destroy();
    await until(() => !alive(pid));
  });

  it('is not started, or is stopped, if the client sends invalid frames', async () => {
    const replyTo = async (sentBytes: Buffer): Promise<string> => {
      const socket = connect(path);
      socket.write(sentBytes);
      for await (const { kind, payload } of framesOf(socket, known)) {
        if (kind !== frameKinds.end) continue;
        socket.destroy();
        return (JSON.parse(payload.toString()) as TaskStatus).spawnError;
      }
      return 'nothing';
    };
    expect(await replyTo(Buffer.from('GET / HTTP/1.1\r\n\r\n'))).toContain('unknown frame kind 71');
    expect(await replyTo(frame(frameKinds.stdin, Buffer.from('first')))).toContain('it must be the first frame');
    expect(await replyTo(frame(frameKinds.request, Buffer.from('{}')))).toContain('it has no argv');
    const caller = begin({ argv: ['sh', '-c', 'echo $$; exec sleep 60'], stdin: false });
    const pid = await pidFrom(caller);
    caller.write(Buffer.from('rubbish rubbish'));
    await until(() => !alive(pid));
    caller.destroy();
  });

  it('that systemd never started is not reported as killed', async () => {
    const full = createServer((socket) => socket.destroy());
    const dropping = join(dir, 'self-test.sock');
    await new Promise<void>((resolve) => full.listen(dropping, resolve));
    const run = runSandboxed(dropping, { argv: ['true'] }, { onStdout: () => {}, onStderr: () => {} });
    await expect(run).rejects.toMatchObject({
      code: 'service-manager',
      detail: { wanted: expect.stringContaining('MaxConnections= of claudecluster-self-test.socket') },
    });
    await new Promise((resolve) => full.close(resolve));
  });

  it('confirms that its unit has started before it runs', async () => {
    const socket = begin({ argv: ['echo', 'begun'], stdin: false });
    const { value: first } = await framesOf(socket, known).next();
    expect(first?.kind).toBe(frameKinds.alive);
    socket.destroy();
  });

  it('fails with instructions if nothing listens on the socket', async () => {
    await expect(
      runSandboxed(join(dir, 'none'), { argv: ['true'] }, { onStdout: () => {}, onStderr: () => {} }),
    ).rejects.toMatchObject({
      code: 'service-manager',
      detail: { next: expect.stringContaining('systemctl start') },
    });
  });
});
