/**
 * Polls the cluster and streams changes to open pages. Users of one role share a poller, which uses the certificate of
 * one of them, so fifty users cost as much as one. The leader authorises each user when the page loads, and this node
 * checks the session at every poll.
 */
import type { ServerResponse } from 'node:http';
import { readUpdateEvents, type Timeline, timelineOf } from '../../client/timeline/timeline.ts';
import type { Control, ReleaseRow, UpdateSummary } from '../../cluster/control/control-api.ts';
import type { ClusterStatus } from '../../cluster/control/status.ts';
import type { ClusterNotification } from '../../cluster/notifications/notification.ts';
import type { UpdateEvent, UpdateRecord } from '../../cluster/update/record.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import { createServiceReader, type ServiceSource, type ServicesSnapshot, type Topic } from './service-feed.ts';

export interface PageSnapshot {
  /** ISO 8601. */
  at: string;
  status: ClusterStatus;
  services: ServicesSnapshot;
  record: UpdateRecord | null;
  timeline: Timeline | null;
  updates: UpdateSummary[];
  releases: ReleaseRow[];
  notifications: ClusterNotification[];
  /** Rendered sections, cached for all users with the same permissions. */
  rendered: Map<string, string>;
}

/** Poll intervals while a page is open, with and without a running update. An update event also triggers a poll. */
const pollMs = { busy: 1_000, idle: 3_000 };
/** The minimum time between polls. An update of a thousand nodes has many events. */
const minPollMs = 150;
/**
 * The refresh interval for releases and history, which query every node and read whole records. They are also refreshed
 * when an update starts or ends.
 */
const historyRefreshMs = 15_000;
/** As many as are kept by default (`history.keep`). */
const historyRows = 50;
/** Makes the page reload. It then shows the login form if necessary. */
export const reloadMessage = 'event: over\ndata: \n\n';

/** The part of the cluster's API that the poller uses. */
export interface LiveClient {
  control: Pick<Control, 'status' | 'listNotices' | 'listUpdates' | 'listReleases' | 'getUpdate' | 'watch'>;
  services: ServiceSource['services'];
}

export interface LiveFeed {
  /** Throws ClusterError when the cluster does not answer. */
  poll(topics: Topic[]): Promise<PageSnapshot>;
  /**
   * Streams changes to a user until the connection closes or `isOver` reports that the login has ended.
   * @param render returns the user's messages by section ID, also after a poll that has failed
   */
  follow(
    response: ServerResponse,
    topic: Topic,
    render: (polled: PageSnapshot | ClusterError) => Record<string, string>,
    isOver?: () => boolean,
  ): void;
  /** Polls until `signal` aborts. Never rejects. */
  run(signal: AbortSignal): Promise<void>;
}

export function createLiveFeed(client: LiveClient, clock: Clock): LiveFeed {
  const { control } = client;
  const visitors = new Map<ServerResponse, { topic: Topic; send(polled: PageSnapshot | ClusterError): void }>();
  const readServices = createServiceReader(client, clock);
  let eventCache: { id: string; events: UpdateEvent[] } = { id: '', events: [] };
  let slow: (Pick<PageSnapshot, 'updates' | 'releases' | 'record'> & { running: string; atMs: number }) | null = null;
  /** When the services were last read. A new user may need another topic, and resets it. */
  let listedMs = Number.NEGATIVE_INFINITY;
  /** Ends the pause between two polls. */
  let wake = new AbortController();
  let watched: { id: string; stop: AbortController } | null = null;

  /** @param known services that need not be read again */
  const poll = async (topics: Topic[], known?: ServicesSnapshot): Promise<PageSnapshot> => {
    const [status, notifications, services] = await Promise.all([
      control.status(),
      // The rest of the page works without them.
      control.listNotices(historyRows).catch(() => []),
      known ?? readServices(topics),
    ]);
    const running = status.update?.id ?? '';
    if (slow === null || slow.running !== running || clock.nowMs() - slow.atMs > historyRefreshMs) {
      const [updates, releases] = await Promise.all([control.listUpdates(historyRows), control.listReleases()]);
      const [last] = updates;
      const record = last === undefined ? null : await control.getUpdate(last.id);
      slow = { updates, releases, record, running, atMs: clock.nowMs() };
    }
    const { updates, releases } = slow;
    const record = status.update ?? slow.record;
    const rendered = new Map<string, string>();
    const snapshot = { at: clock.wallIso(), status, services, updates, notifications, releases, record, rendered };
    if (record === null) return { ...snapshot, timeline: null };
    const events = await readUpdateEvents({ control }, record, eventCache.id === record.id ? eventCache.events : []);
    eventCache = { id: record.id, events };
    return { ...snapshot, timeline: timelineOf(record, events) };
  };

  /** Triggers a poll at each event of the update. A broken watch restarts at the next poll. */
  const watch = ({ id, lastEvent }: UpdateRecord): void => {
    if (watched?.id === id) return;
    watched?.stop.abort();
    const own = { id, stop: new AbortController() };
    watched = own;
    const wakeOnEvents = async (): Promise<void> => {
      for await (const _ of control.watch(id, lastEvent, own.stop.signal)) wake.abort();
    };
    wakeOnEvents()
      .catch(() => undefined)
      .finally(() => {
        if (watched === own) watched = null;
      });
  };

  return {
    poll,
    follow(response, topic, render, isOver = () => false) {
      const sent = new Map<string, string>();
      response.once('close', () => visitors.delete(response));
      const send = (polled: PageSnapshot | ClusterError): void => {
        if (isOver()) return void response.end(reloadMessage);
        // A slow client gets no more data until it has caught up.
        if (response.writableNeedDrain) return;
        for (const [id, message] of Object.entries(render(polled))) {
          if (sent.get(id) === message) continue;
          sent.set(id, message);
          response.write(message);
        }
        response.write('data: \n\n');
      };
      visitors.set(response, { topic, send });
      listedMs = Number.NEGATIVE_INFINITY;
      wake.abort();
    },
    async run(signal) {
      const end = (): void => wake.abort();
      signal.addEventListener('abort', end, { once: true });
      let isBusy = false;
      let services: ServicesSnapshot | undefined;
      while (!signal.aborted) {
        wake = new AbortController();
        if (visitors.size > 0) {
          // Polls that the events of an update trigger reuse the list of services, which can be large.
          const isDue = clock.nowMs() - listedMs >= pollMs.busy;
          if (isDue) listedMs = clock.nowMs();
          const topics = [...visitors.values()].map(({ topic }) => topic);
          const polled: PageSnapshot | ClusterError = await poll(topics, isDue ? undefined : services).catch(
            asClusterError,
          );
          for (const { send } of visitors.values()) send(polled);
          const snapshot: PageSnapshot | null = polled instanceof ClusterError ? null : polled;
          services = snapshot?.services;
          isBusy = snapshot?.record?.endedAt === '';
          if (isBusy && snapshot?.record) watch(snapshot.record);
          isBusy ||= services !== undefined && isDeploying(services);
        }
        await clock.sleep(minPollMs, signal);
        if (!signal.aborted) await clock.sleep((isBusy ? pollMs.busy : pollMs.idle) - minPollMs, wake.signal);
      }
      watched?.stop.abort();
      for (const response of visitors.keys()) response.end(reloadMessage);
    },
  };
}

const isDeploying = ({ list, byName }: ServicesSnapshot): boolean =>
  (!(list instanceof Error) && Boolean(list?.running.length)) ||
  [...byName.values()].some(
    (one) => !(one instanceof Error) && (one.record?.endedAt === '' || one.service.dataChange?.outcome === null),
  );

export interface SharedFeeds {
  /** @param role alone determines what the user may see */
  join(role: string, client: LiveClient): { live: LiveFeed; leave(): void };
}

interface Group {
  live: LiveFeed;
  members: Set<LiveClient>;
  ending: AbortController;
}

export function createSharedFeeds(clock: Clock): SharedFeeds {
  const groups = new Map<string, Group>();
  const begin = (): Group => {
    const members = new Set<LiveClient>();
    const ending = new AbortController();
    const live = createLiveFeed(firstAcceptedClient(members), clock);
    void live.run(ending.signal);
    return { live, members, ending };
  };
  return {
    join(role, client) {
      const group = groups.getOrInsertComputed(role, begin);
      group.members.add(client);
      const leave = (): void => {
        group.members.delete(client);
        if (group.members.size > 0) return;
        group.ending.abort();
        if (groups.get(role) === group) groups.delete(role);
      };
      return { live: group.live, leave };
    },
  };
}

const allDenied = (): ClusterError => new ClusterError('denied', 'the cluster denied all users of this page');

/** Sends each request as the first user that the cluster still accepts. */
function firstAcceptedClient(members: Set<LiveClient>): LiveClient {
  const ask = async <T>(question: (client: LiveClient) => Promise<T>): Promise<T> => {
    for (const one of members) {
      try {
        return await question(one);
      } catch (thrown) {
        if (asClusterError(thrown).code !== 'denied') throw thrown;
        members.delete(one);
      }
    }
    throw allDenied();
  };
  const first = (): LiveClient => {
    const [one] = members;
    if (one === undefined) throw allDenied();
    return one;
  };
  const control: LiveClient['control'] = {
    status: () => ask((one) => one.control.status()),
    listNotices: (limit) => ask((one) => one.control.listNotices(limit)),
    listUpdates: (limit) => ask((one) => one.control.listUpdates(limit)),
    listReleases: () => ask((one) => one.control.listReleases()),
    getUpdate: (id) => ask((one) => one.control.getUpdate(id)),
    async *watch(id, after, signal) {
      yield* first().control.watch(id, after, signal);
    },
  };
  const services: LiveClient['services'] = {
    list: () => ask((one) => one.services.list()),
    show: (name) => ask((one) => one.services.show(name)),
    // The page works without these, so a denial must not end it. A session may never list schedules.
    schedules: (name) => first().services.schedules(name),
    traffic: (name) => first().services.traffic(name),
    top: (request) => first().services.top(request),
  };
  return { control, services };
}
