/** Sends a file: a small one from memory, and ranges and large files with `send`. */
import { createReadStream } from 'node:fs';
import { type IncomingMessage, type OutgoingHttpHeaders, type ServerResponse, STATUS_CODES } from 'node:http';
import { extname } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import { createGzip } from 'node:zlib';
import send, { type SendOptions } from 'send';
import { type Encoding, FileCache } from './cache.ts';
import { copyFile } from './copy.ts';
import { encodePath, type PublicFile } from './find.ts';
import { isCertainlyHashed, isCompressible, mediaTypeOf } from './names.ts';
import type { CustomHeaders } from './rules.ts';

export interface Answer {
  status: number;
  /** Without one, the body is the text of the status. */
  file?: PublicFile | null;
  headers?: OutgoingHttpHeaders;
  /** From `_headers`. */
  custom?: CustomHeaders | undefined;
}

/** Chooses the answer to a GET of a decoded path. */
export type Resolver = (path: string, request: IncomingMessage) => Answer;

const compressedBytesMin = 256;
/** Further files that are not in memory go out uncompressed. */
const compressorsMax = 8;
/** A rollback restores older times, and two releases can have files of equal size and time. So only content counts. */
const sendOptions = { dotfiles: 'allow', etag: false, lastModified: false, cacheControl: false } as const;

export function acceptsGzip(header = ''): boolean {
  const weights = new Map<string, number>();
  for (const item of header.toLowerCase().split(',')) {
    const [coding = '', weight = 'q=1'] = item.split(';');
    weights.set(coding.trim(), Number(weight.split('=')[1]));
  }
  const weight = weights.get('gzip') ?? weights.get('*') ?? 0;
  return weight > 0 && weight >= (weights.get('identity') ?? 0);
}

const imageSignatures = { png: /^\x89PNG\r\n/, jpeg: /^\xff\xd8\xff/, gif: /^GIF8[79]a/, webp: /^RIFF.{4}WEBP/s };

/** Next.js exports images without an extension, such as `opengraph-image`. */
async function detectType({ name, path }: PublicFile): Promise<string> {
  if (extname(name) !== '') return mediaTypeOf(name);
  const start = (await buffer(createReadStream(path, { end: 11 }))).toString('latin1');
  const [format] = Object.entries(imageSignatures).find(([, signature]) => signature.test(start)) ?? [];
  return format ? `image/${format}` : mediaTypeOf(name);
}

/** A rule describes the file at its path, so an error or a redirect keeps its own type and is never cached. */
function customHeadersOf({ status, custom = {} }: Answer): CustomHeaders {
  if (status === 200) return custom;
  return Object.fromEntries(
    Object.entries(custom).filter(([name]) => !/cache-control$|^content-(type|disposition)$/.test(name)),
  );
}

export function sendStatus(response: ServerResponse, answer: Answer): void {
  const { status, headers } = answer;
  for (const name of response.getHeaderNames()) response.removeHeader(name);
  const body = `${STATUS_CODES[status]}\n`;
  response.writeHead(status, {
    'content-type': 'text/plain; charset=utf-8',
    'content-length': body.length,
    'cache-control': 'no-store',
    'x-content-type-options': 'nosniff',
    ...customHeadersOf(answer),
    ...headers,
  });
  response.end(body);
}

function sendFromDisk(
  response: ServerResponse,
  { path, sizeBytes }: PublicFile,
  headers: CustomHeaders,
  closed: Promise<void>,
): Promise<void> {
  for (const [name, value] of Object.entries(headers)) response.setHeader(name, value);
  // HTTP ignores this condition for a file without a date, but `send` would let it fail.
  delete response.req.headers['if-unmodified-since'];
  // A suffix that is longer than the file means all of it (RFC 9110, 14.1.2), but `send` would refuse it.
  if (Number(/^bytes=\s*-(\d+)$/.exec(response.req.headers.range ?? '')?.[1]) > sizeBytes)
    response.req.headers.range = sizeBytes === 0 ? undefined : 'bytes=0-';
  return new Promise((resolve, reject) => {
    void closed.then(resolve);
    const sender = send(response.req, encodePath(path), sendOptions);
    // `send` judges the conditions and the range, and sets the headers.
    sender.stream = (_, { start = 0 }: SendOptions = {}) =>
      void copyFile(path, { start, length: Number(response.getHeader('content-length')) }, response, closed).catch(
        reject,
      );
    sender
      .on('error', (error: Answer) =>
        error.status >= 500 || response.headersSent ? reject(error) : sendStatus(response, error),
      )
      .pipe(response);
  });
}

/** The responder throws errno errors. Its `closed` resolves when the response has left, or the client has. */
export function createResponder(): (response: ServerResponse, answer: Answer, closed: Promise<void>) => Promise<void> {
  const cache = new FileCache();
  let compressors = 0;
  return async (response, answer, closed) => {
    const { status, file } = answer;
    if (!file) return sendStatus(response, answer);
    const { headers: asked, method } = response.req;
    if (status !== 200) for (const name of ['range', 'if-match', 'if-none-match']) delete asked[name];
    const digest = await cache.digestOf(file);
    const { 'content-type': customType, ...custom } = customHeadersOf(answer);
    const type = String(customType ?? (await detectType(file)));
    const varies = file.sizeBytes >= compressedBytesMin && isCompressible(type);
    const lifetime = isCertainlyHashed(file.name) ? 'public, max-age=31536000, immutable' : 'no-cache';
    // Versions of zlib differ in their output, so that tag is weak.
    const tags = { identity: `"${digest}"`, gzip: `W/"${digest}-gzip"` };
    const cacheHeaders = (encoding: Encoding): CustomHeaders => ({
      ...(status === 200 ? { 'cache-control': lifetime, etag: tags[encoding] } : { 'cache-control': 'no-store' }),
      ...custom,
      ...(varies && { vary: [custom.vary ?? [], 'Accept-Encoding'].flat().join(', ') }),
    });
    const headers = (encoding: Encoding): CustomHeaders => ({
      ...cacheHeaders(encoding),
      'content-type': type,
      'x-content-type-options': 'nosniff',
      ...(encoding === 'gzip' ? { 'content-encoding': 'gzip' } : { 'accept-ranges': 'bytes' }),
    });
    response.statusCode = status;
    if (asked.range ?? asked['if-match']) return sendFromDisk(response, file, headers('identity'), closed);

    const encoding = varies && acceptsGzip(asked['accept-encoding']?.toString()) ? 'gzip' : 'identity';
    const known = asked['if-none-match'];
    if (known === '*' || known?.includes(tags[encoding].replace('W/', '')))
      return void response.writeHead(304, cacheHeaders(encoding)).end();
    const isSent = await cache.lend(file, encoding, (body) => {
      response.writeHead(status, { ...headers(encoding), 'content-length': body.length }).end(body);
      return closed;
    });
    if (isSent) return;
    if (encoding === 'identity' || compressors >= compressorsMax)
      return sendFromDisk(response, file, headers('identity'), closed);
    response.writeHead(status, headers('gzip'));
    if (method === 'HEAD' || response.destroyed) return void response.end();
    compressors += 1;
    // This work repeats for every request, so it takes the fastest level.
    await pipeline(createReadStream(file.path), createGzip({ level: 1 }), response).finally(() => {
      compressors -= 1;
    });
  };
}
