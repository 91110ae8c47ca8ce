/** Decides whether one page of a smoke test fails a new process. */
import type { Clock } from '../../../ports/clock.ts';
import type { ServiceSpec } from '../../../ports/services.ts';
import { checkedHost } from '../../../release/parts.ts';
import { isAnswered, isBroken } from '../../../services/page-results.ts';
import { loopbackAddresses } from '../health/probe.ts';
import type { PageRequest, PageResponse, RequestPage } from './page-request.ts';

/** The time for one response. After its first attempt, a page that took nearly as long before gets more, ms. */
export const pageTimeoutMs = 10_000;
const retryTimeoutMs = 12_000;
/** A page fails only after this many attempts, and after this time. */
const least = { attempts: 3, ms: 5_000 };
const pauseMs = 1_000;

/** Returns null if the process has ended, or does not own its port. */
export type Ask = (timeoutMs: number) => Promise<PageResponse | null>;

export interface PageTest {
  clock: Pick<Clock, 'nowMs' | 'sleep'>;
  spec: Pick<ServiceSpec, 'readyMs' | 'quorum'>;
  /** When the process started, by `clock`. Default: now. */
  startedAtMs?: number;
  listed: boolean;
  ask: Ask;
  /** Returns the response of the old process, or null without one. It is called once, after a failed attempt. */
  askOld(): Promise<PageResponse | null>;
  /** Whether the new release makes the old process fail, which then excuses no page. Default: no. */
  hindersOld?(): Promise<boolean> | undefined;
}

export interface FailedPage {
  attempts: number;
  got: PageResponse;
  before: PageResponse | null;
}

/** The Host of a page, and the addresses to try. */
export interface PageTarget {
  domain: string;
  addresses: string[];
}

/**
 * Returns null if the release's port may not speak HTTP.
 * @param domains those of the host's site
 */
export function pageTargetOf(
  { name: service, domain, health, port }: ServiceSpec,
  domains: string[] = [],
): PageTarget | null {
  if (domain?.[0]) return { domain: checkedHost(service, [...domains, ...domain]), addresses: ['127.0.0.1'] };
  if (health.kind !== 'http' || (health.port ?? port) !== port) return null;
  const [, named] = Object.entries(health.headers ?? {}).find(([name]) => name.toLowerCase() === 'host') ?? [];
  return { domain: named || health.host, addresses: loopbackAddresses(health.host) };
}

/** 503 and 429 ask for a later attempt, and a member may fail in any way until it has caught up. */
function patienceMs({ readyMs, quorum }: PageTest['spec'], { status }: PageResponse): number {
  return Math.max(least.ms, quorum ? readyMs : status === 503 || status === 429 ? readyMs / 2 : 0);
}

/** One good response passes. Returns 'gone' if the process can no longer be asked. */
export async function testPage(test: PageTest): Promise<FailedPage | 'passed' | 'gone'> {
  const { clock, spec, listed, ask, askOld } = test;
  const sinceMs = clock.nowMs();
  let before: PageResponse | null = null;
  const readyAtMs = (test.startedAtMs ?? sinceMs) + spec.readyMs;
  for (let attempts = 1; ; attempts++) {
    // A first page may compile or fill a cache, so an attempt that can be the last gets the rest of `ready`.
    const restMs = attempts < least.attempts ? 0 : readyAtMs - clock.nowMs();
    const got = await ask(attempts === 1 ? pageTimeoutMs : Math.max(retryTimeoutMs, restMs));
    if (got === null) return 'gone';
    if (!isBroken(got) && (!listed || isAnswered(got))) return 'passed';
    if (attempts === 1) before = await askOld();
    const bothStream = isAnswered(got) && isAnswered(before) && before?.end === 'stalled';
    if (bothStream || (!listed && !isAnswered(before) && !(await test.hindersOld?.()))) return 'passed';
    if (attempts >= least.attempts && clock.nowMs() - sinceMs >= patienceMs(spec, got))
      return { attempts, got, before };
    await clock.sleep(pauseMs);
  }
}

/** Tries the addresses in turn, until one does not refuse the connection. */
export async function requestAtAny(
  requestPage: RequestPage,
  { addresses, ...request }: PageRequest & { addresses: string[] },
): Promise<PageResponse> {
  for (const address of addresses) {
    const got = await requestPage({ ...request, address });
    if (got.status !== null || got.end !== 'cut') return got;
  }
  return { status: null, end: 'cut' };
}
