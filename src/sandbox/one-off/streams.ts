/** Starts a one-off command on pipes or on a terminal, without a native module. It runs as the service's user. */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, constants, openSync } from 'node:fs';
import { Socket } from 'node:net';
import type { Readable, Writable } from 'node:stream';
import { promisify } from 'node:util';
import { quietly } from '../../base/files.ts';
import { createQueue } from '../../base/queue.ts';
import { quoted } from '../../base/shell.ts';
import type { Command, WindowSize } from '../../services/one-off-protocol.ts';

export interface Surroundings {
  cwd: string;
  env: Record<string, string>;
}

export interface Streams {
  /** It leads a new session. The caller must listen for its 'error' at once. */
  child: ChildProcess;
  stdin: Writable;
  stdout: Readable;
  stderr: Readable;
  resize(size: WindowSize): void;
  /** Tells the command that its client is gone. */
  hangUp(): void;
}

/** Prints the id of a process whose descriptor 4 is a pipe. It lasts until the shell's input closes. */
const holdPipe = 'exec 3<&0; : | { exec 4<&0; read -r pid _ </proc/self/stat; echo "$pid"; read -r _ <&3; }';

/**
 * Node.js gives a child sockets, which Linux cannot open as /dev/stdin or /dev/stdout. Opening a named pipe that way
 * hangs once its writer is gone. So a shell creates an anonymous one. Throws errno errors.
 */
async function openPipe(): Promise<[read: number, write: number]> {
  const shell = spawn('/bin/sh', ['-c', holdPipe], { env: {}, stdio: ['pipe', 'pipe', 'ignore'] });
  try {
    const [pid] = await Promise.race([once(shell.stdout, 'data'), once(shell, 'close')]);
    const path = `/proc/${Number(pid)}/fd/4`;
    return [openSync(path, constants.O_RDONLY), openSync(path, constants.O_WRONLY)];
  } finally {
    shell.stdin.destroy();
  }
}

/** Returns the function that starts a command. Throws errno errors. */
export async function preparePipes({ cwd, env }: Surroundings): Promise<(argv: string[]) => Streams> {
  const [input, output, errors] = await Promise.all([openPipe(), openPipe(), openPipe()]);
  return ([file = '', ...args]) => {
    const stdio = [input[0], output[1], errors[1]];
    const child = spawn(file, args, { cwd, env, detached: true, stdio });
    for (const fd of stdio) closeSync(fd);
    return {
      child,
      stdin: new Socket({ fd: input[1], readable: false }),
      stdout: new Socket({ fd: output[0], writable: false }),
      stderr: new Socket({ fd: errors[0], writable: false }),
      resize: () => {},
      hangUp: () => signalGroup(child, 'SIGTERM'),
    };
  };
}

/** Never throws. */
export function signalGroup({ pid }: ChildProcess, signal: NodeJS.Signals): void {
  if (pid !== undefined) quietly(() => process.kill(-pid, signal));
}

const sizeArguments = ({ rows, columns }: WindowSize): string[] => ['rows', `${rows}`, 'cols', `${columns}`];

/** util-linux `script` creates the terminal, and makes it the command's controlling one. It accepts only a shell's text. */
export function startOnTerminal(
  argv: string[],
  { cwd, env }: Surroundings,
  terminal: NonNullable<Command['terminal']>,
): Streams {
  const setUp = ['/bin/stty', 'echo', 'iutf8', ...sizeArguments(terminal)].map(quoted).join(' ');
  const shell = env.SHELL === undefined ? '' : `export SHELL=${quoted(env.SHELL)}; `;
  const text = `${setUp}; /usr/bin/tty >&3; ${shell}exec ${argv.map(quoted).join(' ')} 3>&-`;
  const child = spawn('/usr/bin/script', ['--quiet', '--return', '--command', text, '/dev/null'], {
    cwd,
    env: { ...env, SHELL: '/bin/sh', TERM: terminal.term },
    detached: true,
    stdio: ['pipe', 'pipe', 'pipe', 'pipe'],
  });
  const device = new Promise<string>((resolve) => {
    child.stdio[3]?.on('error', () => {}).once('data', (name: Buffer) => resolve(name.toString().trim()));
  });
  const resizes = createQueue();
  let latest: WindowSize = terminal;
  return {
    child,
    stdin: child.stdin,
    stdout: child.stdout,
    stderr: child.stderr,
    resize(size) {
      latest = size;
      const apply = async (): Promise<unknown> =>
        size === latest && promisify(execFile)('/bin/stty', ['-F', await device, ...sizeArguments(size)]);
      resizes.run(apply).catch(() => {});
    },
    // This closes the terminal, and the kernel sends SIGHUP. An interactive shell would ignore SIGTERM.
    hangUp: () => void child.kill('SIGKILL'),
  };
}
