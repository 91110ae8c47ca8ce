/** Runs a program of a database as a child process, and explains its failure. */
import { type ChildProcess, spawn } from 'node:child_process';
import { basename } from 'node:path';
import { ClusterError } from '../../errors.ts';
import type { DatabaseAccess } from '../../services/database-access.ts';
import { createMask } from '../../services/secrets/mask.ts';
import { readLines } from '../read-lines.ts';
import type { Endpoint } from './relay.ts';

export interface ServerOptions {
  /** The caller relays that port to `endpoint`. Without it, PostgreSQL has only its Unix socket. */
  access?: DatabaseAccess | undefined;
  /** The version of PostgreSQL that creates the database, if there is none. Default: the newest. */
  major?: number;
  /** Settings of PostgreSQL for this start only. */
  settings?: Record<string, string>;
  /** Added to the environment of its processes. */
  env?: Record<string, string>;
  /** The file that exists while the indexes of a changed collation cannot be rebuilt. Default: nothing rebuilds them. */
  collationMark?: string | undefined;
  /** Gives up the start. */
  signal?: AbortSignal;
  onLines?(lines: string[]): void;
}

export interface DatabaseServer<Where = Endpoint> {
  exited: Promise<unknown>;
  /** Where the relay reaches it, while it runs. */
  endpoint(): Where | undefined;
  /** Ends all sessions, and returns when everything is on the disk. Throws ClusterError 'unavailable' after a crash. */
  stop(): Promise<void>;
}

/** The application's user in a running server. The promises reject with ClusterError or errno errors. */
export interface Logins {
  /** From its return on, exactly these passwords log in. */
  accept(passwords: string[]): Promise<void>;
  /** Identifies the sessions that have logged in with a password. */
  sessions(): Promise<string[]>;
  /** Ends those of them that still exist. */
  end(sessions: string[]): Promise<void>;
}

interface Invocation {
  input: string;
  /** Programs that become this one. */
  prefix: string[];
  /** Default: /. */
  cwd?: string;
  /** Default: only standard error is read. */
  logsToStdout?: true;
  /** Matches the line that gives the reason of a failure. */
  errors: RegExp;
  /** What to do next, by that reason. */
  advice: [RegExp, string][];
}

export interface Started {
  child: ChildProcess;
  /** null for exit code 0. */
  failure: Promise<ClusterError | null>;
}

const lastOutputMs = 1_000;
/** PostgreSQL logs a statement that has failed, such as a CREATE ROLE without the right to it. */
const passwordInSql = /\b(password\s+)E?'(?:[^']|'')*'?/gi;

export function startProgram(argv: string[], { access, env, onLines }: ServerOptions, how: Invocation): Started {
  const [file = '', ...args] = [...how.prefix, ...argv];
  const child = spawn(file, args, {
    cwd: how.cwd ?? '/',
    env: { PATH: process.env.PATH, ...env },
    stdio: ['pipe', how.logsToStdout ? 'pipe' : 'ignore', 'pipe'],
  });
  child.stdin?.on('error', () => {}).end(how.input);
  let evidence: string[] = [];
  const mask = createMask(access ? [access.password] : []);
  const outputs = [child.stdout, child.stderr].filter((output) => output !== null);
  const read = outputs.map((output) => {
    // After a crash, a busy child of the server may keep the output open for long.
    child.once('exit', () => setTimeout(() => output.destroy(), lastOutputMs).unref());
    return readLines(output, (raw) => {
      const lines = raw.map((line) => mask(line).replace(passwordInSql, '$1***'));
      evidence = [...evidence, ...lines].slice(-10);
      onLines?.(lines);
    });
  });
  child.on('error', (error) => evidence.push(error.message));
  const failure = new Promise((resolve) => child.once('close', resolve)).then(async (code) => {
    await Promise.all(read);
    if (code === 0) return null;
    const last = child.signalCode === null ? evidence.at(-1) : undefined;
    const why = evidence.find((line) => how.errors.test(line)) ?? last ?? 'it was killed';
    const next = how.advice.find(([reason]) => reason.test(why))?.[1];
    return new ClusterError('unavailable', `${basename(argv[0] ?? '')} failed: ${why}`, {
      evidence,
      ...(next && { next }),
    });
  });
  return { child, failure };
}
