/**
 * The program in a build's sandbox (design/hosts.md). It runs as the build's user, and speaks protocol.ts to the
 * daemon.
 *
 * source.ts receives the source, node.ts fetches Node.js, variables.ts makes the environment, with-managers.ts runs the
 * script, and cache.ts bounds what stays for the next build.
 */
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { PassThrough, Writable } from 'node:stream';
import { errorLine } from '../../base/process-output.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { BuildOrder, BuildResult } from '../../ports/builds.ts';
import { findOutput, packBuilt } from '../../project/pack-built.ts';
import { diskError, withPeriodicCheck } from '../../release/disk-space.ts';
import { type Differs, sendRelease, type TransferIo } from '../../release/exchange.ts';
import { type ReleaseSource, shownPath } from '../../release/list.ts';
import { outputPath } from '../../services/build-protocol.ts';
import { commitVariable, type Variables } from '../../services/environment.ts';
import { readFrames, writeFrame } from '../../services/one-off-protocol.ts';
import { createMask } from '../../services/secrets/mask.ts';
import { buildCache, closeCache, emptyDirectory, openCache } from './cache.ts';
import { takeHomeFiles } from './home-files.ts';
import { installNode, moveNodeInto } from './node.ts';
import { findSecrets, passwordsIn } from './secrets.ts';
import { receiveSource } from './source.ts';
import { buildVariables } from './variables.ts';
import { runWithManagers } from './with-managers.ts';

export interface BuildHost {
  /** The script runs here. The directory is created or emptied, so it may be a mount point. */
  workDir: string;
  /** It belongs to one service, and to one build at a time. */
  cacheDir: string;
  /** The secrets that the recipe lists. */
  secrets: Variables;
  /** What the host sets for all builds: PATH, and its mirrors. */
  env: Variables;
  /** Receives the id of the process that leads the script's session. */
  onSpawn?(pid: number): void;
}

const changed: Differs = ({ path }, why) =>
  new ClusterError('release-invalid', `${shownPath(path)} changed after the build`, {
    seen: why,
    next: 'make the script wait for the processes that it starts',
  });

/** Runs the build that arrives on the socket. Returns 0 or 1 after the socket has closed. Never rejects. */
export async function serveBuild(socket: Socket, host: BuildHost): Promise<number> {
  const frames = readFrames(socket);
  const { value: first } = await frames.next();
  if (first?.kind !== 'command') return 1;
  const gone = new AbortController();
  const [upload, download] = [transferOn(socket, gone.signal), transferOn(socket, gone.signal)];
  const closed = passInput(frames, upload, download).then(() => gone.abort());
  upload.output.once('finish', () => void writeFrame(socket, 'received'));
  let mask = createMask([]);
  let exitCode = 0;
  try {
    const order = JSON.parse(first.data.toString()) as BuildOrder;
    const hidden = [...Object.values(host.secrets), ...[host.env, order.spec.env, host.secrets].flatMap(passwordsIn)];
    mask = createMask(hidden);
    const log = (text: string): Promise<void> => writeFrame(socket, 'stderr', text);
    const { source, notes } = await build(order, host, { upload, hidden, log });
    const result: BuildResult = { release: source.list.hash, notes: notes.map(mask) };
    await writeFrame(socket, 'built', JSON.stringify(result));
    await sendRelease(source, download, changed);
  } catch (thrown) {
    exitCode = 1;
    await writeFrame(socket, 'failed', errorLine(masked(asClusterError(diskError(thrown, 'the build')), mask)));
  }
  for (const { input } of [upload, download]) input.destroy();
  // If this end closed first, the daemon's next write would fail, and it would lose the frames that it has not read.
  await closed;
  await emptyDirectory(host.workDir).catch(() => {});
  return exitCode;
}

interface Channels {
  upload: TransferIo;
  /** The values that no output may show. */
  hidden: string[];
  log(text: string): Promise<void>;
}

async function build(
  order: BuildOrder,
  host: BuildHost,
  { upload, hidden, log }: Channels,
): Promise<{ source: ReleaseSource; notes: string[] }> {
  const { recipe } = order;
  const { workDir, onSpawn } = host;
  const cache = buildCache(host.cacheDir);
  const say = (line: string): Promise<void> => log(`claudecluster: ${line}\n`);
  await emptyDirectory(workDir);
  await openCache(cache);
  try {
    const gitCommit = await receiveSource(order, cache.sources, workDir, upload);
    const env = { ...buildVariables(order, host, cache), ...commitVariable(gitCommit) };
    const cwd = join(workDir, order.spec.workspace ?? '');
    const managerNotes = await withinTimeout(order, upload.signal, async (signal) => {
      if (recipe.node !== undefined) await installNode(recipe.node, { cache, env, signal, say });
      return runWithManagers(order, { top: workDir, cache }, { cwd, env, hidden, signal, log, onSpawn });
    });
    const output = findOutput(workDir, outputPath(order));
    if (recipe.node !== undefined) await moveNodeInto(output, cache.node);
    const { source, notes } = await packBuilt(workDir, order, gitCommit);
    notes.push(...(await takeHomeFiles(cache, recipe.output)));
    return { source, notes: [...managerNotes, ...notes, ...(await findSecrets(source, host.secrets))] };
  } finally {
    for (const line of await closeCache(cache).catch(() => [])) await say(line);
  }
}

/** Aborts `work` at the timeout. The daemon and root watch the disk, because only they know its reserve. */
async function withinTimeout<T>(
  { recipe: { timeoutMs } }: BuildOrder,
  signal: AbortSignal,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const endMs = performance.now() + timeoutMs;
  const check = async (): Promise<ClusterError | null> => {
    if (performance.now() < endMs) return null;
    const next = 'raise `buildTimeout` in the manifest. A script must not start a server or watch for changes';
    return new ClusterError('release-invalid', `the build did not finish within ${timeoutMs / 1_000}s`, { next });
  };
  return withPeriodicCheck(signal, check, work);
}

function masked({ code, message, detail }: ClusterError, mask: (text: string) => string): ClusterError {
  const texts = JSON.stringify(detail, (_, value: unknown) => (typeof value === 'string' ? mask(value) : value));
  return new ClusterError(code, mask(message), JSON.parse(texts));
}

type Transfer = TransferIo & { input: PassThrough };

function transferOn(socket: Socket, signal: AbortSignal): Transfer {
  const write = (chunk: Buffer, _: unknown, done: () => void): void =>
    void writeFrame(socket, 'stdout', chunk).then(done);
  return { input: new PassThrough().on('error', () => {}), output: new Writable({ write }), signal };
}

/** Resolves when the socket has closed. That also ends the second transfer, which needs no `endOfInput`. */
async function passInput(frames: ReturnType<typeof readFrames>, upload: Transfer, download: Transfer): Promise<void> {
  for await (const { kind, data } of frames) {
    if (kind === 'endOfInput') upload.input.end();
    const { input } = upload.output.writableEnded ? download : upload;
    if (kind !== 'stdin' || !input.writable || input.write(data)) continue;
    await new Promise<void>((resolve) => {
      const done = (): void => resolve(void input.off('drain', done).off('close', done));
      input.on('drain', done).on('close', done);
    });
  }
}
