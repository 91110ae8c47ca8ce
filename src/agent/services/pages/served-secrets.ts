/**
 * Asks a new process for the private files that packing has listed in its release. Only a response with the very content
 * of such a file counts, because many applications answer every path with their own page. It keeps nothing of a response.
 */
import pMap from 'p-map';
import { z } from 'zod';
import { orElse } from '../../../base/files.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { ServiceSpec } from '../../../ports/services.ts';
import type { PrivateFile, ServedSecret } from '../../../ports/smoke.ts';
import { readMetadata } from '../../../release/metadata.ts';
import { releasePath } from '../../../release/store.ts';
import { servedSecret } from '../../../services/messages/reports.ts';
import { mayBePublic, privateFilesList } from '../../../services/private-files.ts';
import type { PageRequest, PageResponse } from './page-request.ts';

const listedFile = servedSecret.omit({ page: true }).extend({ path: z.string(), digest: z.string() });

/** Skips an entry of a kind that only a later release knows. Never throws. */
export function readPrivateFiles(base: string, release: string): PrivateFile[] {
  const listed = orElse(() => readMetadata(releasePath(base, release), privateFilesList), undefined);
  return Array.isArray(listed) ? listed.flatMap((one) => listedFile.safeParse(one).data ?? []) : [];
}

/** Any directory above a file may be the web root, and frameworks publish theirs below a prefix. */
export function pagesFor({ path, kind }: Pick<PrivateFile, 'path' | 'kind'>): string[] {
  const names = path.split('/').filter(Boolean).map(encodeURIComponent);
  const lastStart = names.length - (kind === 'git' ? 2 : 1);
  const tails = names.slice(0, lastStart + 1).map((_, at) => `/${names.slice(at).join('/')}`);
  const ofNext = tails.filter((tail) => tail.startsWith('/.next/static/')).map((tail) => tail.replace('.', '_'));
  const clean = tails
    .filter((tail) => tail.endsWith('.html'))
    .map((tail) => tail.replace(/((?<=\/)index)?\.html$/, ''));
  return [...ofNext, ...tails.toReversed(), ...clean, ...tails.map((tail) => `/static${tail}`).toReversed()];
}

/** Returns null if the process has ended, or does not own its port. */
export type AskFor = (request: Pick<PageRequest, 'page' | 'timeoutMs' | 'tls'>) => Promise<PageResponse | null>;

export interface Search {
  clock: Pick<Clock, 'nowMs' | 'sleep'>;
  spec: Pick<ServiceSpec, 'smoke' | 'health'>;
  files: PrivateFile[];
  /** The proxy or the health check speaks HTTP to the port. */
  speaksHttp: boolean;
  ask: AskFor;
}

/** The leader allows a minute for this search and the pages together. */
const limits = { pages: 500, searchMs: 20_000, responseMs: 5_000, greetingMs: 2_000, concurrency: 4 };
const pauseMs = 1_000;

/** Returns 'gone' if the process can no longer be asked. */
export async function findServedSecret(search: Search): Promise<ServedSecret | 'none' | 'gone'> {
  const { clock, spec, files, ask } = search;
  const scheme = search.speaksHttp ? 'http' : await findScheme(ask);
  if (scheme === 'gone' || scheme === 'none') return scheme;
  const untilMs = clock.nowMs() + limits.searchMs;
  const wanted = [...(spec.smoke || []), ...(spec.health.kind === 'http' ? [spec.health.path] : [])];
  const isMeant = (page: string, { kind }: PrivateFile): boolean => mayBePublic(kind) && wanted.includes(page);
  let result: ServedSecret | 'none' | 'gone' = 'none';

  const askFor = async (page: string): Promise<void> => {
    while (result === 'none' && clock.nowMs() < untilMs) {
      const got = await ask({ page, timeoutMs: limits.responseMs, tls: scheme === 'https' });
      const matches = files.filter(({ digest }) => digest === got?.digest);
      const file = matches.find((one) => pagesFor(one).includes(page)) ?? matches[0];
      if (file !== undefined && !isMeant(page, file) && typeof result === 'string') {
        const { digest: _digest, ...served } = file;
        result = { ...served, page };
      }
      if (got === null && result === 'none') result = 'gone';
      // These ask for a later attempt, which may get the file.
      if (got?.status !== 503 && got?.status !== 429) return;
      await clock.sleep(pauseMs);
    }
  };
  const pages = [...new Set(files.flatMap(pagesFor))].slice(0, limits.pages);
  await pMap(pages, askFor, { concurrency: limits.concurrency });
  return result;
}

/** A port that speaks another protocol gets only these two requests. */
async function findScheme(ask: AskFor): Promise<'http' | 'https' | 'none' | 'gone'> {
  const plain = await ask({ page: '/', timeoutMs: limits.responseMs, tls: false });
  if (plain === null) return 'gone';
  // Some servers answer plain HTTP on their port for TLS with 400.
  if (plain.status !== null && plain.status !== 400) return 'http';
  const secure = await ask({ page: '/', timeoutMs: limits.greetingMs, tls: true });
  if (secure === null) return 'gone';
  if (secure.status !== null) return 'https';
  return plain.status === null ? 'none' : 'http';
}
