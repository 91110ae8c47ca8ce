/** Tells a page that hangs from a request that waits by design, by its kind and its earlier answers (design/traffic.md). */
import type { RequestEntry } from '../../../services/service-host.ts';
import { pageOf, remember } from './logged-pages.ts';

interface History {
  /** Since it last behaved like a long poll. */
  quickAnswers: number;
  wasEverQuick: boolean;
  longestAnswerMs: number;
  /** It has answered after a long wait, or after a client had given up. */
  mayWait: boolean;
  /** A client has given up since its last answer. */
  isUnanswered: boolean;
}

const quickMs = 2_000;
const hangMs = 10_000;
/** Some long polls end with this status. */
const nothingNew = 408;
/** A long poll also answers at once whenever it has news, so one quick answer proves nothing. */
const quickAnswersNeeded = { atFirst: 3, afterWaiting: 10 };
/** The usual words in the path or the parameters of a long poll or a stream. */
const namesWaiting =
  /poll(?!s)|(?<![a-z])(?:wait|watch|timeout|since|sync|stream|sse|events|(?:get)?updates|changes|subscribe|listen|socket|sockjs|signalr|cometd?|bus|bosh|http-bind)(?![a-z])/i;

const noHistory = (): History => ({
  quickAnswers: 0,
  wasEverQuick: false,
  longestAnswerMs: 0,
  mayWait: false,
  isUnanswered: false,
});
const isHomePage = ({ method, path, query }: RequestEntry): boolean => method === 'GET' && path === '/' && query === '';

/** A parameter can turn a call into a long poll, so their names are part of the key. */
function keyOf(entry: RequestEntry): string {
  const query = entry.kind === 'navigation' ? '' : entry.query;
  return [pageOf(entry), query.replace(/=[^&]*/g, '').slice(0, 80)].join('?');
}

/** The home page and forms need no history: a daemon that has restarted has none, and a checkout is rarely used. */
function shouldBeQuick(entry: RequestEntry, history: History): boolean {
  const { quickAnswers, wasEverQuick, longestAnswerMs, mayWait } = history;
  if (isHomePage(entry)) return wasEverQuick || !mayWait;
  if (entry.kind === 'navigation') return wasEverQuick || (entry.method === 'POST' && longestAnswerMs < hangMs);
  // A script may also send a long poll as form data. That answers late, or at once after a client has given up.
  if (entry.kind === 'form' && longestAnswerMs < hangMs && !(mayWait && wasEverQuick)) return true;
  return quickAnswers >= (mayWait ? quickAnswersNeeded.afterWaiting : quickAnswersNeeded.atFirst);
}

export class HangingPages {
  private readonly pages = new Map<string, History>();
  /** The last quick page that has hung. */
  private lastHung: History | undefined;

  /** Takes any entry, and learns from the application's successes. */
  learn(entry: RequestEntry): void {
    const { handledBy, status, durationMs } = entry;
    const isAnswer = (status >= 200 && status < 400) || (status === nothingNew && durationMs >= hangMs);
    if (handledBy !== 'instance' || !isAnswer || entry.kind === 'upload') return;
    const history = this.historyOf(entry);
    history.longestAnswerMs = Math.max(history.longestAnswerMs, durationMs);
    if (durationMs >= hangMs || history.isUnanswered) {
      history.mayWait = true;
      history.quickAnswers = 0;
    }
    history.isUnanswered = false;
    if (durationMs >= quickMs) return;
    history.quickAnswers += 1;
    history.wasEverQuick = true;
  }

  /** Takes a request whose client gave up before the response. Returns whether the page hung. */
  noteAbandoned(entry: RequestEntry): boolean {
    const { kind, path, query, durationMs } = entry;
    if (durationMs < hangMs || kind === 'stream' || kind === 'upload') return false;
    if (kind !== 'navigation' && namesWaiting.test(`${path}?${query}`)) return false;
    const history = this.historyOf(entry);
    const isFirstWait = !history.isUnanswered && !history.mayWait;
    history.isUnanswered = true;
    if (shouldBeQuick(entry, history)) {
      this.lastHung = history;
      return true;
    }
    // Most pages of a quiet site have too little history. Each counts once while a known page hangs too.
    return isFirstWait && this.lastHung?.isUnanswered === true && (kind === 'navigation' || history.wasEverQuick);
  }

  private historyOf(entry: RequestEntry): History {
    const key = keyOf(entry);
    const history = this.pages.get(key) ?? noHistory();
    remember(this.pages, key, history);
    return history;
  }
}
