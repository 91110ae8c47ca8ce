/** The routes of the page for an admitted user. serve.ts and voter-page.ts handle the login. */
import type { ServerResponse } from 'node:http';
import { isServiceName } from '../../base/service-names.ts';
import { lastChanges } from '../../client/last-changes.ts';
import { html } from '../../client/render/html.ts';
import type { Tree } from '../../client/render/tree.ts';
import type { Session } from '../../client/session.ts';
import { readUpdateEvents, timelineOf } from '../../client/timeline/timeline.ts';
import type { ControlAction } from '../../cluster/control/control-api.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import { createLiveFeed, type LiveFeed, type PageSnapshot, reloadMessage } from './live-feed.ts';
import { livePath } from './live-path.ts';
import { assetAt, onePage, overview, policy } from './pages.ts';
import {
  auditSection,
  historySection,
  planSection,
  releasesSection,
  statusSection,
  timelineSection,
  updateSection,
} from './sections.ts';
import { readServiceWithRuns } from './service-feed.ts';
import { deploymentsSection, serviceProblems, serviceSection, servicesSection } from './service-sections.ts';

export interface SiteOptions {
  /** The identity from the certificate, such as "operator/ann". */
  who: string;
  /** Whether the user can log out. Default: false. */
  mayLeave?: boolean;
  /** Whether a user who may control updates may also start them. The cluster checks this too. Default: true. */
  mayStart?: boolean;
  /** Whether the login has ended. Default: never. */
  isOver?(): boolean;
  /** A poller shared with other users. Default: a private one. */
  live?: LiveFeed;
}

export interface PageRequest {
  path: string;
  /** The posted form, or null for a read. */
  form: URLSearchParams | null;
  /** The CSRF token that every change requires, or null for read-only access. */
  token: string | null;
}

export interface Site {
  /** Throws ClusterError. */
  answer(asked: PageRequest, response: ServerResponse): Promise<void>;
  /** Keeps open pages up to date until `signal` aborts. Never rejects. */
  run(signal: AbortSignal): Promise<void>;
}

const changesShown = 100;
const actions: readonly ControlAction[] = ['pause', 'resume', 'abort', 'revert'];

/** Sets the security headers of every response: no foreign scripts, framing, caching or referrers. */
export function setSecurityHeaders(response: ServerResponse): void {
  response.setHeader('content-security-policy', policy);
  response.setHeader('x-content-type-options', 'nosniff');
  response.setHeader('referrer-policy', 'no-referrer');
  response.setHeader('cache-control', 'no-store');
}

export function send(
  response: ServerResponse,
  code: number,
  type: string,
  text: string,
  headers: Record<string, string> = {},
): void {
  response.writeHead(code, { 'content-type': `${type}; charset=utf-8`, ...headers });
  response.end(text);
}

/** Sends an error page, or closes the connection if the headers were already sent. */
export function sendProblem(response: ServerResponse, thrown: unknown): void {
  const { message, detail, code } = asClusterError(thrown);
  if (response.headersSent) return void response.destroy();
  const body = html`<p>${message}. ${detail.seen ?? ''}</p><p>${detail.next ?? ''}</p>`;
  send(response, code === 'denied' ? 403 : 503, 'text/html', onePage('Request failed', body));
}

/** Serves a static asset, which needs no login. Returns false if the path is not an asset. */
export function sendAsset(path: string, response: ServerResponse): boolean {
  const asset = assetAt(path);
  if (asset !== null) send(response, 200, asset.type, asset.text);
  return asset !== null;
}

/** The connection to the cluster that is used on behalf of the user. */
export type PageClient = Pick<Session, 'control' | 'lastChanges'> & {
  services: Pick<Session['services'], 'list' | 'show' | 'schedules'>;
};

export function createSite(client: PageClient, clock: Clock, options: SiteOptions): Site {
  const { control } = client;
  const { who, mayStart = true } = options;
  const own = createLiveFeed(client, clock);
  const live = options.live ?? own;

  const partsFor = (token: string | null) => {
    const access = token === null ? null : { token };
    return ({ status, record, timeline, updates, releases, notifications, services }: PageSnapshot) => ({
      deployments: () => deploymentsSection(services, access),
      services: () => servicesSection(services),
      now: () => statusSection(status, record, serviceProblems(services)),
      update: () => updateSection(record, access),
      story: () => timelineSection(record, timeline),
      history: () => historySection(updates, notifications, access !== null),
      releases: () => releasesSection(releases, status, access !== null),
    });
  };
  /** Only the sections with buttons differ per user, because those carry the CSRF token. */
  const messagesFor = (snapshot: PageSnapshot, token: string | null): Record<string, string> => {
    const message = ([id, part]: [string, () => Tree]): [string, string] => {
      const key = `${id} ${id === 'update' || id === 'deployments' ? token : token !== null}`;
      const known = snapshot.rendered.get(key) ?? `event: part\ndata: ${JSON.stringify({ id, tree: part() })}\n\n`;
      snapshot.rendered.set(key, known);
      return [id, known];
    };
    return Object.fromEntries(Object.entries(partsFor(token)(snapshot)).map(message));
  };

  const handleForm = async (path: string, form: URLSearchParams, token: string | null): Promise<void> => {
    if (token === null || form.get('token') !== token) throw csrfError();
    if (path === '/start') {
      const [buildHash = '', planHash = ''] = [form.get('release') ?? '', form.get('plan') ?? ''];
      await control.start({ buildHash, planHash, by: who });
      return;
    }
    const action = actions.find((one) => one === form.get('action'));
    if (path !== '/steer' || action === undefined) throw csrfError();
    await control.controlUpdate(form.get('update') ?? '', action, who, 'on the page');
  };

  return {
    run: async (signal) => (live === own ? own.run(signal) : undefined),
    async answer({ path, form, token }, response) {
      const answerWith = (text: string, code = 200): void => send(response, code, 'text/html', text);
      if (form !== null) {
        await handleForm(path, form, token);
        return send(response, 303, 'text/plain', '', { location: '/' });
      }
      const render = partsFor(token);
      if (path.startsWith('/live')) {
        response.writeHead(200, { 'content-type': 'text/event-stream' });
        if (path !== livePath) return void response.end(reloadMessage);
        return live.follow(response, (snapshot) => messagesFor(snapshot, token), options.isOver);
      }
      if (path === '/') {
        // A page load uses the user's own certificate, so that the leader authorises it.
        const snapshot = await own.poll();
        return answerWith(overview(snapshot.status.cluster.id, options, render(snapshot)));
      }
      if (path === '/changes' && token !== null) {
        return answerWith(onePage('Audit log', auditSection(await lastChanges(client, changesShown))));
      }
      const [, kind, id = ''] = /^\/(updates|plan|services)\/([\w-]+)$/.exec(path) ?? [];
      if (kind === 'plan' && token !== null) {
        const plan = await control.plan({ buildHash: id, by: who });
        return answerWith(onePage('Update plan', planSection(plan, mayStart ? token : null)));
      }
      if (kind === 'services' && isServiceName(id)) {
        return answerWith(onePage(`Service ${id}`, serviceSection(await readServiceWithRuns(client.services, id))));
      }
      if (kind !== 'updates') return answerWith(onePage('Page not found', null), 404);
      const record = await control.getUpdate(id);
      const timeline = timelineOf(record, await readUpdateEvents({ control }, record));
      const title = `${record.deployment === undefined ? 'Update' : 'Deployment'} ${id}`;
      answerWith(onePage(title, html`${updateSection(record, null)}${timelineSection(record, timeline)}`));
    },
  };
}

const csrfError = (): ClusterError => new ClusterError('denied', 'the request did not come from this page');
