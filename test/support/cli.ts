/** Runs the real CLI, dist/index.js, as a user would. */
import { type ChildProcess, spawn } from 'node:child_process';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { patience } from './patience.ts';

/** The clone's top directory, and its build. */
export const repoRoot = fileURLToPath(new URL('../..', import.meta.url));
export const dist = join(repoRoot, 'dist');

export interface CliOptions {
  /** Value of CLAUDECLUSTER_CONFIG. */
  config?: string;
  cwd?: string;
  env?: Record<string, string>;
  stdin?: string;
  /** After this many ms the process is killed (code null). Default 220,000; times `patience`. */
  timeoutMs?: number;
  /** The index.js of the build to run. Default: the build of this checkout. */
  bundle?: string;
  /** Ends the process (SIGTERM). */
  signal?: AbortSignal;
  /** 'inherit': the caller's own terminal, so that people see the live view; stdout and stderr are '' then. */
  stdio?: 'pipe' | 'inherit';
}

export interface CliResult {
  /** null when a signal ended it. */
  code: number | null;
  signal: string | null;
  stdout: string;
  stderr: string;
  /** Each line of stdout that is JSON, parsed. */
  json: unknown[];
}

/** Starts the CLI with pipes and returns the process, so that a test can watch or kill it. */
export function spawnCli(args: string[], options: CliOptions = {}): ChildProcess {
  return spawn(process.execPath, [options.bundle ?? join(dist, 'index.js'), ...args], {
    cwd: options.cwd ?? repoRoot,
    env: {
      ...process.env,
      // Test clusters trust only their own CAs, and loading further ones slows down each start.
      NODE_EXTRA_CA_CERTS: undefined,
      // Builds of `dev up` inherit it, so a test without a mirror of its own fails instead of reaching the internet.
      NODEJS_ORG_MIRROR: 'file:///no-mirror',
      XDG_CACHE_HOME: join(repoRoot, '.cache/xdg'),
      // No test may find the user's saved clusters.
      XDG_CONFIG_HOME: join(repoRoot, '.cache/xdg/no-clusters'),
      ...(options.config ? { CLAUDECLUSTER_CONFIG: options.config } : {}),
      ...options.env,
    },
    stdio: options.stdio ?? 'pipe',
    ...(options.signal ? { signal: options.signal } : {}),
  });
}

/** Runs the CLI until it exits. A non-zero exit code does not throw, so check `code`. */
export async function cli(args: string[], options: CliOptions = {}): Promise<CliResult> {
  const child = spawnCli(args, options);
  const timer = setTimeout(() => child.kill('SIGKILL'), (options.timeoutMs ?? 220_000) * patience);
  child.stdin?.on('error', () => undefined); // it may end before it read everything
  child.stdin?.end(options.stdin ?? '');
  const [stdout, stderr, ended] = await Promise.all([text(child.stdout), text(child.stderr), exitOf(child)]);
  clearTimeout(timer);
  return { ...ended, stdout, stderr, json: jsonLines(stdout) };
}

/** As `cli`, for calls that must succeed: throws with all of the output when the exit code is not 0. */
export async function cliOk(args: string[], options: CliOptions = {}): Promise<CliResult> {
  const result = await cli(args, options);
  if (result.code === 0) return result;
  const how = result.signal ?? `exit code ${result.code}`;
  throw new Error(`claudecluster ${args.join(' ')}: ${how}\n${result.stdout}${result.stderr}`);
}

/** Every line that is a JSON document; other lines are left out. A pretty-printed document counts as one. */
export function jsonLines(output: string): unknown[] {
  const singleDocument = parseJson(output);
  if (singleDocument !== undefined) return [singleDocument];
  return output
    .split('\n')
    .map(parseJson)
    .filter((value) => value !== undefined);
}

function parseJson(candidate: string): unknown {
  try {
    return candidate.trim() === '' ? undefined : JSON.parse(candidate);
  } catch {
    return undefined;
  }
}

async function text(stream: NodeJS.ReadableStream | null): Promise<string> {
  const chunks: Buffer[] = [];
  for await (const chunk of stream ?? []) chunks.push(Buffer.from(chunk));
  return Buffer.concat(chunks).toString('utf8');
}

function exitOf(child: ChildProcess): Promise<{ code: number | null; signal: string | null }> {
  return new Promise((resolve, reject) => {
    child.once('error', reject);
    child.once('close', (code, signal) => resolve({ code, signal }));
  });
}
