/** The real Context of a command: this process, terminal and machine. */

import { fstatSync, fsyncSync, realpathSync, writeSync } from 'node:fs';
import { getPriority, hostname, setPriority, userInfo } from 'node:os';
import { createInterface } from 'node:readline/promises';
import { systemClock } from '../../adapters/system-clock.ts';
import { errno } from '../../base/files.ts';
import { nodeCommandNice } from '../../base/priority.ts';
import type { Context, Output, OutputFailure } from '../../client/context.ts';
import { cleanOutput } from '../../client/render/text.ts';
import type { SshRoutes } from '../../client/ssh-routes.ts';

/** `exitProcess` exits the process on a second signal, for a user who does not want to wait for a graceful stop. */
export function systemContext(process: NodeJS.Process, exitProcess: (code: number) => void): Context {
  const controller = new AbortController();
  const bundle = realpathSync(process.argv[1] ?? '');
  let listening = false;
  let ignoreSecond = false;
  const stdout = outputOf(process.stdout, () => controller.abort('stdout cannot be written'));
  const stderr = outputOf(process.stderr, () => undefined);
  let ssh: SshRoutes | undefined;
  let waitedMs = 0;
  const waitFor = <T>(answer: Promise<T>): Promise<T> => {
    const sinceMs = systemClock.nowMs();
    return answer.finally(() => {
      waitedMs += systemClock.nowMs() - sinceMs;
    });
  };
  return {
    stdout,
    stderr,
    env: process.env,
    cwd: process.cwd(),
    clock: systemClock,
    commandMs: () => Math.round(process.uptime() * 1000) - waitedMs,
    user: whoAmI(process),
    bundle,
    program: [process.execPath, ...process.execArgv, bundle],
    canAsk: Boolean(process.stdout.isTTY && process.stdin.isTTY),
    ask: async (question) => /^y(es)?$/i.test((await waitFor(askLine(process, question))) ?? ''),
    askLine: (question) => waitFor(askLine(process, question)),
    async readInput(prompt, verbatim = false) {
      const read =
        verbatim && process.stdin.isTTY
          ? (await import('../read-pasted.ts')).readPasted
          : (await import('../secret-input.ts')).readInput;
      return waitFor(read(process.stdin, stderr, prompt));
    },
    stdin: () => process.stdin,
    rawTerminal: (onResize) => rawTerminal(process, onResize),
    yieldToServices: () => setPriority(Math.max(nodeCommandNice, getPriority())),
    interrupts(second = 'leave') {
      ignoreSecond ||= second === 'ignore';
      if (listening) return controller.signal;
      listening = true;
      for (const [name, number] of [
        ['SIGINT', 2],
        ['SIGTERM', 15],
        ['SIGHUP', 1],
      ] as const) {
        process.on(name, () => {
          if (!controller.signal.aborted) controller.abort(name);
          else if (!ignoreSecond) exitProcess(128 + number);
        });
      }
      return controller.signal;
    },
    async connect(file, via, callsAtOnce) {
      const { env } = this;
      await (await import('../host/clone.ts')).refuseOnClone(file, this);
      // ssh prompts on the terminal itself, also if the output goes to a pipe.
      const hasTerminal = Boolean(process.stdin.isTTY || process.stderr.isTTY);
      const config = (await import('../../config/client.ts')).loadClientConfig(file);
      const mayLogIn = callsAtOnce && ssh === undefined && config.ssh !== undefined;
      const early = mayLogIn
        ? await (await import('../../client/early-login.ts')).logInEarly(config, { env, hasTerminal })
        : undefined;
      const [{ connectSession }, { createSshRoutes }, { rsync }] = await Promise.all([
        import('../../client/connect.ts'),
        import('../../client/ssh-routes.ts'),
        import('../../adapters/rsync/index.ts'),
      ]);
      const warn = (text: string): void => void this.stderr.write(`${text}\n`);
      ssh ??= createSshRoutes({ env, clock: systemClock, hasTerminal, warn, early });
      const deps = { env, clock: systemClock, transfer: rsync, warn, ssh };
      return connectSession(config, deps, via);
    },
    async serveMcp(file, http, local) {
      if (http !== undefined) return (await import('./serve-mcp.ts')).serveMcpHere(this, file, http, local);
      const { serveMcp } = await import('../../mcp/server.ts');
      await serveMcp(this, file, this.interrupts(), process, local);
    },
    async serveUi(file, port, show) {
      const { serveUiHere } = await import('./serve-ui.ts');
      await serveUiHere(this, file, port, show);
    },
    async inspectRelease(dir) {
      const { inspectRelease } = await import('./inspect-release.ts');
      return inspectRelease(dir);
    },
  };
}

/** The used subset of stdout and stderr. */
export type OutputStream = Pick<NodeJS.WriteStream, 'isTTY' | 'columns' | 'rows' | 'on'> & {
  fd: number;
  write(chunk: string | Uint8Array, done: (error?: Error | null) => void): unknown;
};

/** @param stopped called once, when nothing more can be written */
export function outputOf(stream: OutputStream, stopped: () => void): Output {
  let failure: OutputFailure | null = null;
  let unsynced = false;
  const fail = (error: unknown): void => {
    if (failure !== null) return;
    const readerGone = ['EPIPE', 'ECONNRESET', 'ERR_STREAM_DESTROYED'].includes(errno(error));
    failure = { seen: (error as Error).message, readerGone };
    stopped();
  };
  const attempt = (action: () => void): void => {
    try {
      action();
    } catch (error) {
      fail(error);
    }
  };
  stream.on('error', fail);
  const isFile = isFileOrDevice(stream);
  return {
    isTty: stream.isTTY === true,
    columns: () => stream.columns || 80,
    rows: () => stream.rows || 24,
    write: (chunk) =>
      new Promise((done) => {
        if (failure !== null) return done();
        if (isFile) {
          // The file stream of Node.js treats a partial write as complete.
          attempt(() => writeAll(stream.fd, chunk));
          unsynced ||= chunk.length > 0;
          return done();
        }
        // Strings may quote a node, a release or a file, so they are sanitised. Raw terminal output is passed as bytes.
        const safe = typeof chunk === 'string' && stream.isTTY ? cleanOutput(chunk) : chunk;
        // The callback runs when the chunk is flushed, with an error if the reader has closed the pipe.
        stream.write(safe, (error) => {
          if (error) fail(error);
          done();
        });
      }),
    failure() {
      // A network file system reports a full disk only now.
      if (isFile && unsynced && failure === null) attempt(() => syncFile(stream.fd));
      unsynced = false;
      return failure;
    },
  };
}

function isFileOrDevice({ fd, isTTY }: OutputStream): boolean {
  if (isTTY) return false;
  const stat = fstatSync(fd);
  return stat.isFile() || stat.isCharacterDevice();
}

function writeAll(fd: number, chunk: string | Uint8Array): void {
  const bytes = Buffer.from(chunk);
  for (let at = 0; at < bytes.length;) at += writeSync(fd, bytes, at);
}

function syncFile(fd: number): void {
  try {
    fsyncSync(fd);
  } catch (error) {
    // Devices such as /dev/null have nothing to sync.
    if (!['EINVAL', 'EROFS', 'ENOTSUP'].includes(errno(error))) throw error;
  }
}

/** Node.js also restores the terminal when the process exits. */
async function rawTerminal({ stdin, stdout }: NodeJS.Process, onResize: () => void): Promise<() => void> {
  // A terminal that has hung up refuses these changes.
  stdin.on('error', () => {}).setRawMode(true);
  stdout.on('resize', onResize);
  return () => {
    stdout.off('resize', onResize);
    if (!stdin.destroyed) stdin.setRawMode(false);
  };
}

async function askLine(process: NodeJS.Process, question: string): Promise<string | null> {
  using lines = createInterface({ input: process.stdin, output: process.stdout });
  const answer = await new Promise<string | null>((done) => {
    lines.once('close', () => done(null));
    lines.once('SIGINT', () => lines.close());
    lines.question(question).then(done, () => done(null));
  });
  return answer?.trim() ?? null;
}

function whoAmI(process: NodeJS.Process): string {
  let name = process.env.USER ?? '';
  try {
    name = userInfo().username;
  } catch {
    // The uid has no passwd entry, so use the number.
    name ||= `uid ${process.getuid?.() ?? '?'}`;
  }
  return `${name}@${hostname()}`;
}
