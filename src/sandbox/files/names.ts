/** Derives a file's media type and cache lifetime from its URL path. */
import { basename, extname } from 'node:path';
import { contentType } from 'mime-types';

export const unknownType = 'application/octet-stream';

export function mediaTypeOf(path: string): string {
  if (path.endsWith('/apple-app-site-association')) return 'application/json';
  return contentType(extname(path)) || unknownType;
}

export const isCompressible = (mediaType: string): boolean =>
  /^text\/|[/+](json|xml|javascript|wasm|ttf|otf|vnd\.microsoft\.icon)(;|$)/.test(mediaType);

/** These frameworks put only hashed files there. */
const hashedDirectory = /\/(_next\/static\/(chunks|css|media)|_app\/immutable)\//;
/** Django has 12 digits, webpack 16 or 20, and Sprockets 32 or 64. A UUID also ends in 12, but after a dash. */
const longHash = /(?:\.([\da-f]{12})|[.-]([\da-f]{16}|[\da-f]{20}|[\da-f]{32}|[\da-f]{64})|^([\da-f]{20}))$/;
const shortHash = /(?:^|[.-])([\w-]{8})$/;
/** People give documents codes of that length, as in report-Q1FY24v2.pdf. */
const bundlerOutput =
  /\/(assets|_nuxt|static\/(js|css|media))\/.*\.(m?js|css|map|wasm|woff2?|svg|png|jpe?g|webp|avif)$/;

/** Words, dates and sizes have few changes between letters and digits, or between cases. */
function looksRandom(text: string): boolean {
  const runs = text.match(/[A-Z]?[a-z]+|[A-Z]+|\d+/g) ?? [];
  if (/^[\da-f]+$/.test(text)) return runs.length >= 4;
  const hasWord = runs.some((run) => /^\d{4}/.test(run) || (/[a-z]{3}/.test(run) && /[aeiou]/i.test(run)));
  return runs.length >= 4 && !hasWord && /[A-Z].*[A-Z]/.test(text) && /[a-z]/.test(text) && !/[-_].*[-_]/.test(text);
}

/** A wrong yes leaves a stale file in browsers for a year. A wrong no costs only a conditional request. */
export function isCertainlyHashed(path: string): boolean {
  if (/\.html?$/i.test(path)) return false;
  if (hashedDirectory.test(path)) return true;
  const stem = basename(path).replace(/(\.(chunk|bundle|min))?\.\w+?(\.map)?$/, '');
  if (path.includes('/_astro/')) return /\.[\w-]{8,}$/.test(stem);
  const long = longHash.exec(stem)?.slice(1).join('');
  const short = bundlerOutput.test(path) ? shortHash.exec(stem)?.[1] : undefined;
  return looksRandom(long ?? short ?? '');
}

/** For the search in other releases, where a wrong no breaks an open tab. */
export const mayBeHashed = (path: string): boolean =>
  isCertainlyHashed(path) ||
  /\/(_next\/static|_nuxt)\//.test(path) ||
  /([.-](?=[\w-]{0,7}[A-Z\d])[\w-]{8}|[\da-f]{8})\./.test(basename(path));

/** Whether another release may answer with this file. Open tabs need their code, but a deleted document must go. */
export function outlivesRelease(path: string): boolean {
  if (/\.([cm]?js|css|map|wasm|woff2?|[ot]tf|ttc|eot)$/i.test(path)) return true;
  return mediaTypeOf(path).startsWith('image/') ? mayBeHashed(path) : isCertainlyHashed(path);
}
