/** Decides from the access log whether the requests of a service keep failing (design/traffic.md). It has no effects. */
import { sumBy } from '../../../base/sum.ts';
import type { FailedRequests } from '../../../ports/conditions.ts';
import type { Tally } from '../../../ports/traffic.ts';
import { shareOf } from '../../../services/errors.ts';
import type { RequestEntry } from '../../../services/service-host.ts';
import type { HangingPages } from './hanging-pages.ts';
import { pageOf, remember } from './logged-pages.ts';

/** `repairs` are the successes of pages that have failed. A 4xx is neither a success nor a failure. */
interface Step extends Tally {
  fromMs: number;
  hung: number;
  successes: number;
  repairs: number;
}

const stepMs = 10_000;
const keptMs = 3_600_000;
/** Failures must last this long to begin the condition, and must be gone this long to end it. */
const lastingMs = 60_000;
const begin = { steps: 5, share: 0.05, spareFailures: 10 };
const end = { share: 0.025, repairs: 3, successes: 30, most: 100, afterHintMs: 600_000, silenceMs: 86_400_000 };
/** A visitor asks for a failing page again within this time. A scanner asks once. */
const repeatMs = 600_000;

const clientGaveUp = 499;
const unsupportedRequest = [501, 505];
const noAnswer = [clientGaveUp, 502, 503, 504];
const scannedFor = /\/\.|%(?:00|2e|c0)|\/(?:wp-|cgi-bin)|\.(?:php|aspx?|jsp|cgi|sql|bak|zip|ini|ya?ml)\b/i;
/** These often work while the application is broken. */
const trivialPaths = ['/robots.txt', '/favicon.ico'];

const stepFrom = (fromMs: number): Step => ({ fromMs, requests: 0, failures: 0, hung: 0, successes: 0, repairs: 0 });

/** Limits the steps of the worst minute, so that the usual few failures around a short burst do not make it last. */
function sumWithoutBurst(failures: number[]): number {
  const worstFirst = failures.toSorted((one, other) => other - one);
  const usual = worstFirst[lastingMs / stepMs] ?? worstFirst.at(-1) ?? 0;
  return sumBy(failures, (count) => Math.min(count, usual));
}

/** Returns the shortest run of the latest steps that shows lasting failures. */
function findLasting(steps: Step[], lastMs: number): FailedRequests | undefined {
  const sum = { requests: 0, failures: 0 };
  const failures: number[] = [];
  let hung = 0;
  let bad = 0;
  for (const [before, step] of steps.toReversed().entries()) {
    sum.requests += step.requests;
    sum.failures += step.failures;
    hung += step.hung;
    if (step.failures > 0) failures.push(step.failures);
    if (shareOf(step) < begin.share) continue;
    bad += 1;
    // Among many requests, good steps between two bursts show that the first has ended.
    const isSteady = bad > before / (sum.failures > begin.spareFailures * bad ? 1.5 : 3);
    const tooMany = Math.min(sum.requests / 2, begin.spareFailures + begin.share * sum.requests);
    if (bad < begin.steps || !isSteady || lastMs - step.fromMs < lastingMs || sum.failures < tooMany) continue;
    if (sumWithoutBurst(failures) >= tooMany) return hung > 0 ? { ...sum, hung } : sum;
  }
  return undefined;
}

/** Times are monotonic. */
export class FailingRequests {
  /** The requests that began the condition. They stay until it ends, so that traffic causes no write to the store. */
  found: FailedRequests | undefined;
  private readonly hanging: HangingPages;
  private open: Step | undefined;
  private steps: Step[] = [];
  /** While it holds: the requests up to the last step with failures, and those since. */
  private failing: Tally;
  private clean: Step;
  private wasChanged = false;
  private readonly worked = new Map<string, true>();
  private readonly failed = new Map<string, { firstMs: number; lastMs: number }>();

  constructor(hanging: HangingPages, nowMs: number, found?: FailedRequests) {
    this.hanging = hanging;
    this.found = found;
    this.failing = { requests: 0, failures: 0, ...found };
    this.clean = stepFrom(nowMs);
  }

  hear(entry: RequestEntry, nowMs: number, healthPath?: string): void {
    const { handledBy, status, path } = entry;
    if (handledBy !== 'instance' && handledBy !== 'unavailable') return;
    const hasHung = status === clientGaveUp && this.hanging.noteAbandoned(entry);
    if (status === clientGaveUp && !hasHung) return;
    const hasFailed = hasHung || status >= 500;
    const page = pageOf(entry);
    const isTrivial = path !== '/' && (path === healthPath || trivialPaths.includes(path));
    if (!hasFailed && isTrivial && !this.failed.has(page)) return;
    this.advance(nowMs);
    this.open ??= stepFrom(nowMs - (nowMs % stepMs));
    this.open.requests += 1;
    this.open.hung += Number(hasHung);
    if (hasFailed) this.open.failures += Number(this.noteFailure(entry, page, nowMs));
    else if (status < 400) {
      this.open.successes += 1;
      // A daemon that has restarted does not know which pages failed.
      this.open.repairs += Number(this.failed.size === 0 || this.failed.has(page));
      remember(this.worked, page, true);
    }
  }

  /** Other code or other secrets serve now, so the earlier requests say nothing about them. */
  noteChange(): void {
    this.steps = [];
    this.open = undefined;
    this.wasChanged = true;
  }

  /** Brings `found` up to date. */
  advance(nowMs: number): void {
    const step = this.open;
    if (step !== undefined) {
      if (nowMs - step.fromMs < stepMs) return;
      this.open = undefined;
      if (this.found === undefined) this.addWhileWell(step);
      else this.addWhileFailing(step);
    }
    if (this.found === undefined || !this.hasEnded(nowMs - this.clean.fromMs)) return;
    this.found = undefined;
    this.failed.clear();
  }

  /** Returns whether it counts. Some applications answer 500 to a scanner's requests for pages that they do not have. */
  private noteFailure({ status, path }: RequestEntry, page: string, nowMs: number): boolean {
    const exists = this.worked.has(page) || page === 'GET /' || noAnswer.includes(status);
    if (!exists && (unsupportedRequest.includes(status) || scannedFor.test(path))) return false;
    const before = this.failed.get(page);
    const firstMs = before && nowMs - before.lastMs < repeatMs ? before.firstMs : nowMs;
    remember(this.failed, page, { firstMs, lastMs: nowMs });
    return exists || this.found !== undefined || nowMs - firstMs >= stepMs;
  }

  private addWhileWell(step: Step): void {
    if (step.failures + step.successes === 0) return;
    this.steps.push(step);
    while (step.fromMs - (this.steps[0] ?? step).fromMs > keptMs) this.steps.shift();
    if (shareOf(step) >= begin.share) this.found = findLasting(this.steps, step.fromMs);
    if (this.found === undefined) return;
    this.steps = [];
    this.failUntil(step, this.found);
  }

  private addWhileFailing(step: Step): void {
    const { clean, failing } = this;
    for (const count of ['failures', 'successes', 'repairs'] as const) clean[count] += step[count];
    if (step.failures <= end.share * (step.failures + step.successes)) return;
    const requests = failing.requests + clean.failures + clean.successes;
    this.failUntil(step, { requests, failures: failing.failures + clean.failures });
  }

  private failUntil({ fromMs }: Step, failing: Tally): void {
    this.failing = failing;
    this.clean = stepFrom(fromMs + stepMs);
    this.wasChanged = false;
  }

  private hasEnded(cleanMs: number): boolean {
    const { repairs, successes } = this.clean;
    // If only some requests failed, a few successes in a row are luck. These would have had a dozen failures.
    const needed = Math.min(end.most, end.repairs + Math.floor(12 * (1 / shareOf(this.failing) - 1)));
    if (repairs >= needed || successes >= Math.max(needed, end.successes)) return cleanMs >= lastingMs;
    return cleanMs >= (this.wasChanged || repairs >= needed / end.repairs ? end.afterHintMs : end.silenceMs);
  }
}
