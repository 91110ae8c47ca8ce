/**
 * One process `ssh -W`, which carries one connection to a voter. gRPC can only dial an address, so the connection begins
 * at a local port. That port accepts once, so no reconnect of gRPC starts another login.
 */
import { execFile, spawn } from 'node:child_process';
import { createServer, type Socket } from 'node:net';
import { listenAt } from '../base/address.ts';
import { errno } from '../base/files.ts';
import { createTail } from '../base/process-output.ts';
import { sshDestination } from '../base/ssh.ts';
import { realTimers, within } from '../base/within.ts';
import { clean } from './render/text.ts';

export interface SshSettings {
  env: NodeJS.ProcessEnv;
  /** Whether ssh may ask for a passphrase, a password or the approval of a host key. */
  hasTerminal: boolean;
}

export interface SshForward {
  /** The local host:port. */
  address: string;
  /** Whether the voter has sent anything. From then on, ssh is not the cause of a failure. */
  hasAnswered(): boolean;
  /** What ssh has printed so far, as one line. */
  output(): string;
  /** Ends the process at once. Resolves with its reason for a failure, or '' if it gave none. */
  close(): Promise<string>;
}

/** How long ssh waits for a host that is off, unless the user's configuration says otherwise. */
const connectTimeoutSeconds = 8;
/** ssh prints its reason last, after any banner. A changed host key takes this many lines. */
const linesShown = 5;

/** `ssh -G` prints the settings for the destination, and connects to nothing. */
function readSettings(destination: string, env: NodeJS.ProcessEnv): Promise<string> {
  return new Promise((done) => {
    const options = { env, timeout: 10_000, windowsHide: true };
    // The connection reports any error again.
    execFile('ssh', ['-G', ...sshDestination(destination)], options, (_error, stdout) => done(stdout)).stdin?.end();
  });
}

/**
 * Returns the options that this program adds to the user's own.
 * @param settings the output of `ssh -G`
 */
export function sshOptions(settings: string, hasTerminal: boolean): string[] {
  // The time for a jump host includes the user's answers to its prompts.
  const mayAskFirst = hasTerminal && /^proxy(jump|command) /m.test(settings);
  const hasTimeout = /^connecttimeout \d/m.test(settings);
  return [
    ...(hasTerminal ? [] : ['BatchMode=yes']),
    ...(hasTimeout || mayAskFirst ? [] : [`ConnectTimeout=${connectTimeoutSeconds}`]),
    // If this process became the master, its end would also end the user's other sessions.
    ...(/^controlpersist (yes|\d)/m.test(settings) ? [] : ['ControlMaster=no']),
  ].flatMap((option) => ['-o', option]);
}

/**
 * Starts ssh, which ends with the connection or with this process. Throws ClusterError 'unavailable' without a port.
 * @param target host:port, as the ssh server reaches it
 */
export async function forwardThroughSsh(
  destination: string,
  target: string,
  settings: SshSettings,
): Promise<SshForward> {
  const { env, hasTerminal } = settings;
  const options = sshOptions(await readSettings(destination, env), hasTerminal);
  const server = createServer({ noDelay: true });
  const port = await listenAt(server, '127.0.0.1:0', 'allow this program to listen on a loopback address');
  // In a session of its own, the ssh of a jump host cannot prompt either. Windows would open a console for it.
  const detached = !hasTerminal && process.platform !== 'win32';
  const child = spawn('ssh', [...options, '-W', target, ...sshDestination(destination)], { env, detached });
  const stderr = createTail(4096);
  const output = (): string => lastLines(stderr.text());
  let socket: Socket | undefined;
  let hasAnswered = false;
  let startFailure = '';

  const stop = (): void => {
    process.off('exit', stop);
    server.close();
    child.stdin.destroy();
    child.kill();
    socket?.destroy();
  };
  // An ssh that waits at a prompt does not notice the end of its input.
  process.once('exit', stop);
  const ended = new Promise((done) => child.once('close', done));
  child.on('error', (error) => {
    startFailure = errno(error) === 'ENOENT' ? 'the program ssh is not in PATH; install OpenSSH' : error.message;
  });
  child.stdin.on('error', () => {}); // The end of its output follows.
  child.stderr.on('data', stderr.add);
  server.once('connection', (accepted) => {
    server.close();
    socket = accepted.on('error', () => {}).once('close', stop);
    if (child.stdout.readableEnded || child.stdout.destroyed) return stop();
    child.stdout.once('data', () => {
      hasAnswered = true;
    });
    accepted.pipe(child.stdin);
    child.stdout.pipe(accepted);
  });

  return {
    address: `127.0.0.1:${port}`,
    hasAnswered: () => hasAnswered,
    output,
    async close() {
      stop();
      child.stdout.destroy();
      // The master of a shared connection may keep standard error open.
      await within(realTimers, 1000, ended);
      child.stderr.destroy();
      return startFailure || output();
    },
  };
}

function lastLines(stderr: string): string {
  const lines = stderr.split(/[\r\n]+/).map((line) => clean(line).trim());
  return lines
    .filter((line) => line !== '' && !/^(debug\d:|@|Killed by signal|Warning: Permanently added)/.test(line))
    .slice(-linesShown)
    .join(' ');
}
