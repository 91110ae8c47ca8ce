/** Runs restic once, and ends it when waiting cannot help. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { availableParallelism, totalmem } from 'node:os';
import { createInterface } from 'node:readline';
import { errno, orElse, readTextOrNull } from '../../../base/files.ts';
import { ClusterError } from '../../../errors.ts';
import type { RepositoryKeys } from '../../../ports/snapshots.ts';
import type { StepWatch } from '../../../services/snapshots/steps.ts';
import { isFinal, isRefusedAttribute, ResticError } from './failures.ts';

export const defaultLimits = {
  /** How long a bucket may stay silent when restic only opens or lists it, and during a transfer. */
  answerMs: 40_000,
  stallMs: 120_000,
  /** How long an upload waits for a lock, and how long pruning does, which can also happen next time. */
  uploadLockMs: 180_000,
  pruneLockMs: 10_000,
};

/** One step's access to a repository. */
export interface Session extends StepWatch {
  keys: RepositoryKeys;
  service: string;
  env: NodeJS.ProcessEnv;
  limits: typeof defaultLimits;
  /** It takes longer, with one thread and less memory. */
  isFrugal?: boolean;
}

/** A callback that throws ends restic, and the call fails with that error. */
export interface Call {
  args: string[];
  cwd?: string;
  stdin?: string;
  /** Gets each line of JSON from both streams. Standard output is then not kept. */
  onMessage?(message: Record<string, unknown>): void;
  onStart?(pid: number): void;
  /** Runs four times a second. */
  onTick?(writtenBytes: number): void;
  /** A number that changes while restic works without reading. */
  workDone?(): number;
}

export interface Outcome {
  /** Exit code 3 of `backup`. */
  skippedFiles: boolean;
  stdout: Buffer;
  /** The last lines of standard error. */
  warnings: string[];
}

/** In base64, it still fits the line of a step. */
const stdoutBytesMax = 45 * 1024 ** 2;
const unlockMs = 3000;
/** Retries and Go's runtime read less than this while a bucket is silent. */
const activityBytes = 64 * 1024;

function environment({ keys: { repository, password, s3 }, env, isFrugal }: Session): NodeJS.ProcessEnv {
  // Other backends start programs. Without keys, restic would ask the cloud's metadata service for the host's own.
  if (repository.startsWith('s3:') ? !s3?.accessKeyId || !s3.secretAccessKey : !repository.startsWith('/')) {
    throw new ClusterError('usage', `the repository ${repository} is neither S3 with keys nor an absolute path`, {
      next: 'run `claudecluster snapshots setup` with a path, or with s3:URL, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY',
    });
  }
  const memoryMiB = Math.min(totalmem(), process.constrainedMemory() || Infinity) / 1024 ** 2;
  const inherited = Object.entries(env).filter(([name]) => !/^(RESTIC_(?!CACHE_DIR)|AWS_|MINIO_|PWD$)/.test(name));
  return {
    ...Object.fromEntries(inherited),
    RESTIC_REPOSITORY: repository,
    RESTIC_PASSWORD: password,
    RESTIC_PROGRESS_FPS: '2',
    AWS_ACCESS_KEY_ID: s3?.accessKeyId,
    AWS_SECRET_ACCESS_KEY: s3?.secretAccessKey,
    AWS_DEFAULT_REGION: s3?.region,
    // Each thread has its own buffers. Near the soft limit, Go collects garbage more often.
    GOMAXPROCS: String(Math.min(availableParallelism(), Math.ceil(memoryMiB / 512))),
    GOMEMLIMIT: `${Math.max(160, Math.round(memoryMiB / 5))}MiB`,
    ...(isFrugal && { GOMAXPROCS: '1', GOGC: '20' }),
    TZ: 'UTC',
    // A file of patterns can only spell a line break as a variable.
    NEWLINE: '\n',
  };
}

/** The bytes that a process has read and written, on files and sockets. null if the kernel does not tell. */
function trafficOf(pid: number): { read: number; written: number } | null {
  const found = /rchar: (\d+)\nwchar: (\d+)/.exec(orElse(() => readTextOrNull(`/proc/${pid}/io`), null) ?? '');
  return found && { read: Number(found[1]), written: Number(found[2]) };
}

/** Returns a check that throws once a bucket is silent for too long. restic 0.14 would wait forever. */
function silenceCheck({ keys, limits }: Session, call: Call, warnings: string[]): (read: number) => void {
  const limitMs = ['snapshots', 'init', 'cat'].includes(call.args[0] ?? '') ? limits.answerMs : limits.stallMs;
  let last = { read: 0, work: 0, atMs: performance.now() };
  return (read) => {
    const now = { read, work: call.workDone?.() ?? 0, atMs: performance.now() };
    if (read - last.read > activityBytes || now.work !== last.work) last = now;
    if (keys.repository.startsWith('s3:') && now.atMs - last.atMs > limitMs) {
      throw new ResticError(keys.repository, [`no answer for ${limitMs / 1000}s`, ...warnings]);
    }
  };
}

/** Throws ResticError if restic reports a failure, and otherwise ClusterError or the reason of the signal. */
export async function runRestic(session: Session, call: Call): Promise<Outcome> {
  const { keys, signal } = session;
  signal.throwIfAborted();
  const child = spawn('restic', call.args, { cwd: call.cwd ?? '/', env: environment(session) });
  await once(child, 'spawn').catch((thrown) => {
    const what = errno(thrown) === 'ENOENT' ? 'is not installed' : `does not start (${errno(thrown)})`;
    throw new ClusterError('refused', `restic ${what}`, { next: 'run `apt-get install restic` on the host' });
  });
  const { pid = 0 } = child;
  const chunks: Buffer[] = [];
  const warnings: string[] = [];
  let [stdoutBytes, failedOpens, refusedAttributes] = [0, 0, 0];
  let failure: unknown;
  const guarded = (action: () => void): void => {
    try {
      if (failure === undefined) action();
    } catch (thrown) {
      failure = thrown;
      // Only this signal makes 0.14 remove its lock.
      child.kill('SIGINT');
      setTimeout(() => child.kill('SIGKILL'), unlockMs).unref();
    }
  };
  const onLine = (line: string): void => {
    const message = line.startsWith('{') ? orElse(() => JSON.parse(line), null) : null;
    if (message !== null && message.message_type !== 'exit_error') return void call.onMessage?.(message);
    const lines = String(message?.message ?? line).split('\n');
    warnings.push(...lines.filter(Boolean));
    warnings.splice(0, warnings.length - 50);
    if (/^\w+\(<config\/.* retrying after /.test(line)) failedOpens += 1;
    if (isRefusedAttribute(line)) refusedAttributes += 1;
    else if (isFinal(line) || failedOpens === 3) throw new ResticError(keys.repository, [line]);
  };
  const keep = (chunk: Buffer): void => {
    stdoutBytes += chunk.length;
    if (stdoutBytes > stdoutBytesMax) throw new ResticError(keys.repository, ['restic printed more than 45 MiB']);
    chunks.push(chunk);
  };
  guarded(() => call.onStart?.(pid));
  child.stdin.on('error', () => {}).end(call.stdin);
  for (const input of call.onMessage ? [child.stdout, child.stderr] : [child.stderr]) {
    createInterface({ input }).on('line', (line) => guarded(() => onLine(line)));
  }
  if (!call.onMessage) child.stdout.on('data', (chunk) => guarded(() => keep(chunk)));
  const checkSilence = silenceCheck(session, call, warnings);
  const tick = (): void => {
    signal.throwIfAborted();
    const traffic = trafficOf(pid);
    if (traffic !== null) checkSilence(traffic.read);
    call.onTick?.(traffic?.written ?? 0);
  };
  const timer = setInterval(() => guarded(tick), 250);
  const [code, killedBy] = await once(child, 'close').finally(() => clearInterval(timer));
  if (failure !== undefined) throw failure;
  if (killedBy !== null) {
    const next = 'check whether the host ran out of memory (`journalctl -k`), and try again';
    throw new ClusterError('unavailable', `restic was ended by ${killedBy}`, { next });
  }
  const skippedFiles = code === 3 && call.args[0] === 'backup';
  const hasAllData = warnings.includes(`Fatal: There were ${refusedAttributes} errors`);
  if (code !== 0 && !skippedFiles && !hasAllData) throw new ResticError(keys.repository, warnings);
  return { skippedFiles, stdout: Buffer.concat(chunks), warnings };
}
