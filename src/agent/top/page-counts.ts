/** Counts the requests of one service by page, in bounded memory. */
import { addResponseTime } from '../../services/counts.ts';
import type { PageUse } from '../../services/messages/top.ts';
import type { RequestEntry } from '../../services/service-host.ts';
import { sumPages } from '../../services/top/details.ts';
import { sumTimed } from '../../services/top/sums.ts';
import { pageOf } from '../services/traffic/logged-pages.ts';

/** Most paths of a scanner end here. */
const notFound = '(not found)';
const methods = new Set(['GET', 'HEAD', 'POST', 'PUT', 'PATCH', 'DELETE', 'OPTIONS']);
/** A full table is folded to a third. */
const pagesMax = 300;

function nameOf(entry: RequestEntry): string {
  if (entry.status === 404) return notFound;
  return pageOf(methods.has(entry.method) ? entry : { method: 'OTHER', path: entry.path });
}

export class PageCounts {
  private pages = new Map<string, PageUse>();

  /** The duration of a WebSocket or a stream of events is its lifetime. A request that its client gave up on counts. */
  static counts({ handledBy, status, kind }: RequestEntry): boolean {
    return handledBy === 'instance' && status !== 101 && kind !== 'stream';
  }

  add(entry: RequestEntry): void {
    const { status, durationMs } = entry;
    if (this.pages.size >= pagesMax) {
      const folded = sumPages([...this.pages.values()], pagesMax / 3);
      this.pages = new Map(folded.map((one) => [one.page, one]));
    }
    const row = this.pages.getOrInsertComputed(nameOf(entry), (page) => ({ page, ...sumTimed([]) }));
    row.requests += 1;
    row.failures += Number(status >= 500);
    row.totalMs += durationMs;
    row.longestMs = Math.max(row.longestMs, durationMs);
    addResponseTime(row, durationMs);
  }

  rows(): PageUse[] {
    return sumPages([...this.pages.values()]);
  }
}
