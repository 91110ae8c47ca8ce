/**
 * Server and client of a Unix socket between processes of one user. A request and its response are one JSON line each.
 */
import {
  chmodSync,
  closeSync,
  constants,
  mkdirSync,
  openSync,
  renameSync,
  statSync,
  unlinkSync,
  utimesSync,
} from 'node:fs';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { basename, dirname } from 'node:path';
import { quietly } from './files.ts';
import { createQueue } from './queue.ts';

const maxLine = 64 * 1024;
/** sun_path holds 108 bytes with the final zero. */
const maxPath = 107;

/** Shortens a path that is too long for sun_path. `done` closes the descriptor opened for that. */
export function shortPath(path: string): { path: string; done(): void } {
  if (Buffer.byteLength(path) <= maxPath) return { path, done: () => {} };
  const fd = openSync(dirname(path), constants.O_RDONLY | constants.O_DIRECTORY);
  return { path: `/proc/self/fd/${fd}/${basename(path)}`, done: () => closeSync(fd) };
}

/** Collects one line, bounded; then calls back once. */
function onLine(socket: Socket, line: (text: string) => void, lengthMax = maxLine): void {
  let text = '';
  let done = false;
  socket.setEncoding('utf8');
  socket.on('data', (chunk: string) => {
    if (done) return;
    text += chunk;
    const end = text.indexOf('\n');
    if (end < 0 && text.length <= lengthMax) return;
    done = true;
    line(end < 0 ? '' : text.slice(0, end));
  });
}

export interface LineServer {
  /** Stops serving and removes the socket file, unless another process has replaced it. */
  close(): Promise<void>;
}

/** Interval at which the socket file is checked. */
const checkIntervalMs = 5_000;
/** The socket file is touched at this age, because /tmp cleaners remove old files. */
const renewMs = 3_600_000;

/**
 * Listens on `socketPath` (mode 0600). The caller must ensure that an existing socket is stale or being handed over. It
 * is replaced with one rename, so a client always finds a socket. A removed socket file is recreated, because
 * systemd-tmpfiles spares only sockets that still have the name they were bound to.
 *
 * `handle` receives the request line ('' if it is too long) and returns the response line. A client that is idle for
 * `idleMs` is disconnected. Throws errno errors.
 */
export async function serveLines(
  socketPath: string,
  handle: (line: string) => string | Promise<string>,
  idleMs = 5_000,
  lengthMax = maxLine,
): Promise<LineServer> {
  const bind = (): Promise<Bound> => bindTo(socketPath, (socket) => answerLine(socket, handle, idleMs, lengthMax));
  const directory = dirname(socketPath);
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  let bound = await bind();
  const home = statSync(directory).ino;
  const checks = createQueue();
  const checkSocketFile = async (): Promise<void> => {
    const seen = statSync(socketPath, { throwIfNoEntry: false });
    if (seen === undefined && statSync(directory).ino === home) {
      const former = bound;
      bound = await bind();
      void former.close();
    } else if (seen?.ino === bound.inode && Date.now() - seen.mtimeMs > renewMs) {
      utimesSync(socketPath, new Date(), new Date());
    }
  };
  const timer = setInterval(() => {
    // A disk error is retried at the next check.
    checks.run(checkSocketFile).catch(() => undefined);
  }, checkIntervalMs);
  timer.unref();
  return {
    close: async () => {
      clearInterval(timer);
      await checks.drained();
      quietly(() => {
        if (statSync(socketPath).ino === bound.inode) unlinkSync(socketPath);
      });
      await bound.close();
    },
  };
}

interface Bound {
  inode: number;
  close(): Promise<void>;
}

async function bindTo(socketPath: string, connected: (socket: Socket) => void): Promise<Bound> {
  // On close, Node.js unlinks the bound path even if another process has replaced it. So bind to a private path.
  const boundPath = `${socketPath}.${process.pid}`;
  const server = createServer(connected);
  let short = { path: boundPath, done: (): void => {} };
  try {
    quietly(() => unlinkSync(boundPath));
    short = shortPath(boundPath);
    await listen(server, short.path);
    quietly(() => chmodSync(boundPath, 0o600));
    const inode = statSync(boundPath).ino;
    renameSync(boundPath, socketPath);
    return {
      inode,
      close: () =>
        new Promise((closed) => {
          server.close(() => {
            short.done();
            closed();
          });
        }),
    };
  } catch (cause) {
    server.close();
    short.done();
    throw cause;
  }
}

function listen(server: Server, path: string): Promise<void> {
  return new Promise((resolve, reject) => {
    server.once('error', reject);
    server.listen(path, resolve);
  });
}

/** Answers the one request of a connection. See `serveLines`. */
export function answerLine(
  socket: Socket,
  handle: (line: string) => string | Promise<string>,
  idleMs: number,
  lengthMax = maxLine,
): void {
  socket.on('error', () => socket.destroy());
  socket.setTimeout(idleMs, () => socket.destroy());
  const respond = (line: string): void => {
    const response = handle(line);
    if (typeof response === 'string') return void socket.end(`${response}\n`);
    response.then(
      (text) => socket.end(`${text}\n`),
      () => socket.destroy(),
    );
  };
  onLine(socket, respond, lengthMax);
}

/** Sends one line to `socketPath` and returns the response line. Rejects if the connection fails or times out. */
export function exchangeLine(
  socketPath: string,
  line: string,
  timeoutMs: number,
  lengthMax = maxLine,
): Promise<string> {
  return new Promise((resolve, reject) => {
    const short = shortPath(socketPath);
    const socket = connect(short.path);
    const end = (): void => {
      clearTimeout(timer);
      socket.destroy();
      short.done();
    };
    const fail = (error: Error): void => {
      end();
      reject(error);
    };
    const timer = setTimeout(() => fail(new Error(`no answer within ${timeoutMs} ms`)), timeoutMs);
    socket.once('error', fail);
    socket.once('connect', () => socket.write(`${line}\n`));
    socket.once('end', () => fail(new Error('the peer closed the connection')));
    onLine(
      socket,
      (text) => {
        socket.removeAllListeners('end');
        end();
        resolve(text);
      },
      lengthMax,
    );
  });
}
