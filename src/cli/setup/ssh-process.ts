/**
 * One process of `ssh`, and the protocol that runs a command as root in it. The login shell may be any shell and may
 * print anything. So it only starts `sh`, which reads the command as one line of standard input, and random markers
 * frame the command's output.
 */
import { spawn } from 'node:child_process';
import type { Writable } from 'node:stream';
import { quoted } from '../../base/shell.ts';
import { ClusterError } from '../../errors.ts';
import { lastLines, type RemoteOptions, type RemoteResult } from './root-shell.ts';

/** It means the same to sh, csh and fish. */
export const remoteCommand = `sh -c 'read -r line; eval "$line"'`;

const outputCharsMax = 1 << 26;
/** Time for sudo to ask for the password, or to accept it. */
const sudoMs = 60_000;

export interface SshProcess {
  stdin: Writable;
  /** All output so far. */
  output: { stdout: string; stderr: string };
  /** Tests `condition` whenever output arrives. Returns false if ssh ends or the time passes first. */
  until(condition: () => boolean, withinMs?: number): Promise<boolean>;
  /** The exit code; null after a signal, or if ssh could not be started. */
  ended: Promise<number | null>;
  kill(): void;
}

/** @param mayPrompt false takes the terminal from ssh, and from the ssh of a jump host, which ignores BatchMode */
export function spawnSsh(args: string[], env: NodeJS.ProcessEnv, mayPrompt = false): SshProcess {
  const child = spawn('ssh', args, {
    env: mayPrompt ? env : { ...env, SSH_ASKPASS_REQUIRE: 'never' },
    detached: !mayPrompt && process.platform !== 'win32',
  });
  const output = { stdout: '', stderr: '' };
  const waiting = new Set<() => void>();
  const kill = (): void => {
    child.kill();
    // A proxy command may outlive ssh, and would hold these open.
    for (const stream of child.stdio) stream?.destroy();
  };
  for (const name of ['stdout', 'stderr'] as const) {
    child[name].setEncoding('utf8').on('data', (text: string) => {
      output[name] += text;
      if (output[name].length > outputCharsMax) kill();
      for (const check of waiting) check();
    });
  }
  child.stdin.on('error', () => undefined);
  const ended = new Promise<number | null>((resolve) => {
    child.once('close', resolve).once('error', (error) => {
      output.stderr += `${error.message}\n`;
      resolve(null);
    });
  });
  const until: SshProcess['until'] = (condition, withinMs) =>
    new Promise((resolve) => {
      const finish = (result: boolean): void => {
        clearTimeout(timer);
        waiting.delete(check);
        resolve(result);
      };
      const check = (): void => void (condition() && finish(true));
      const timer = withinMs === undefined ? undefined : setTimeout(finish, withinMs, false);
      waiting.add(check);
      void ended.then(() => finish(false));
      check();
    });
  return { stdin: child.stdin, output, until, ended, kill };
}

/** It composes the markers from $0, because sudo quotes a command that it refuses. */
const framed = [
  'export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin LC_ALL=C.UTF-8',
  'unset LANGUAGE CLAUDECLUSTER_CONFIG; umask 022; cd /',
  'echo "$0:start"; echo "$0:start" >&2; "$@"; set -- $?; echo "$0:end:$1"; echo "$0:end:$1" >&2',
].join('; ');

/** The line for `remoteCommand` that runs `argv` as root. */
export function rootLine(marker: string, argv: string[]): string {
  const words = ['sh', '-c', framed, marker, ...argv].map((word) => quoted(word).replaceAll('\n', `'"$newline"'`));
  return [
    `newline=$(printf '\\nx'); newline=\${newline%x}; export LC_ALL=C`,
    `set -- ${words.join(' ')}`,
    `[ "$(id -u)" = 0 ] || set -- sudo -S -p ${marker}:password -- "$@"`,
    'exec "$@"',
  ].join('; ');
}

export interface RootCommand extends RemoteOptions {
  destination: string;
  marker: string;
  /** Answers a prompt of sudo. @param attempt counts from 0 */
  password(attempt: number): Promise<string>;
}

/**
 * Follows the command of `rootLine`. The password is sent only in answer to sudo's prompt, and the input only after the
 * command has started, so neither reader can get what is meant for the other. Throws like a RootShell.
 */
export async function runAsRoot(ssh: SshProcess, command: RootCommand): Promise<RemoteResult> {
  const { marker, input = '', onLine } = command;
  const { output } = ssh;
  try {
    await becomeRoot(ssh, command);
    if (onLine !== undefined) for (const name of ['stdout', 'stderr'] as const) followLines(ssh, name, marker, onLine);
    // The command may end without reading all of its input.
    await Promise.race([ssh.ended, send(ssh.stdin, input).then(() => ssh.ended)]);
  } finally {
    ssh.kill();
  }
  const frame = new RegExp(`${marker}:start\\n(.*)${marker}:end:(\\d+)\\n`, 's');
  const [[, stdout, code] = [], [, stderr] = []] = [output.stdout, output.stderr].map((one) => frame.exec(one) ?? []);
  if (stdout !== undefined && stderr !== undefined) return { code: Number(code), stdout, stderr };
  throw lostConnection(ssh, command);
}

const withoutMarkers = ({ output }: SshProcess, marker: string): string =>
  lastLines(output.stderr.replaceAll(new RegExp(`${marker}:\\w+`, 'g'), ''), 5).slice(0, 600);

const lostConnection = (ssh: SshProcess, { marker, destination }: RootCommand): ClusterError =>
  new ClusterError('unavailable', `the connection to ${destination} was lost`, { seen: withoutMarkers(ssh, marker) });

async function becomeRoot(ssh: SshProcess, command: RootCommand): Promise<void> {
  const { destination, marker, password } = command;
  const hasStarted = (): boolean => ssh.output.stderr.includes(`${marker}:start\n`);
  const prompts = (): number => ssh.output.stderr.split(`${marker}:password`).length - 1;
  for (let attempt = 0; await ssh.until(() => hasStarted() || prompts() > attempt, sudoMs); attempt++) {
    if (hasStarted()) return;
    ssh.stdin.write(`${await password(attempt)}\n`);
  }
  ssh.kill();
  if ((await ssh.ended) === 255) throw lostConnection(ssh, command);
  throw new ClusterError('denied', `cannot become root on ${destination}`, {
    seen: withoutMarkers(ssh, marker) || `no answer from sudo within ${sudoMs / 1_000}s`,
    next: 'log in as root, or as a user who may run all commands with sudo',
  });
}

async function send(stdin: Writable, input: NonNullable<RemoteOptions['input']>): Promise<void> {
  for await (const chunk of typeof input === 'string' || input instanceof Uint8Array ? [input] : input) {
    if (await new Promise((resolve) => stdin.write(chunk, resolve))) break;
  }
  stdin.end();
}

function followLines(ssh: SshProcess, name: 'stdout' | 'stderr', marker: string, onLine: (text: string) => void): void {
  let [at, isInside] = [0, false];
  void ssh.until(() => {
    const text = ssh.output[name];
    for (let end = text.indexOf('\n', at); end >= 0; at = end + 1, end = text.indexOf('\n', at)) {
      const line = text.slice(at, end);
      if (line.includes(`${marker}:end:`)) return true;
      if (isInside) onLine(line);
      isInside ||= line.endsWith(`${marker}:start`);
    }
    return false;
  });
}
