/** Connects to a loopback port, and judges the answer to one HTTP request. */

import { connect, isIPv4 } from 'node:net';
import type { CheckSign } from '../../../ports/services.ts';

export interface ProbeRequest {
  /** A loopback address or 'localhost'. */
  host: string;
  /** Without it, 127.0.0.1 also stands for ::1. */
  isExact?: boolean;
  port: number;
  /** The path of an HTTP request, or null to connect only. */
  path: string | null;
  /** Without `path`: the connection must stay open for this long, or bring data. Default 0. */
  staysOpenMs?: number;
  /** They replace the default headers, in any case. An empty value removes one. */
  headers?: Record<string, string> | undefined;
  timeoutMs: number;
  /** Receives parts of a response that failed. They may contain secrets. A part that was cut ends with '…'. */
  onExcerpt?(lines: string[]): void;
}

export type CheckOutcome = PassedCheck | FailedCheck;

interface PassedCheck {
  passed: true;
  seen: '';
  cause?: undefined;
  silentPort?: undefined;
}

interface FailedCheck extends CheckSign {
  passed: false;
  /** Why the check failed. Of a response, it quotes only the status code. */
  seen: string;
}

/** Never rejects. */
export type Probe = (request: ProbeRequest) => Promise<CheckOutcome>;

export const checkTimeoutMs = 5_000;
export const isRateLimit = ({ cause }: CheckOutcome): boolean => cause === 429;

export const passedCheck: PassedCheck = { passed: true, seen: '' };
export const failedCheck = (seen: string, cause?: FailedCheck['cause']): FailedCheck => ({
  passed: false,
  seen,
  ...(cause !== undefined && { cause }),
});

const refused = failedCheck('connection refused', 'refused');
const notListening = ['ECONNREFUSED', 'EADDRNOTAVAIL', 'EAFNOSUPPORT', 'ENETUNREACH'];
/** The final status line must end within this many bytes. */
const maxHeadBytes = 16 * 1024;
/** A longer response is cut off. A shorter one is read to its end, so that the application logs no broken pipe. */
const maxResponseBytes = 256 * 1024;
/** How long a failed check waits for the rest of its response. */
const excerptMs = 200;
/** Two excerpts fit into a note for the guard, whatever their characters. */
const excerptBytes = 800;

/** An application that listens on "localhost" may get either address family, so both are tried. */
export const probeLoopback: Probe = async (request) => {
  for (const address of loopbackAddresses(request.host).slice(0, request.isExact ? 1 : undefined)) {
    const outcome = await exchange(address, request);
    if (outcome !== refused) return outcome;
  }
  return refused;
};

/** Connects and sends nothing. Never rejects. */
export const isPortOpen = async (port: number): Promise<boolean> =>
  (await probeLoopback({ host: '127.0.0.1', isExact: true, port, path: null, timeoutMs: 100 })).passed;

/** No name is resolved. Any other host has no address. */
export function loopbackAddresses(host: string): string[] {
  if (host === 'localhost' || host === '127.0.0.1') return ['127.0.0.1', '::1'];
  if (host === '::1' || host === '[::1]') return ['::1'];
  return isIPv4(host) && host.startsWith('127.') ? [host] : [];
}

/** Uses a plain socket, which knows no proxy, follows no redirect, and costs a fraction of an HTTP client. */
function exchange(address: string, request: ProbeRequest): Promise<CheckOutcome> {
  const { port, path, headers, timeoutMs, staysOpenMs = 0, onExcerpt } = request;
  const sent = headersFor(`${isIPv4(address) ? address : `[${address}]`}:${port}`, headers);
  return new Promise((resolve) => {
    const socket = connect({ host: address, port });
    let received = '';
    let verdict: CheckOutcome | null = null;
    let isOver = false;
    const end = (outcome: CheckOutcome, isComplete = false): void => {
      if (isOver) return;
      isOver = true;
      clearTimeout(timer);
      socket.destroy();
      if (verdict?.passed === false)
        onExcerpt?.(excerptOf(received, isComplete && socket.bytesRead === received.length));
      resolve(verdict ?? outcome);
    };
    let timer = setTimeout(() => end(failedCheck(`no response within ${timeoutMs / 1_000}s`, 'timeout')), timeoutMs);
    socket.on('connect', () => {
      if (path !== null) return void socket.write(httpRequest(path, sent));
      if (staysOpenMs === 0) return end(passedCheck);
      clearTimeout(timer);
      timer = setTimeout(end, staysOpenMs, passedCheck);
    });
    socket.on('data', (chunk: Buffer) => {
      if (path === null) return end(passedCheck);
      if (!verdict?.passed) received += chunk.toString('latin1', 0, maxHeadBytes - received.length);
      if (verdict === null) {
        verdict = judgeResponse(received, sent.get('host')?.[1] ?? '');
        if (verdict?.passed) resolve(verdict);
        else if (verdict !== null) {
          clearTimeout(timer);
          timer = setTimeout(end, excerptMs, verdict);
        }
      }
      if (socket.bytesRead > maxResponseBytes) end(passedCheck);
    });
    socket.on('error', ({ code = 'error' }: NodeJS.ErrnoException) =>
      end(notListening.includes(code) ? refused : failedCheck(`the connection failed (${code})`)),
    );
    socket.on('close', () => end(failedCheck('the connection closed without a response'), true));
  });
}

/** Each header as it is written, by its lower-case name. */
type Headers = Map<string, [name: string, value: string]>;

function headersFor(host: string, given: Record<string, string> = {}): Headers {
  const defaults = { Host: host, 'User-Agent': 'claudecluster', Accept: '*/*', Connection: 'close' };
  return new Map([...Object.entries(defaults), ...Object.entries(given)].map((one) => [one[0].toLowerCase(), one]));
}

function httpRequest(path: string, headers: Headers): string {
  const target = path.replace(/[^!-~]+/g, (text) => Buffer.from(text).toString('hex').replace(/../g, '%$&'));
  const lines = [...headers.values()].flatMap(([name, value]) => (value === '' ? [] : [`${name}: ${value}\r\n`]));
  return `GET ${target} HTTP/1.1\r\n${lines.join('')}\r\n`;
}

/** Returns null while more bytes are needed. Informational responses (1xx) are skipped. */
function judgeResponse(received: string, host: string): CheckOutcome | null {
  const invalid = failedCheck('the response is not HTTP');
  for (const part of received.split(/(?<=\n)\r?\n/)) {
    if (!part.includes('\n')) break;
    const status = /^HTTP\/1\.[01] (\d{3})\s/.exec(part)?.[1];
    if (status === undefined) return invalid;
    if (status.startsWith('2')) return passedCheck;
    if (!status.startsWith('1'))
      return failedCheck(`HTTP status ${status} for Host ${host || '(none)'}${remedyFor(status)}`, Number(status));
  }
  return received.length < maxHeadBytes ? null : invalid;
}

function remedyFor(status: string): string {
  if (status === '429') return '; exempt the path of the health check from the rate limit';
  if (status === '400') return '; set health.host to a name that the application allows';
  if (status === '401' || status === '403')
    return '; set health.host or health.headers, or check a path without a login';
  return status.startsWith('3') ? '; redirects are not followed: set health.path or health.host to the target' : '';
}

/** The Location and the start of the body. The guard can mask a secret only in one piece, so chunks are joined. */
function excerptOf(received: string, isComplete: boolean): string[] {
  const [, head = '', raw = ''] = /(HTTP\/1\.[01] [2-9].*?\n)\r?\n(.*)/s.exec(received) ?? [];
  const body = /^transfer-encoding:.*chunked/im.test(head) ? joinChunks(raw) : raw;
  const line = (label: string, text: string, isCut: boolean): string[] => {
    const shown = Buffer.from(text.slice(0, excerptBytes), 'latin1')
      .toString()
      .replace(/[^\P{Cc}\t\n]/gu, '');
    return shown.trim() === '' ? [] : [`${label}: ${shown}${isCut || text.length > excerptBytes ? '…' : ''}`];
  };
  const declaredBytes = Number(/^content-length: *(\d+)/im.exec(head)?.[1] ?? Number.POSITIVE_INFINITY);
  return [
    ...line('Location', /^location:[ \t]*(.*)/im.exec(head)?.[1] ?? '', false),
    ...line('body', body, !isComplete && raw.length < declaredBytes),
  ];
}

function joinChunks(raw: string): string {
  const sizeLine = /(?:\r\n)?([0-9a-f]{1,8})[^\n]*\n/iy;
  let body = '';
  for (let found = sizeLine.exec(raw); found !== null; found = sizeLine.exec(raw)) {
    const end = sizeLine.lastIndex + Number.parseInt(found[1] ?? '', 16);
    body += raw.slice(sizeLine.lastIndex, end);
    sizeLine.lastIndex = end;
  }
  return body;
}
