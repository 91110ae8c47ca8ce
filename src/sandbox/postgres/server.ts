/** Creates and starts the PostgreSQL in a state directory, as the user who owns that directory. */
import { type ChildProcess, spawn } from 'node:child_process';
import { appendFileSync, lstatSync, mkdirSync, rmSync } from 'node:fs';
import { basename, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { quietly, readOrEmpty, renameDurable } from '../../base/files.ts';
import { ClusterError } from '../../errors.ts';
import { applicationName, hasDatabase, postgresRoot, socketDirectory, superuser } from '../../services/postgres.ts';
import { readLines } from '../read-lines.ts';
import { type Programs, programsFor } from './programs.ts';

export interface ServerOptions {
  /** Settings for this start only. */
  settings?: Record<string, string>;
  /** Added to the environment of its processes. */
  env?: Record<string, string>;
  /** Gives up the start. */
  signal?: AbortSignal;
  onLines?(lines: string[]): void;
}

export interface Server extends Programs {
  exited: Promise<unknown>;
  /** Ends all sessions, and returns when everything is on the disk. Throws ClusterError 'unavailable' after a crash. */
  stop(): Promise<void>;
}

/** For a small server that the application shares. ALTER SYSTEM overrides them. */
const defaults = `
shared_buffers = 64MB
min_wal_size = 32MB
max_wal_size = 256MB
jit = off
log_checkpoints = off
timezone = 'UTC'
`;
const port = 5432;
/** PostgreSQL refuses root. In a user namespace, root has another id and keeps its files. */
const asAnotherUser = ['unshare', '--map-user=65534', '--map-group=65534', '--'];

interface Started {
  child: ChildProcess;
  /** null for exit code 0. */
  failure: Promise<ClusterError | null>;
}

function start(argv: string[], { env, onLines }: ServerOptions, input = ''): Started {
  const [file = '', ...args] = process.getuid?.() === 0 ? [...asAnotherUser, ...argv] : argv;
  const child = spawn(file, args, {
    cwd: '/',
    env: { PATH: process.env.PATH, ...env },
    stdio: ['pipe', 'ignore', 'pipe'],
  });
  child.stdin.on('error', () => {}).end(input);
  let evidence: string[] = [];
  const read = readLines(child.stderr, (lines) => {
    evidence = [...evidence, ...lines].slice(-10);
    onLines?.(lines);
  });
  child.on('error', (error) => evidence.push(error.message));
  const failure = new Promise((resolve) => child.once('close', resolve)).then(async (code) => {
    await read;
    if (code === 0) return null;
    const why = evidence.find((line) => /FATAL|PANIC|error:/.test(line)) ?? evidence.at(-1) ?? 'it was killed';
    const next = /\bunshare\b/.test(why) ? { next: 'run `dev up` as another user than root' } : {};
    return new ClusterError('unavailable', `${basename(argv[0] ?? '')} failed: ${why}`, { evidence, ...next });
  });
  return { child, failure };
}

/** The directory gets its name only when it is complete, so one that exists is never initialised again. */
async function create(root: string, { bin }: Programs, options: ServerOptions): Promise<void> {
  const partial = `${root}.partial`;
  const run = async (program: string, args: string[], input?: string): Promise<void> => {
    const failure = await start([join(bin, program), ...args], options, input).failure;
    if (failure !== null) throw failure;
  };
  rmSync(partial, { recursive: true, force: true });
  // The order of other locales changes with the distribution, which would corrupt indexes.
  const format = ['--encoding=UTF8', '--locale=C.UTF-8', '--lc-collate=C', '--data-checksums'];
  await run('initdb', [
    '-D',
    partial,
    '-U',
    superuser,
    '--auth-local=trust',
    '--auth-host=reject',
    '--no-sync',
    ...format,
  ]);
  appendFileSync(join(partial, 'postgresql.conf'), defaults);
  const sql = `CREATE ROLE ${applicationName} LOGIN\nCREATE DATABASE ${applicationName} OWNER ${applicationName}\n`;
  await run('postgres', ['--single', '-D', partial, '-F', '-c', 'exit_on_error=on', 'postgres'], sql);
  await run('initdb', ['-D', partial, '--sync-only']);
  renameDurable(partial, root);
}

const linesOf = (lock: string): string[] => (readOrEmpty(lock) ?? '').split('\n').map((line) => line.trim());
const serverLock = (state: string): string => join(postgresRoot(state), 'postmaster.pid');

/** After a power cut, a lock may be empty or name a process of the application. PostgreSQL would refuse to start. */
function removeIfStale(lock: string): void {
  const status = readOrEmpty(`/proc/${Math.abs(Number(linesOf(lock)[0]))}/stat`) ?? '';
  if (!/^\d+ \(postgres\) [^Z]/.test(status)) rmSync(lock, { force: true });
}

/** Creates the database if there is none, and returns the command of its server. Throws ClusterError or errno errors. */
export async function prepareServer(
  state: string,
  options: ServerOptions = {},
): Promise<Programs & { argv: string[] }> {
  const [root, sockets, programs] = [postgresRoot(state), socketDirectory(state), programsFor(state)];
  if (!hasDatabase(state)) await create(root, programs, options);
  if (sockets !== root) {
    mkdirSync(sockets, { recursive: true, mode: 0o700 });
    const { uid, mode } = lstatSync(sockets);
    if (uid !== process.getuid?.() || (mode & 0o077) !== 0)
      throw new ClusterError('denied', `other users can reach ${sockets}`, { next: 'delete it' });
  }
  for (const lock of [serverLock(state), join(sockets, `.s.PGSQL.${port}.lock`)]) removeIfStale(lock);
  // As arguments, these take precedence over every file.
  const reach = { listen_addresses: '', port, unix_socket_directories: sockets, unix_socket_permissions: '0700' };
  const settings = Object.entries({ ...options.settings, ...reach }).map(([name, value]) => `--${name}=${value}`);
  return { ...programs, argv: [join(programs.bin, 'postgres'), '-D', root, ...settings] };
}

/** Starts the server as a child process, and returns when it accepts connections. Throws like `prepareServer`. */
export async function startServer(state: string, options: ServerOptions = {}): Promise<Server> {
  const { argv, ...programs } = await prepareServer(state, options);
  const { child, failure } = start(argv, options);
  const stop = async (): Promise<void> => {
    child.kill('SIGINT');
    const error = await failure;
    if (error !== null) throw error;
    if (socketDirectory(state) !== postgresRoot(state))
      quietly(() => rmSync(socketDirectory(state), { recursive: true }));
  };
  while (!options.signal?.aborted && (await Promise.race([failure, sleep(20)])) === undefined) {
    const { 0: pid, 7: status } = linesOf(serverLock(state));
    if (Number(pid) === child.pid && status === 'ready') return { ...programs, exited: failure, stop };
  }
  await stop();
  throw new ClusterError('unavailable', 'PostgreSQL was stopped during its start');
}
