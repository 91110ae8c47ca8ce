/** Creates and starts the PostgreSQL in a state directory, as the user who owns that directory. */

import { appendFileSync, lstatSync, mkdirSync, rmdirSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { quietly, readOrEmpty, renameDurable } from '../../base/files.ts';
import { ClusterError } from '../../errors.ts';
import type { DatabaseAccess } from '../../services/database-access.ts';
import {
  applicationName,
  clientVariables,
  hasDatabase,
  postgresRoot,
  serverLock,
  socketDirectory,
  superuser,
} from '../../services/postgres.ts';
import { type DatabaseServer, type ServerOptions, type Started, startProgram } from '../databases/program.ts';
import type { TcpEndpoint } from '../databases/relay.ts';
import { initialSettings, writeDefaults } from './defaults.ts';
import { loginOptions, loginStatement, prepareLogin, randomLoopback } from './login.ts';
import { installedPrograms, type Programs, programsFor } from './programs.ts';

export type Server = Programs & DatabaseServer<TcpEndpoint>;

const defaultPort = 5432;
const socketName = (port: number): string => `.s.PGSQL.${port}`;
/** The name under which clients find the socket, whatever the server's port is. */
export const socketOf = (state: string): string => join(socketDirectory(state), socketName(defaultPort));
/** PostgreSQL refuses root. In a user namespace, root has another id and keeps its files. */
const asAnotherUser = ['unshare', '--map-user=65534', '--map-group=65534', '--'];

const start = (argv: string[], options: ServerOptions, input = ''): Started =>
  startProgram(argv, options, {
    input,
    prefix: process.getuid?.() === 0 ? asAnotherUser : [],
    errors: /FATAL|PANIC|error:/,
    advice: [[/\bunshare\b/, 'run `dev up` as another user than root']],
  });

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
  appendFileSync(join(partial, 'postgresql.conf'), initialSettings);
  const sql = `CREATE ROLE ${applicationName} LOGIN\nCREATE DATABASE ${applicationName} OWNER ${applicationName}\n`;
  await run('postgres', ['--single', '-D', partial, '-F', '-c', 'exit_on_error=on', 'postgres'], sql);
  if (options.settings?.fsync !== 'off') await run('initdb', ['-D', partial, '--sync-only']);
  renameDurable(partial, root);
}

const linesOf = (lock: string): string[] => (readOrEmpty(lock) ?? '').split('\n').map((line) => line.trim());

/** After a power cut, a lock may be empty or name a process of the application. PostgreSQL would refuse to start. */
function removeIfStale(lock: string): void {
  const status = readOrEmpty(`/proc/${Math.abs(Number(linesOf(lock)[0]))}/stat`) ?? '';
  if (!/^\d+ \(postgres\) [^Z]/.test(status)) rmSync(lock, { force: true });
}

/** Returns the settings that decide who reaches the server. Throws ClusterError or errno errors. */
async function prepareReach(state: string, tcp: TcpEndpoint | undefined, { onLines }: ServerOptions): Promise<object> {
  const [root, sockets, port] = [postgresRoot(state), socketDirectory(state), tcp?.port ?? defaultPort];
  if (sockets !== root) {
    mkdirSync(sockets, { recursive: true, mode: 0o700 });
    const { uid, mode } = lstatSync(sockets);
    if (uid !== process.getuid?.() || (mode & 0o077) !== 0)
      throw new ClusterError('denied', `other users can reach ${sockets}`, { next: 'delete it' });
  }
  const socket = join(sockets, socketName(port));
  for (const lock of [serverLock(state), `${socket}.lock`]) removeIfStale(lock);
  return {
    ...(tcp && (await prepareLogin(root, (text) => onLines?.([text])))),
    listen_addresses: tcp?.host ?? '',
    port,
    // A port with five digits may exceed the length of a socket's path. The server works in that directory.
    unix_socket_directories: socket.length > 107 ? '.' : sockets,
    unix_socket_permissions: '0700',
  };
}

/** Sets the password of the application's role in the running server. Throws ClusterError. */
export async function setPassword(state: string, password: string, options: ServerOptions = {}): Promise<void> {
  const env = { ...options.env, ...clientVariables(state, superuser), PGOPTIONS: loginOptions };
  const psql = [join(programsFor(state).bin, 'psql'), '--no-psqlrc', '--no-password', '--set=ON_ERROR_STOP=1'];
  const failure = await start([...psql, 'template1'], { env }, loginStatement(password)).failure;
  if (failure !== null) throw failure;
}

/** Gives the socket its usual name, and the application its password. Throws errno errors. */
async function admit(state: string, access: DatabaseAccess, options: ServerOptions): Promise<void> {
  const usual = socketOf(state);
  rmSync(usual, { force: true });
  symlinkSync(socketName(access.port), usual);
  // The user can repair a role only in a running database.
  await setPassword(state, access.password, options).catch(({ message }: Error) =>
    options.onLines?.([`the password of ${applicationName} was not set: ${message}`]),
  );
}

/**
 * Creates the database if there is none, starts its server as a child process, and returns when that accepts
 * connections. Throws ClusterError or errno errors.
 */
export async function startServer(state: string, options: ServerOptions = {}): Promise<Server> {
  const { access, signal } = options;
  const root = postgresRoot(state);
  // An empty mount point remains after the user has accepted the loss of its volume.
  quietly(() => rmdirSync(root));
  const allowed = installedPrograms().filter(({ major }) => major === (options.major ?? major));
  const programs = programsFor(state, allowed);
  if (!hasDatabase(state)) await create(root, programs, options);
  try {
    writeDefaults(root, programs);
  } catch (thrown) {
    options.onLines?.([`the database starts with its former defaults: ${String(thrown)}`]);
  }
  const tcp = access && { host: randomLoopback(), port: access.port };
  // As arguments, these take precedence over every file.
  const settings = Object.entries({ ...options.settings, ...(await prepareReach(state, tcp, options)) });
  const argv = [join(programs.bin, 'postgres'), '-D', root, ...settings.map(([name, value]) => `--${name}=${value}`)];
  const { child, failure } = start(argv, options);
  const endpoint = (): TcpEndpoint | undefined => ((child.exitCode ?? child.signalCode) === null ? tcp : undefined);
  const stop = async (): Promise<void> => {
    child.kill('SIGINT');
    const error = await failure;
    if (error !== null) throw error;
    if (socketDirectory(state) !== root) quietly(() => rmSync(socketDirectory(state), { recursive: true }));
  };
  while (!signal?.aborted && (await Promise.race([failure, sleep(20)])) === undefined) {
    const { 0: pid, 7: status } = linesOf(serverLock(state));
    if (Number(pid) !== child.pid || status !== 'ready') continue;
    if (access) await admit(state, access, options).catch((thrown) => stop().then(() => Promise.reject(thrown)));
    return { ...programs, exited: failure, endpoint, stop };
  }
  await stop();
  throw new ClusterError('unavailable', 'PostgreSQL was stopped during its start');
}
