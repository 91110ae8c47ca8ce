/** A daemon's builds in this process, with the real client's packing, the program of a build and root's import. */
import { randomBytes } from 'node:crypto';
import { mkdirSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { expect, onTestFinished } from 'vitest';
import { systemClock } from '../../src/adapters/system-clock.ts';
import { runListOrDeriveJob } from '../../src/agent/services/builds/build-derive.ts';
import { createBuilds } from '../../src/agent/services/builds/builds.ts';
import { createServiceTransfers } from '../../src/agent/services/releases/transfers.ts';
import { importList } from '../../src/guard/service/releases/import.ts';
import { reuseInstall } from '../../src/guard/service/requests/builds.ts';
import type { BuildOrder, BuildResult } from '../../src/ports/builds.ts';
import { packService } from '../../src/project/pack.ts';
import { sendRelease } from '../../src/release/exchange.ts';
import type { ReleaseSource } from '../../src/release/list.ts';
import { changedDuringUpload } from '../../src/release/upload.ts';
import { serveBuild } from '../../src/sandbox/build/serve.ts';
import { createServiceBase, createServiceInbox, emptyRelease } from '../../src/services/base-directory.ts';
import type { RunBuild } from '../../src/services/build-protocol.ts';
import type { ServiceHost } from '../../src/services/service-host.ts';
import { removeDir, tempDir } from './temp.ts';

export interface Outcome extends BuildResult {
  way: 'derived' | 'sandbox';
  log: string;
}

const logger = { debug() {}, info() {}, warn() {}, error() {}, child: () => logger };

/** @param env the host's variables for builds */
export function createBuildDaemon(env: Record<string, string> = {}) {
  const root = tempDir('daemon');
  onTestFinished(() => removeDir(root));
  const base = join(root, 'store', 'shop');
  const inbox = join(root, 'inbox', 'shop');
  const cacheDir = join(root, 'cache');
  for (const dir of ['store', 'inbox']) mkdirSync(join(root, dir));
  createServiceBase(base);
  /** Tests may change these. */
  const state = { env, secrets: {} as Record<string, string>, laterMs: 0, current: '' };
  const bytesMax = 2 ** 30;
  const socket = join(root, 'socket');
  let program: Promise<number> | undefined;

  const request: ServiceHost['request'] = async (_, change) => {
    if (change.verb === 'reuse-install') reuseInstall([cacheDir]);
    if (change.verb === 'stop-build') await program;
    if (change.verb === 'import' && change.release !== emptyRelease)
      await importList({ base, inbox, hash: change.release, share: true, layered: true, bytesMax, reserveBytes: 0 });
    if (change.verb !== 'start-build') return;
    const server = createServer((connection) => {
      server.close();
      connection.on('error', () => {});
      program = serveBuild(connection, { ...state, workDir: join(root, 'work'), cacheDir });
    }).listen(socket);
  };
  const host = {
    names: () => ['shop'],
    baseOf: () => base,
    inboxOf() {
      createServiceInbox(inbox);
      return inbox;
    },
    request,
    buildSocket: () => socket,
    buildSettings: () => JSON.stringify(state.env),
  };
  const clock = { ...systemClock, nowMs: () => systemClock.nowMs() + state.laterMs };
  const shared = { nodeId: 'n1', host, clock, logger, reserveBytes: 0 };
  const releases = createServiceTransfers({
    ...shared,
    inboxes: join(root, 'inbox'),
    runListJob: runListOrDeriveJob,
    locate: async () => ({ current: state.current, holdersOf: async () => [] }),
    pushBytesMax: undefined,
    transfersWith: () => expect.unreachable(),
  });
  const start = () => createBuilds({ ...shared, releases, own: root });
  const daemon = start();

  async function buildOn(builds: typeof daemon, order: BuildOrder, source: ReleaseSource): Promise<Outcome> {
    await builds.prepare('shop', order, JSON.stringify(state.secrets));
    program = undefined;
    const ticket = { service: 'shop', id: order.id };
    const result =
      (await upload(builds.run, { ...ticket, mayRepeat: true }, source)) ?? (await upload(builds.run, ticket, source));
    return { ...(result ?? expect.unreachable()), way: program === undefined ? 'derived' : 'sandbox' };
  }

  let count = 0;
  /** Each call has a new version. A derived release must equal what a sandbox makes of the same order and cache. */
  async function build(path: string, changes: Partial<BuildOrder> = {}): Promise<Outcome> {
    count += 1;
    const { spec, source, recipe = expect.unreachable() } = await packService({ path, version: `1.${count}`, env: {} });
    const built = { arch: process.arch, ...(recipe.node !== undefined && { node: true as const }) };
    const id = randomBytes(8).toString('hex');
    const order = { id, spec: { ...spec, built }, recipe, source: source.list.hash, hosts: [], bytesMax, ...changes };
    const outcome = await buildOn(daemon, order, source);
    if (outcome.way === 'sandbox') return outcome;
    const { release, notes } = outcome;
    const log = expect.stringContaining('reusing the result of `install`');
    const wanted = await buildOn(start(), order, source).catch(String);
    expect(wanted).toEqual({ way: 'sandbox', release, notes, log });
    return outcome;
  }

  return { root, base, cacheDir, state, build };
}

/** Returns null if the host wants the call again. */
async function upload(run: RunBuild, ticket: Parameters<RunBuild>[0], source: ReleaseSource) {
  const up = new PassThrough().on('error', () => {});
  const down = new PassThrough();
  const over = new AbortController();
  const { signal } = over;
  sendRelease(source, { input: down, output: up, signal }, changedDuringUpload).catch(() => {});
  const chunks: Buffer[] = [];
  const output = async (chunk: Buffer): Promise<void> => void down.write(chunk);
  const log = async (chunk: Buffer): Promise<void> => void chunks.push(chunk);
  const result = await run(ticket, { input: up, output, log, signal }).finally(() => over.abort());
  return result === 'repeat' ? null : { ...result, log: Buffer.concat(chunks).toString() };
}
