/** A fake environment for one command or tool: captured output, a fake clock, and a scripted cluster. */
import type { Control } from '../../cluster/control/control-api.ts';
import { endpointsOf } from '../../cluster/control/endpoints.ts';
import { ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Context, Output, OutputFailure } from '../context.ts';
import type { Session } from '../session.ts';
import { fakeEvents, fakePlan, fakeRecord, fakeStatus, newVersion } from './documents.ts';
import { fakeServices } from './services.ts';

/** Every method responds as in a successful update, unless `change` overrides it. */
function fakeControl(change: Partial<Control> = {}): Control {
  return {
    status: async () => fakeStatus(),
    endpoints: async () => endpointsOf(await (change.status?.() ?? fakeStatus())),
    targets: async () => [],
    plan: async () => fakePlan(),
    start: async () => fakeRecord({ state: 'running', outcome: null, endedAt: '', lastEvent: 0 }),
    watch: async function* (_id, after) {
      yield* fakeEvents.filter(({ number }) => number > after);
    },
    listUpdates: async () => [],
    getUpdate: async () => fakeRecord(),
    controlUpdate: async () => fakeRecord({ state: 'running', outcome: null }),
    listReleases: async () => [],
    setQuarantine: async () => undefined,
    approveNode: async () => undefined,
    changeMembers: async () => ({}),
    manageReboots: async () => ({ schedule: null }),
    listNotices: async () => [],
    changeNotices: async () => ({}),
    openSession: async () => ({ certificate: '' }),
    checkCertificate: async () => ({ refused: null }),
    ...change,
  };
}

export function fakeSession(control: Partial<Control> = {}, change: Partial<Session> = {}): Session {
  const fullControl = fakeControl(control);
  return {
    control: fullControl,
    services: fakeServices(),
    endpoints: fullControl.endpoints,
    watch: (id, after, signal) => fullControl.watch(id, after, signal),
    push: async () => ({ bytesTransferred: 5000 }),
    upload: async () => ({ bytesTransferred: 5000 }),
    exec: async () => ({ exitCode: 0, signal: null, timedOut: false }),
    run: async () => 0,
    build: async () => ({ release: 'b'.repeat(64), notes: [], bytesTransferred: 0 }),
    survey: async () => ({ nodes: [], services: [] }),
    lastChanges: async () => [],
    diskUsage: async () => [],
    serviceLogs: async () => ({ lines: [], cursor: '', more: false }),
    close: async () => undefined,
    ...change,
  };
}

/** `sleep` advances the time and returns immediately. */
export function fakeClock(): Clock & { advance(ms: number): void } {
  let now = 1000;
  let ids = 0;
  return {
    advance: (ms) => {
      now += ms;
    },
    nowMs: () => now,
    wallIso: () => '2026-02-17T15:00:00.000Z',
    sleep: async (ms, signal) => {
      if (!signal?.aborted) now += ms;
      await new Promise((done) => setImmediate(done));
    },
    randomId: (bytes) => (++ids).toString(16).padStart(bytes * 2, '0'),
  };
}

export interface FakeWorld {
  ctx: Context;
  out(): string;
  err(): string;
  bytes(): Buffer;
  interrupt: AbortController;
  /** Each line of stdout, parsed. */
  json(): unknown[];
}

export function fakeWorld(
  session: Session | (() => Promise<Session>) = fakeSession(),
  change: Partial<Context> & { isTty?: boolean; stdoutFailure?: OutputFailure; stderrFailure?: OutputFailure } = {},
): FakeWorld {
  const out: Buffer[] = [];
  const err: Buffer[] = [];
  const interrupt = new AbortController();
  const output = (into: Buffer[], failure: OutputFailure | null = null): Output => ({
    isTty: change.isTty ?? false,
    columns: () => 100,
    rows: () => 40,
    write: async (chunk) => {
      if (failure === null) into.push(Buffer.from(chunk));
    },
    failure: () => failure,
  });
  const ctx: Context = {
    stdout: output(out, change.stdoutFailure),
    stderr: output(err, change.stderrFailure),
    env: { CLAUDECLUSTER_CONFIG: '/etc/claudecluster.yaml', NO_COLOR: '1' },
    cwd: '/',
    clock: fakeClock(),
    commandMs: () => 42_000,
    user: 'op@host',
    bundle: '/opt/claudecluster/index.js',
    program: ['/usr/bin/node', '/opt/claudecluster/index.js'],
    canAsk: false,
    ask: async () => false,
    askLine: async () => '',
    readInput: async () => Buffer.alloc(0),
    stdin: async function* () {},
    rawTerminal: async () => () => undefined,
    yieldToServices: () => undefined,
    interrupts: () => interrupt.signal,
    connect: async () => (typeof session === 'function' ? session() : session),
    serveMcp: async () => undefined,
    serveUi: async () => undefined,
    inspectRelease: async (dir) => ({ dir, version: newVersion, runtimes: null, done: async () => undefined }),
    ...change,
  };
  const text = (chunks: Buffer[]): string => Buffer.concat(chunks).toString('utf8');
  return {
    ctx,
    interrupt,
    out: () => text(out),
    err: () => text(err),
    bytes: () => Buffer.concat(out),
    json: () =>
      text(out)
        .trimEnd()
        .split('\n')
        .filter(Boolean)
        .map((row) => JSON.parse(row) as unknown),
  };
}

export const unavailable = new ClusterError('unavailable', 'no node answers', { next: 'look at the nodes' });
