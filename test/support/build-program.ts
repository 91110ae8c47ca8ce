/** Runs the program of a build in this process, between a real client's upload and a real receiver of releases. */
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, openSync, writeFileSync } from 'node:fs';
import { connect, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { systemClock } from '../../src/adapters/system-clock.ts';
import { relayBuild } from '../../src/agent/services/builds/build-relay.ts';
import { errorLine } from '../../src/base/process-output.ts';
import { asClusterError, type ClusterError } from '../../src/errors.ts';
import type { BuildOrder, BuildRecipe } from '../../src/ports/builds.ts';
import type { ServiceSpec } from '../../src/ports/services.ts';
import { assembleRelease } from '../../src/release/assemble.ts';
import { sendRelease, type TransferIo } from '../../src/release/exchange.ts';
import { brokenTransfer, incomingPath } from '../../src/release/incoming.ts';
import { pathIn } from '../../src/release/list.ts';
import { receiveRelease } from '../../src/release/receive.ts';
import { readSpec, serviceMarker } from '../../src/release/service-tree.ts';
import { releasePath } from '../../src/release/store.ts';
import { listOfTree } from '../../src/release/stored-list.ts';
import { hashServiceTreeSync } from '../../src/release/tree-hash.js';
import { type BuildHost, serveBuild } from '../../src/sandbox/build/serve.ts';
import { spoolName } from '../../src/services/build-protocol.ts';
import { writeServiceTree } from '../../src/services/testing/service-tree.ts';
import { tempDir } from './temp.ts';

export interface BuildInput extends Partial<Omit<BuildRecipe, 'secrets'>> {
  rebuild?: boolean;
  /** Further fields of the spec. */
  spec?: Partial<ServiceSpec>;
  run?: string[];
  files?: Record<string, string>;
  secrets?: Record<string, string>;
  /** The host's variables, and those of the manifest. */
  env?: Record<string, string>;
  manifestEnv?: Record<string, string>;
  /** The client goes away when the log matches. */
  cancelAt?: RegExp;
}

export interface BuildOutcome {
  log: string;
  /** The contents that the program asked the client for. */
  uploadedBytes: number;
  error?: ClusterError;
  /** The received release, or '' if there is none. */
  dir: string;
  notes: string[];
}

export interface BuildProgram {
  cacheDir: string;
  build(input: BuildInput): Promise<BuildOutcome>;
}

export function createBuildProgram(host: Pick<BuildHost, 'registryIdleMs' | 'spoolDir'> = {}): BuildProgram {
  const root = tempDir('build');
  const [cacheDir, workDir, base] = [join(root, 'cache'), join(root, 'work'), join(root, 'shop')];
  const bytesMax = 1024 ** 3;
  mkdirSync(base);
  writeFileSync(join(base, serviceMarker), 'shop');

  async function receive(
    hash: string,
    io: TransferIo & { isSpooled: boolean },
  ): Promise<{ exitCode: number; stderr: string }> {
    try {
      mkdirSync(incomingPath(base, hash), { recursive: true });
      await receiveRelease({ inbox: base, store: base, hash, bytesMax, isSpooled: io.isSpooled }, io);
      const file = join(host.spoolDir ?? '', spoolName(hash));
      const spool = io.isSpooled ? { open: () => openSync(file, 'r'), remove() {} } : undefined;
      await assembleRelease({ base, inbox: base, hash, bytesMax, share: true, spool });
      return { exitCode: 0, stderr: '' };
    } catch (thrown) {
      return { exitCode: 1, stderr: errorLine(asClusterError(thrown)) };
    }
  }

  async function build({ rebuild = false, spec: fields, ...input }: BuildInput): Promise<BuildOutcome> {
    const { files = {}, secrets = {}, env = {}, manifestEnv = {}, run = ['/bin/true'], cancelAt, ...settings } = input;
    const path = mkdtempSync(join(root, 'source-'));
    writeServiceTree(path, { v: 2, run, env: manifestEnv }, files);
    const list = listOfTree({ path, tree: hashServiceTreeSync(path) });
    const recipe = { timeoutMs: 600_000, ...settings, secrets: Object.keys(secrets) };
    const built = { arch: process.arch, ...(recipe.node !== undefined && { node: true as const }) };
    const spec = { ...(readSpec(path) as ServiceSpec), ...fields, ...(recipe.image ? { image: {} } : { built }) };
    const hosts = recipe.image ? [{ nodeId: 'host1', arch: process.arch }] : [];
    const order: BuildOrder = { id: 'one', recipe, source: list.hash, spec, hosts, bytesMax, rebuild };

    const server = createServer().listen(join(root, 'socket'));
    const daemon = connect(join(root, 'socket')).on('error', () => {});
    const [socket] = (await once(server, 'connection')) as [Socket];
    server.close();
    const served = serveBuild(
      socket.on('error', () => {}),
      { ...host, workDir, cacheDir, secrets, env },
    );

    const outcome: BuildOutcome = { log: '', uploadedBytes: 0, dir: '', notes: [] };
    const [up, down, cancel] = [new PassThrough(), new PassThrough(), new AbortController()];
    const { signal } = cancel;
    const onProgress: TransferIo['onProgress'] = ({ bytesTotal }) => {
      outcome.uploadedBytes = bytesTotal;
    };
    const source = { list, locate: (entry: { path: string }) => ({ file: pathIn(path, entry.path) }) };
    const sent = sendRelease(source, { input: down, output: up, signal, onProgress }, (_, why) => brokenTransfer(why));
    sent.catch(() => {});
    const log = async (chunk: Uint8Array): Promise<void> => {
      outcome.log += Buffer.from(chunk).toString();
      if (cancelAt?.test(outcome.log)) cancel.abort();
    };
    const io = { input: up, output: async (chunk: Uint8Array) => void down.write(chunk), log, signal };
    try {
      const result = await relayBuild(daemon, order, io, { clock: systemClock, receive, onPacking() {} });
      return { ...outcome, ...(result && { dir: releasePath(base, result.release), notes: result.notes }) };
    } catch (thrown) {
      return { ...outcome, error: asClusterError(thrown) };
    } finally {
      cancel.abort();
      daemon.destroy();
      await served;
    }
  }

  return { cacheDir, build };
}
