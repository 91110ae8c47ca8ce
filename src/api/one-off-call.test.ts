/** One-off commands from the client to real processes. The test plays the host's service manager. */
import { createHash, randomBytes } from 'node:crypto';
import { existsSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { auditInMemory } from '../../test/support/audit.ts';
import { createFixture, type Fixture, tlsFor } from '../../test/support/grpc-fixture.ts';
import { jumpingClock } from '../../test/support/jumping-clock.ts';
import { alive } from '../../test/support/processes.ts';
import { waitFor } from '../../test/support/wait.ts';
import type { AuditEvent } from '../agent/audit/line.ts';
import { createOneOffs } from '../agent/services/commands/one-off.ts';
import { acceptDaemon, serveOneOff } from '../sandbox/one-off/serve.ts';
import { importCommand, reindexCommand } from '../services/database-import.ts';
import type { OneOffInput, OneOffIo, OneOffRequest } from '../services/one-off-protocol.ts';
import type { HostRequest, ServiceHost } from '../services/service-host.ts';
import { oneOffsOn } from './one-off-call.ts';
import { loadProto } from './proto.ts';

const proto = loadProto();
const audited: AuditEvent[] = [];
const requested: HostRequest[] = [];
let fixture: Fixture;
let address: string;
let cwd: string;
let served: ReturnType<typeof serveOneOff>;

beforeAll(async () => {
  fixture = await createFixture();
  const runSocket = (_: string, id: string): string => join(fixture.base, `${id}.sock`);
  const request: ServiceHost['request'] = async (name, change) => {
    requested.push(change);
    cwd = mkdtempSync(join(fixture.base, 'release-'));
    writeFileSync(join(cwd, 'notes.txt'), '');
    const server = createServer().listen(runSocket(name, 'id' in change ? change.id : ''));
    const surroundings = { spec: {}, cwd, env: { PATH: '/usr/bin:/bin', TOKEN: 'secret' }, version: '1.8.0' };
    served = acceptDaemon(server).then((socket) => serveOneOff(socket ?? expect.unreachable(), surroundings));
  };
  const host = { names: () => ['shop'], runSocket, request } as ServiceHost;
  const run = createOneOffs({ report: async () => ({}), nodeId: 'n1', host, clock: jumpingClock() });
  ({ address } = await fixture.serve({ nodeServices: { run }, audit: auditInMemory(audited) }));
}, 120_000);
afterAll(() => fixture.close());

async function* inputOf(chunks: Iterable<Uint8Array>): AsyncGenerator<OneOffInput> {
  for (const stdin of chunks) yield { stdin };
  yield { endOfInput: true };
}
function* forever(onChunk = (): void => {}): Generator<Uint8Array> {
  for (; ; onChunk()) yield Buffer.alloc(64 * 1024, 'y\n');
}

async function run(
  request: string[] | OneOffRequest,
  io: Partial<OneOffIo> = {},
  tls = fixture.operator,
  at = address,
) {
  const [stdout, stderr]: [Uint8Array[], Uint8Array[]] = [[], []];
  const code = await oneOffsOn({ nodeId: 'n1', address: at }, { tls, proto })(
    Array.isArray(request) ? { service: 'shop', argv: request } : request,
    {
      input: inputOf([]),
      started: async () => {},
      stdout: async (chunk) => void stdout.push(chunk),
      stderr: async (chunk) => void stderr.push(chunk),
      signal: new AbortController().signal,
      ...io,
    },
  );
  return { code, stdout: Buffer.concat(stdout).toString(), stderr: Buffer.concat(stderr).toString() };
}

it('a one-off command gets its arguments as typed, and can open its three streams by name', async () => {
  const script = 'cat /dev/stdin > /dev/stdout; cat /dev/stdin; echo "$1 $TOKEN" > /dev/stderr; exit 7';
  const result = await run(['sh', '-c', script, 'sh', '$TOKEN $$'], { input: inputOf([Buffer.from('a\r\nb')]) });
  expect(result).toEqual({ code: 7, stdout: 'a\r\nb', stderr: '$TOKEN $$ secret\n' });
});

it('only `outside` and the commands for the database ask the host for a sandbox outside the image', async () => {
  await run({ service: 'shop', argv: ['true'], outside: true });
  expect(JSON.stringify(audited)).toContain('service shop: run outside the image: true');
  for (const program of [importCommand, reindexCommand, 'true']) await run([program]);
  expect(requested.slice(-4).map((one) => 'outside' in one)).toEqual([true, true, true, false]);
  expect(requested.slice(-4).map((one) => 'usesNoPassword' in one)).toEqual([false, true, true, false]);
});

it('a direct command runs, and the audit log says that it skips the entrypoint', async () => {
  expect(await run({ service: 'shop', argv: ['echo', 'a'], direct: true })).toMatchObject({ code: 0, stdout: 'a\n' });
  expect(JSON.stringify(audited)).toContain('service shop: run without the entrypoint: echo a');
});

it.each([{}, { direct: true }, { outside: true }])(
  'a command for a copy that the host does not have never starts on the live data: %j',
  async (how) => {
    const before = requested.length;
    const request = { service: 'shop', argv: ['true'], onCopy: '0123456789abcdef', ...how };
    await expect(run(request)).rejects.toThrow('the command on the copy of shop failed');
    expect([requested.length, JSON.stringify(audited.slice(-2))]).toEqual([
      before,
      expect.stringContaining('on a copy'),
    ]);
  },
);

it('a one-off command passes binary data of many windows byte for byte', async () => {
  const chunks = Array.from({ length: 100 }, () => randomBytes(100_001));
  const hash = createHash('sha256');
  await run(['cat'], { input: inputOf(chunks), stdout: async (chunk) => void hash.update(chunk) });
  expect(hash.digest('hex')).toBe(createHash('sha256').update(Buffer.concat(chunks)).digest('hex'));
});

it('a command that ignores endless input delivers all of its output to a slow client', async () => {
  let [sent, received] = [0, 0];
  const input = inputOf(forever(() => sent++));
  const stdout = async ({ length }: Uint8Array): Promise<void> => {
    received += length;
    await new Promise((resolve) => setImmediate(resolve));
  };
  const { code } = await run(['head', '-c', '5000000', '/dev/zero'], { input, stdout });
  expect([code, received]).toEqual([0, 5_000_000]);
  expect(sent).toBeLessThan(200);
});

it.each([
  [['sh', '-c', 'kill -9 $$'], 137, ''],
  [['nowhere'], 127, 'cannot run nowhere: not found'],
  [['./notes.txt'], 126, 'not executable'],
  [[''], 127, 'not found'],
])('the one-off command %j exits with %i', async (argv, code, stderr) => {
  expect(await run(argv)).toEqual({ code, stdout: '', stderr: expect.stringContaining(stderr) });
});

it('a one-off command ends although a process that it left behind keeps its output open', async () => {
  const { stdout } = await run(['sh', '-c', 'sleep 600 & echo $!']);
  expect(stdout).toMatch(/^[1-9]\d+\n$/);
  expect(alive(Number(stdout))).toBe(true);
  process.kill(Number(stdout));
});

it.each([
  ['reads its input', 'cat > /dev/null; touch complete'],
  ['has stopped reading its input', 'sleep 600'],
])('a command that %s ends when its client is gone, and never sees the end of the input', async (_, work) => {
  const gone = new AbortController();
  let sent = 0;
  const input = inputOf(forever(() => sent++));
  const running = run(['sh', '-c', `echo $$ > pid; ${work}`], { input, signal: gone.signal });
  // More than the pipe and the socket hold.
  await waitFor('the input to flow', () => sent > 12 && existsSync(join(cwd, 'pid')), { timeoutMs: 30_000 });
  gone.abort();
  await expect(running).rejects.toMatchObject({ code: 'unavailable' });
  expect(await served).toBe(143);
  expect([alive(Number(readFileSync(join(cwd, 'pid'), 'utf8'))), existsSync(join(cwd, 'complete'))]).toEqual([
    false,
    false,
  ]);
});

it('a command on a terminal gets its arguments as typed, its size, and TERM', async () => {
  const script = 'stty size < /dev/tty; echo "$TERM $1"; exit 3';
  const terminal = { rows: 31, columns: 99, term: 'vt100' };
  const argv = ['sh', '-c', script, 'sh', `'"; $(id) \\`];
  const input = (async function* () {})();
  const result = await run({ service: 'shop', argv, terminal }, { input });
  expect(result).toEqual({ code: 3, stdout: `31 99\r\nvt100 '"; $(id) \\\r\n`, stderr: '' });
});

it('the audit log has who ran what and its exit code, without what looks like a secret', async () => {
  await run(['false', '--password', 'hunter2']);
  const entry = { who: 'operator/ann', what: 'service shop: run: false --password ***' };
  expect(audited.slice(-2)).toMatchObject([
    { ...entry, outcome: 'begun' },
    { ...entry, outcome: 'exit 1' },
  ]);
});

it.each(['deployer', 'viewer', 'node'] as const)('a %s may not run a one-off command', async (role) => {
  await expect(run(['true'], {}, await tlsFor(fixture.ca, role, 'n2'))).rejects.toMatchObject({ code: 'denied' });
});

it.each<[OneOffRequest, string]>([
  [{ service: 'blog', argv: ['true'] }, 'not-found'],
  [{ service: '../shop', argv: ['true'] }, 'usage'],
  [{ service: 'shop', argv: [] }, 'usage'],
  [{ service: 'shop', argv: ['a\0b'] }, 'usage'],
  [{ service: 'shop', stop: 'all' }, 'usage'],
])('the request %j is refused as %s', async (request, code) => {
  await expect(run(request)).rejects.toMatchObject({ code });
});
