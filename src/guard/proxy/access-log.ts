/**
 * The access log is a named pipe, so no request reaches a disk or the journal. HAProxy never waits for it: it drops the
 * lines that do not fit.
 */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, constants, existsSync, fstatSync, openSync, readSync } from 'node:fs';
import { Socket } from 'node:net';
import { orElse } from '../../base/files.ts';
import { isServiceName } from '../../base/service-names.ts';
import type { HostProxy, RequestEntry } from '../../services/service-host.ts';
import type { ProxyHost, ProxyPaths } from './files.ts';
import { logFields } from './frontends.ts';
import { parseBackend } from './maps.ts';

/** Reading in batches costs far less than waking up for each request. */
const readEveryMs = 100;
const openEveryMs = 1_000;
/** The size of the pipe: as claudecluster-proxy.socket sets it, and as `openLogPipe` gets it from the kernel. */
export const pipeBytes = { installed: 1024 * 1024, own: 64 * 1024 };

/** Returns HAProxy's end of the pipe, where systemd does not provide it. Throws errno errors. */
export function openLogPipe({ accessLog }: ProxyPaths): number {
  if (!existsSync(accessLog)) execFileSync('mkfifo', ['-m', '600', accessLog], { stdio: 'ignore' });
  return openSync(accessLog, constants.O_RDWR | constants.O_NONBLOCK);
}

const ownBackends: Record<string, RequestEntry['handledBy']> = { router: 'unavailable', assets: 'assets' };

/** A larger body can take seconds on a slow line. */
const formBytesMax = 64 * 1024;

function kindOf(ending: string): RequestEntry['kind'] {
  const [, received, head, announced, kind] = ending.split('/');
  const bodyBytes = Number(announced) || 0;
  const isIncomplete = bodyBytes > 0 && Number(received) - Number(head) < bodyBytes;
  if (isIncomplete || bodyBytes > formBytesMax) return 'upload';
  return kind === 'upload' || kind === 'navigation' || kind === 'form' || kind === 'stream' ? kind : 'other';
}

const texts = ['plain', 'quoted', 'unread'] as const;

/** Returns null for HAProxy's own messages, for unknown domains, and for a request that has another line. */
export function parseEntry(line: string): RequestEntry | null {
  const fields = line.replace(/[^\t -~]/g, '?').split('\t');
  const [at, service, backend = '', server, forwarded, ending = '', code, bytes, duration] = fields;
  const [client = '', host = '', method = '', path = '', query = ''] = fields.slice(9);
  // A long path cuts off the query.
  if (fields.length < logFields.length - 1 || !isServiceName(service)) return null;
  // The backend `assets` can replace the response that comes back through `again`.
  if (server === 'again' && !(backend === 'assets' && /^[LP]H/.test(ending))) return null;
  const { upstream } = parseBackend(backend);
  // The client ended it, at any step before the response's data. An upload that ends or stalls is in that step too.
  const hasStatus = Number(code) > 0;
  // HAProxy 3.0 logs a cancelled HTTP/2 request in the data step, with a 400 of its own.
  const isCancelledStream = ending.startsWith('CD') && code === '400';
  const gaveUp = isCancelledStream || /^C[^DL]/.test(ending) || (/^[Cc]/.test(ending) && !hasStatus);
  const status = gaveUp ? 499 : hasStatus ? Number(code) : 502;
  const own = server === '<lua.maintenance>' ? 'maintenance' : (ownBackends[backend] ?? 'proxy');
  const elsewhere = /^[Ss][^DL]/.test(ending) ? 'unavailable' : 'peer';
  return {
    ...{ atMs: Number(at), service, upstream },
    handledBy: upstream !== null ? 'instance' : backend.endsWith('.peers') ? elsewhere : own,
    ...{ fromPeer: forwarded !== '-', client, method, host, path, query: query.slice(1), status },
    ...{ bytes: Number(bytes), durationMs: Math.max(Number(duration), 0) },
    kind: kindOf(ending),
    ...(hasStatus && /^[SK]D/.test(ending) && { isCut: true }),
    text: texts.find((one) => ending.endsWith(`/${one}`)) ?? 'unread',
  };
}

export interface LogSource extends Pick<ProxyHost, 'accessLog' | 'clock'> {
  pipeBytes: number;
  /** Names the current start of the proxy, which a reload continues. Returns null if it does not run. Never throws. */
  readStart(): string | null;
}

/** The daemon's end of the access log. */
export function createLogReader(source: LogSource): Required<Pick<HostProxy, 'followRequests' | 'logSeries'>> {
  let overflows = 0;
  return {
    followRequests: createLogFollower(source.accessLog, source.clock, (bytes) => {
      // The kernel splits no line over two pages, and a line takes at most half of one. So this pipe may have been full.
      if (bytes >= source.pipeBytes / 2) overflows += 1;
    }),
    logSeries() {
      const start = source.readStart();
      return start === null ? null : `${start}/${overflows}`;
    },
  };
}

/**
 * A pipe gives each line to one reader, so all followers share one.
 * @param onBatch hears how many bytes each read has found in the pipe
 */
export function createLogFollower(
  path: string,
  clock: ProxyHost['clock'],
  onBatch?: (bytes: number) => void,
): HostProxy['followRequests'] {
  const followers = new Map<AbortSignal, ((entry: RequestEntry) => void)[]>();
  let reading: AbortController | null = null;

  const read = async (signal: AbortSignal): Promise<void> => {
    let rest = '';
    const hear = (batch: Buffer): void => {
      onBatch?.(batch.length);
      const lines = (rest + batch.toString('latin1')).split('\n');
      rest = lines.pop() ?? '';
      const handlers = [...followers.values()].flat();
      for (const entry of lines.map(parseEntry)) if (entry !== null) for (const onEntry of handlers) onEntry(entry);
    };
    const buffer = Buffer.allocUnsafe(pipeBytes.installed);
    while (!signal.aborted) {
      await readPipe({ path, clock, buffer, hear }, signal);
      // The next proxy may have another pipe.
      await clock.sleep(openEveryMs, signal);
    }
  };

  return (onEntry, signal) => {
    if (signal.aborted) return;
    followers.set(signal, [...(followers.get(signal) ?? []), onEntry]);
    signal.addEventListener('abort', () => {
      if (!followers.delete(signal) || followers.size > 0) return;
      reading?.abort();
      reading = null;
    });
    if (reading !== null) return;
    reading = new AbortController();
    void read(reading.signal);
  };
}

interface PipeReading {
  path: string;
  clock: ProxyHost['clock'];
  /** One read must be able to empty the pipe. */
  buffer: Buffer;
  /** The next read overwrites the batch. */
  hear(batch: Buffer): void;
}

/** Reads for as long as the pipe has a writer. An empty pipe wakes nothing. Never rejects. */
async function readPipe({ path, clock, buffer, hear }: PipeReading, signal: AbortSignal): Promise<void> {
  const fd = orElse(() => openSync(path, constants.O_RDONLY | constants.O_NONBLOCK), null);
  if (fd === null) return;
  if (!fstatSync(fd).isFIFO()) return closeSync(fd);
  // An empty pipe throws EAGAIN. One without a writer returns 0, and would never report its end.
  const firstLength = orElse(() => readSync(fd, buffer), -1);
  if (firstLength > 0) hear(buffer.subarray(0, firstLength));
  if (firstLength === 0) return closeSync(fd);

  const hearAndPause = (length: number): boolean => {
    hear(buffer.subarray(0, length));
    void clock.sleep(readEveryMs, signal).then(() => pipe.resume());
    return false;
  };
  const pipe = new Socket({ fd, writable: false, signal, onread: { buffer, callback: hearAndPause } });
  await once(pipe, 'close').catch(() => undefined);
}
