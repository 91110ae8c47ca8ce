/**
 * Logs in to hosts with the user's own `ssh`. No option here touches host keys or authentication. Each host has one
 * shared connection, and all prompts, those of ssh and those for sudo, take turns.
 */
import { randomBytes } from 'node:crypto';
import { lookup } from 'node:dns/promises';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createQueue } from '../../base/queue.ts';
import { sshDestination } from '../../base/ssh.ts';
import { type Context, printRemark } from '../../client/context.ts';
import { ClusterError } from '../../errors.ts';
import { readSecretInput } from '../secret-input.ts';
import { lastLines, type RootShell } from './root-shell.ts';
import { remoteCommand, rootLine, runAsRoot, type SshProcess, spawnSsh } from './ssh-process.ts';

export interface Login {
  shell: RootShell;
  /** The IP addresses at which ssh reaches the host. Empty behind a jump host. */
  addresses: string[];
}

export interface Logins {
  /** Connects with the first command. Throws ClusterError if ssh is missing or refuses its configuration. */
  open(destination: string): Promise<Login>;
  close(): void;
}

export interface LoginOptions {
  /** Ends the commands that run at that moment. Later ones may still clean up. */
  signal: AbortSignal;
  /** Default: ask on a terminal. */
  sudoPassword?: string | undefined;
  /** Default: true, except on Windows, whose ssh cannot. */
  sharesConnections?: boolean;
}

/** Time for a login that cannot prompt. A server may wait for an approval in a browser. */
const loginMs = 120_000;
/** After this time the user sees what the server has printed so far. */
const slowLoginMs = 5_000;
/** With these errors of ssh, a prompt would not help. */
const hopelessPattern =
  /Please login as|timed out|Could not resolve|Connection refused|No route|unreachable|HAS CHANGED/;

export const interrupted = (): ClusterError => new ClusterError('unavailable', 'setup was interrupted');

/** Reads the file of `--sudo-password-file`, if there is one. Throws ClusterError 'usage'. */
export async function readSudoPassword(ctx: Context, file: string | undefined): Promise<string | undefined> {
  const password = file && (await readSecretInput(ctx, { what: 'password', flag: '--sudo-password-file', file }));
  if (password?.includes('\n')) throw new ClusterError('usage', 'the password for sudo has several lines');
  return password;
}

export function createLogins(ctx: Context, options: LoginOptions): Logins {
  const { signal, sharesConnections = process.platform !== 'win32' } = options;
  const terminal = createQueue();
  const [commands, connections] = [new Set<SshProcess>(), new Set<SshProcess>()];
  const mayPrompt = (): boolean => ctx.canAsk && !signal.aborted;
  let socketDir: string | undefined;
  let sockets = 0;
  let lastPassword = options.sudoPassword;
  signal.addEventListener('abort', () => {
    for (const one of commands) one.kill();
  });

  function spawn(args: string[], prompts = false): SshProcess {
    const ssh = spawnSsh(args, ctx.env, prompts);
    commands.add(ssh);
    void ssh.ended.then(() => commands.delete(ssh));
    return ssh;
  }

  /** Starts `line` on the host. It first tries without prompts, which many hosts can do at once. */
  async function start(destination: string, args: string[], line: string, tried: { needsPrompt: boolean }) {
    const attempt = async (prompts: boolean): Promise<SshProcess> => {
      const marker = randomBytes(8).toString('hex');
      const ssh = spawn([...(prompts ? [] : ['-o', 'BatchMode=yes']), ...args, remoteCommand], prompts);
      ssh.stdin.write(`echo ${marker} >&2; ${line}\n`);
      const isIn = (): boolean => ssh.output.stderr.includes(`${marker}\n`);
      if (!(await ssh.until(isIn, slowLoginMs)) && commands.has(ssh) && ssh.output.stderr !== '')
        await printRemark(ctx, `${destination}: ${lastLines(ssh.output.stderr, 3)}`);
      if (!(await ssh.until(isIn, prompts ? undefined : loginMs))) {
        ssh.kill();
        throw loginError(destination, ssh, ctx.canAsk);
      }
      ssh.output.stderr = ssh.output.stderr.slice(ssh.output.stderr.indexOf(marker) + marker.length + 1);
      return ssh;
    };
    try {
      if (!tried.needsPrompt || !mayPrompt()) return await attempt(false);
    } catch (thrown) {
      if (!mayPrompt() || hopelessPattern.test((thrown as ClusterError).detail.seen ?? '')) throw thrown;
    }
    tried.needsPrompt = true;
    return terminal.run(() => (mayPrompt() ? attempt(true) : Promise.reject(interrupted())));
  }

  function newSocket(): string {
    // macOS allows 104 bytes for the path of a socket, ssh adds 17, and it expands % in it.
    socketDir ??= mkdtempSync(join(/^[\w/.-]{1,60}$/.test(tmpdir()) ? tmpdir() : '/tmp', 'cc-ssh-'));
    return join(socketDir, String(sockets++));
  }

  /** Asks only if the password that the user gave last is among those that this host has rejected. */
  const sudoPassword = (destination: string, rejected: Set<string>): Promise<string> =>
    terminal.run(async () => {
      if (lastPassword !== undefined && !rejected.has(lastPassword)) return lastPassword;
      if (!mayPrompt()) throw passwordError(destination, rejected.size > 0);
      const remark = rejected.size > 0 ? 'That password was rejected. ' : '';
      const typed = String(await ctx.readInput(`${remark}Password for sudo on ${destination}: `));
      if (typed === '') throw passwordError(destination, false);
      lastPassword = typed;
      return typed;
    });

  async function open(destination: string): Promise<Login> {
    const target = sshDestination(destination);
    const config = await readConfig(spawn(['-G', ...target]));
    const common = [
      ...['-T', '-o', 'RemoteCommand=none', '-o', 'ClearAllForwardings=yes'],
      ...((config.get('connecttimeout') ?? 'none') === 'none' ? ['-o', 'ConnectTimeout=20'] : []),
      ...(config.get('serveraliveinterval') === '0' ? ['-o', 'ServerAliveInterval=15'] : []),
      ...target,
    ];
    // A shared connection that the user has opened may have taken a second factor.
    const hasOwn = config.has('controlpath') && (await spawn(['-O', 'check', ...target]).ended) === 0;
    const tried = { needsPrompt: false };
    let shared: Promise<string> | null = null;

    /** The connection lasts as long as its standard input, so it ends with this process, however that ends. */
    async function connect(): Promise<string> {
      const path = `ControlPath=${newSocket()}`;
      const args = ['-o', 'ControlMaster=yes', '-o', 'ControlPersist=no', '-o', path, ...common];
      const forget = (): void => {
        shared = null;
      };
      const ssh = await start(destination, args, 'exec cat > /dev/null', tried).catch((thrown: unknown) => {
        forget();
        throw thrown;
      });
      commands.delete(ssh);
      connections.add(ssh);
      void ssh.ended.then(forget);
      return path;
    }

    async function session(line: string): Promise<SshProcess> {
      if (hasOwn || !sharesConnections) return start(destination, common, line, tried);
      shared ??= connect();
      const args = ['-o', 'ControlMaster=no', '-o', await shared, ...common];
      return start(destination, args, line, { needsPrompt: false });
    }

    const rejected = new Set<string>();
    let ownPassword: string | undefined;
    const password = async (attempt: number): Promise<string> => {
      if (attempt > 0 && ownPassword !== undefined) rejected.add(ownPassword);
      if (attempt > 0 || ownPassword === undefined) ownPassword = await sudoPassword(destination, rejected);
      return ownPassword;
    };
    const shell: RootShell = async (argv, remote) => {
      const marker = randomBytes(8).toString('hex');
      return runAsRoot(await session(rootLine(marker, argv)), { ...remote, destination, marker, password });
    };
    const isDirect = !config.has('proxyjump') && !config.has('proxycommand');
    const found = isDirect ? await lookup(config.get('hostname') ?? '', { all: true }).catch(() => []) : [];
    return { shell, addresses: found.map(({ address }) => address) };
  }

  function close(): void {
    for (const one of [...commands, ...connections]) one.kill();
    if (socketDir !== undefined) rmSync(socketDir, { recursive: true, force: true });
  }

  return { open, close };
}

/** Reads the settings that `ssh -G` prints. */
async function readConfig(ssh: SshProcess): Promise<Map<string, string>> {
  ssh.stdin.end();
  if ((await ssh.ended) !== 0) {
    throw new ClusterError('config', 'cannot run ssh', {
      seen: lastLines(ssh.output.stderr),
      next: "install OpenSSH's client, and check its configuration",
    });
  }
  return new Map([...ssh.output.stdout.matchAll(/^(\w+) (.*?)\r?$/gm)].map(([, key = '', value = '']) => [key, value]));
}

/** A forced command, such as that of a cloud image for root, explains itself on standard output. */
function loginError(destination: string, { output }: SshProcess, canAsk: boolean): ClusterError {
  const seen = [lastLines(output.stderr, 15), lastLines(output.stdout, 5)].join('\n').trim() || 'no answer';
  const next = loginAdvice(destination, seen, canAsk);
  return new ClusterError('unavailable', `ssh cannot log in to ${destination}`, { seen, next });
}

function loginAdvice(destination: string, seen: string, canAsk: boolean): string {
  const command = `ssh ${sshDestination(destination).join(' ').replace('-- ', '')}`;
  const user = /Please login as the user "([a-z_][\w.-]*)"/.exec(seen)?.[1];
  if (seen.includes('HAS CHANGED'))
    return 'find out why its host key has changed; only if you expected that, remove the old key with ssh-keygen -R';
  if (seen.includes('Host key verification failed')) return `compare its host key and accept it: ${command}`;
  if (user !== undefined) return `run setup with ${user}@${destination.replace(/^.*@/, '')} instead; it uses sudo`;
  return `check that this works${canAsk ? '' : ' without a prompt'}: ${command}`;
}

const passwordError = (destination: string, wasRejected: boolean): ClusterError =>
  new ClusterError('denied', `sudo on ${destination} ${wasRejected ? 'rejected the' : 'needs a'} password`, {
    next: 'enter it on a terminal, or pass it with --sudo-password-file FILE',
  });
