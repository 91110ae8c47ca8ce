/** Requests one page from a process on loopback, as the proxy would for a visitor. It follows no redirect. */
import { createHash } from 'node:crypto';
import { request } from 'node:http';
import { request as requestSecurely } from 'node:https';
import type { PageResult } from '../../../ports/smoke.ts';

export interface PageRequest {
  /** A loopback address. Default: 127.0.0.1. */
  address?: string;
  port: number;
  page: string;
  domain: string;
  timeoutMs: number;
  /** For X-Forwarded-Proto. Default: https. */
  proto?: 'http' | 'https';
  /** The process itself ends TLS. Default: no. */
  tls?: boolean;
  /** Asks for `digest`. Default: no. */
  withDigest?: boolean;
}

export interface PageResponse extends PageResult {
  /** The start of an error page, as in a health check. It may contain secrets. */
  excerpt?: string[];
  /** The host name in a redirect to an HTTPS address. */
  httpsHost?: string;
  /** The SHA-256 of the body as far as it has arrived, in hex. */
  digest?: string;
}

/** Never rejects. */
export type RequestPage = (request: PageRequest) => Promise<PageResponse>;

/** A body that still flows after this share of the time, or after either limit, is a stream or a download. */
const flowing = { share: 0.3, ms: 3_600, bytes: 16 << 20 };
const streamTypes = /^(?:text\/event-stream|multipart\/x-mixed-replace)/i;
const excerptBytes = 800;

export const requestLoopbackPage: RequestPage = ({
  address = '127.0.0.1',
  port,
  page,
  domain,
  timeoutMs,
  proto = 'https',
  tls = false,
  withDigest = false,
}) =>
  new Promise((resolve) => {
    const headers = {
      host: domain,
      'user-agent': 'claudecluster-smoke',
      accept: 'text/html,*/*;q=0.8',
      // With `close`, a server may omit the length, and a cut response would look whole.
      connection: 'keep-alive',
      'x-forwarded-for': '127.0.0.1',
      'x-real-ip': '127.0.0.1',
      'x-forwarded-proto': proto,
      'x-forwarded-host': domain,
    };
    // The parser must accept whatever the proxy does.
    const lenient = { insecureHTTPParser: true, maxHeaderSize: 1 << 17 };
    const options = { host: address, port, path: page, headers, agent: false, ...lenient };
    // The caller knows who owns the port, and the request has no secret.
    const asked = tls ? requestSecurely({ ...options, rejectUnauthorized: false }) : request(options);
    const hash = withDigest ? createHash('sha256') : null;
    let status: number | null = null;
    let start = Buffer.alloc(0);
    let bytes = 0;
    let httpsHost: string | undefined;
    const finish = (end: PageResponse['end'], isComplete = false): void => {
      clearTimeout(timer);
      const text = (status ?? 0) < 400 ? '' : start.toString().replace(/[^\P{Cc}\t\n]/gu, '');
      const excerpt = [`body: ${text}${isComplete && bytes === start.length ? '' : '…'}`];
      const digest = hash?.copy().digest('hex');
      resolve({
        status,
        end,
        ...(digest && { digest }),
        ...(text.trim() !== '' && { excerpt }),
        ...(httpsHost && { httpsHost }),
      });
      asked.destroy();
    };
    const timer = setTimeout(finish, timeoutMs, 'stalled');
    asked.on('error', () => finish('cut'));
    asked.on('response', (response) => {
      const flowsAtMs = performance.now() + Math.min(flowing.share * timeoutMs, flowing.ms);
      status = response.statusCode ?? null;
      if (status !== null && status >= 300 && status < 400)
        httpsHost = /^https:\/\/([^:/?#]+)/i.exec(response.headers.location ?? '')?.[1];
      response.on('error', () => finish('cut'));
      response.on('end', () => finish('whole', true));
      response.on('data', (chunk: Buffer) => {
        start = Buffer.concat([start, chunk.subarray(0, excerptBytes - start.length)]);
        bytes += chunk.length;
        hash?.update(chunk);
        if (bytes > flowing.bytes || performance.now() >= flowsAtMs) finish('whole');
      });
      if (streamTypes.test(response.headers['content-type'] ?? '')) finish('whole');
    });
    asked.end();
  });
