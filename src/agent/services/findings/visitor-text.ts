/**
 * Decides whether a denied write in a log may be a visitor's text (design/instances.md). The line alone cannot tell, so
 * this remembers what the proxy has seen of the requests at that time.
 */
import type { LoggedWrite } from '../../../services/logged-write.ts';
import type { RequestEntry } from '../../../services/service-host.ts';

/** 'failed': the instance has answered with a 5xx. The others are as in `RequestEntry.text`. */
type Mark = 'quoted' | 'unread' | 'failed';

/** Longer than a line waits for its verdict. */
const keptSeconds = 300;
/** An application may log a request after its response. */
const afterMs: Record<Mark, number> = { quoted: 2_000, unread: 250, failed: 1_000 };
/** A job may log a visitor's text much later. */
const doubtMs = 86_400_000;

const secondOf = (ms: number): number => Math.floor(ms / 1_000);

/** All times are on the wall clock, as those of both logs are. */
export class VisitorText {
  private readonly seconds: Record<Mark, Set<number>> = { quoted: new Set(), unread: new Set(), failed: new Set() };
  private doubtUntilMs = 0;

  hear(entry: RequestEntry): void {
    const { handledBy, text, status, atMs } = entry;
    if (handledBy !== 'instance') return;
    // The proxy does not read the messages of a WebSocket.
    if (text === 'quoted' || status === 101) this.doubtUntilMs = atMs + doubtMs;
    if (text === 'quoted' || text === 'unread') this.mark(text, entry);
    if (status >= 500) this.mark('failed', entry);
  }

  /** Whether a request at that time had the words of a denied write. */
  wasQuotedAt(atMs: number): boolean {
    return this.seconds.quoted.has(secondOf(atMs));
  }

  /** Whether the application itself reports this write. `hasProxy`: all visitors come through the proxy. */
  isGenuine({ form, namesRelease }: LoggedWrite, atMs: number, hasProxy: boolean): boolean {
    if (this.wasQuotedAt(atMs)) return false;
    if (this.seconds.failed.has(secondOf(atMs))) return true;
    if (form === 'request') return false;
    if (namesRelease) return true;
    if (this.seconds.unread.has(secondOf(atMs))) return false;
    return form === 'error' || (hasProxy && atMs > this.doubtUntilMs);
  }

  private mark(mark: Mark, { atMs, durationMs }: RequestEntry): void {
    const seconds = this.seconds[mark];
    const last = secondOf(atMs + afterMs[mark]);
    const oldest = last - keptSeconds;
    for (let second = Math.max(oldest, secondOf(atMs - durationMs)); second <= last; second++) seconds.add(second);
    if (seconds.size <= 2 * keptSeconds) return;
    for (const second of seconds) if (second < oldest || second > last + keptSeconds) seconds.delete(second);
  }
}
