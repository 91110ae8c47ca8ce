/** Polls the cluster and streams changes to open pages. One poller serves them all, so fifty cost as much as one. */
import type { ServerResponse } from 'node:http';
import type { Control, ReleaseRow, UpdateSummary } from '../../cluster/control/control-api.ts';
import type { ClusterStatus } from '../../cluster/control/status.ts';
import type { Notice } from '../../cluster/notices/notice.ts';
import type { UpdateEvent } from '../../cluster/update/event.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import { eventsOf } from '../../front/story/events.ts';
import { type Timeline, timelineOf } from '../../front/story/timeline.ts';
import type { Clock } from '../../ports/clock.ts';

export interface Picture {
  status: ClusterStatus;
  record: UpdateRecord | null;
  timeline: Timeline | null;
  updates: UpdateSummary[];
  releases: ReleaseRow[];
  notices: Notice[];
  /** Rendered sections, cached for all users with the same permissions. */
  made: Map<string, string>;
}

/** Poll intervals while a page is open, with and without a running update. An update event also triggers a poll. */
const lookMs = { busy: 1_000, idle: 3_000 };
/** The minimum time between polls. An update of a thousand nodes has many events. */
const calmMs = 150;
/**
 * The refresh interval for releases and history, which query every node and read whole records. They are also refreshed
 * when an update starts or ends.
 */
const slowlyMs = 15_000;
/** As many as are kept by default (`history.keep`). */
const historyRows = 50;
/** Makes the page reload. It then shows the login form if necessary. */
export const over = 'event: over\ndata: \n\n';

/** The part of the control API that the poller uses. */
export type LiveControl = Pick<
  Control,
  'status' | 'listNotices' | 'listUpdates' | 'listReleases' | 'getUpdate' | 'watch'
>;

export interface Live {
  /** Throws ClusterError when the cluster does not answer. */
  look(): Promise<Picture>;
  /**
   * Streams changes to a user until the connection closes or `isOver` reports that the login has ended.
   * @param render returns the user's messages by section ID
   */
  follow(response: ServerResponse, render: (picture: Picture) => Record<string, string>, isOver?: () => boolean): void;
  /** Polls until `signal` aborts. Never rejects. */
  run(signal: AbortSignal): Promise<void>;
}

export function createLive({ control }: { control: LiveControl }, clock: Clock): Live {
  const visitors = new Map<ServerResponse, (picture: Picture) => void>();
  let story: { id: string; events: UpdateEvent[] } = { id: '', events: [] };
  let slow: (Pick<Picture, 'updates' | 'releases' | 'record'> & { running: string; atMs: number }) | null = null;
  /** Ends the pause between two polls. */
  let wake = new AbortController();
  let watched: { id: string; stop: AbortController } | null = null;

  const look = async (): Promise<Picture> => {
    const [status, notices] = await Promise.all([
      control.status(),
      // 0.1.0 has no notifications.
      control.listNotices(historyRows).catch(() => []),
    ]);
    const running = status.update?.id ?? '';
    if (slow === null || slow.running !== running || clock.nowMs() - slow.atMs > slowlyMs) {
      const [updates, releases] = await Promise.all([control.listUpdates(historyRows), control.listReleases()]);
      const [last] = updates;
      const record = last === undefined ? null : await control.getUpdate(last.id);
      slow = { updates, releases, record, running, atMs: clock.nowMs() };
    }
    const { updates, releases } = slow;
    const record = status.update ?? slow.record;
    const made = new Map<string, string>();
    if (record === null) return { status, updates, notices, releases, record, timeline: null, made };
    const events = await eventsOf({ control }, record, story.id === record.id ? story.events : []);
    story = { id: record.id, events };
    return { status, updates, notices, releases, record, timeline: timelineOf(record, events), made };
  };

  /** Triggers a poll at each event of the update. A broken watch restarts at the next poll. */
  const watch = ({ id, lastEvent }: UpdateRecord): void => {
    if (watched?.id === id) return;
    watched?.stop.abort();
    const own = { id, stop: new AbortController() };
    watched = own;
    const hear = async (): Promise<void> => {
      for await (const _ of control.watch(id, lastEvent, own.stop.signal)) wake.abort();
    };
    hear()
      .catch(() => undefined)
      .finally(() => {
        if (watched === own) watched = null;
      });
  };

  return {
    look,
    follow(response, render, isOver = () => false) {
      const sent = new Map<string, string>();
      response.once('close', () => visitors.delete(response));
      visitors.set(response, (picture) => {
        if (isOver()) return void response.end(over);
        // A slow client gets no more data until it has caught up.
        if (response.writableNeedDrain) return;
        for (const [id, message] of Object.entries(render(picture))) {
          if (sent.get(id) === message) continue;
          sent.set(id, message);
          response.write(message);
        }
        response.write('data: \n\n');
      });
    },
    async run(signal) {
      const end = (): void => wake.abort();
      signal.addEventListener('abort', end, { once: true });
      let isBusy = false;
      while (!signal.aborted) {
        wake = new AbortController();
        if (visitors.size > 0) {
          // If the cluster does not respond, the page shows its own warning about stale data.
          const picture = await look().catch(() => null);
          if (picture !== null) for (const tell of visitors.values()) tell(picture);
          isBusy = picture?.record?.endedAt === '';
          if (isBusy && picture?.record) watch(picture.record);
        }
        await clock.sleep(calmMs, signal);
        if (!signal.aborted) await clock.sleep((isBusy ? lookMs.busy : lookMs.idle) - calmMs, wake.signal);
      }
      watched?.stop.abort();
      for (const response of visitors.keys()) response.end(over);
    },
  };
}
