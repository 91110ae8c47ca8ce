/** The routes of the page for an admitted user. serve.ts and voter-page.ts handle the login. */

import type { ServerResponse } from 'node:http';
import { isServiceName, serviceOfId } from '../../base/service-names.ts';
import { lastChanges } from '../../client/last-changes.ts';
import { html } from '../../client/render/html.ts';
import type { Tree } from '../../client/render/tree.ts';
import type { Session } from '../../client/session.ts';
import { readUpdateEvents, timelineOf } from '../../client/timeline/timeline.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import { auditSection, clusterParts, planSection, updateSection } from './cluster-page.ts';
import { deploymentCard } from './deployment-card.ts';
import { type Access, card, nextStep, type Parts } from './elements.ts';
import { createLiveFeed, type LiveFeed, type PageSnapshot, reloadMessage } from './live-feed.ts';
import { livePath } from './live-path.ts';
import { streamLogs } from './logs.ts';
import { isOutage, outageNotice } from './outage.ts';
import { overviewParts } from './overview.ts';
import { assetAt, errorPage, type Frame, framedPage, policy } from './pages.ts';
import { rollbackQuestion } from './rollback.ts';
import { isControlAction, timelineSection } from './rollout.ts';
import type { ServiceSource, Topic } from './service-feed.ts';
import { serviceParts } from './service-page.ts';
import { withCode } from './with-code.ts';

export interface SiteOptions {
  /** The identity from the certificate, such as "operator/ann". */
  who: string;
  /** Whether the user can log out. Default: false. */
  mayLeave?: boolean;
  /** The full session of `claudecluster ui`. Without it, the site starts no update or rollback and reads no logs. */
  local?: Session;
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
  const body = html`<p>${message}${detail.seen ? `: ${detail.seen}` : ''}.</p>${detail.next && html`<p>Next: ${nextStep(detail.next)}</p>`}`;
  send(
    response,
    code === 'denied' ? 403 : code === 'not-found' ? 404 : 503,
    'text/html',
    errorPage('Request failed', body),
  );
}

/** Serves a static asset, which needs no login. Returns false if the path is not an asset. */
export function sendAsset(path: string, response: ServerResponse): boolean {
  const asset = assetAt(path);
  if (asset !== null) send(response, 200, asset.type, asset.text);
  return asset !== null;
}

/** The connection to the cluster that is used on behalf of the user. */
export type PageClient = Pick<Session, 'control' | 'lastChanges'> & {
  services: ServiceSource['services'];
};

/** Returns null if the page at `path` does not follow the cluster. */
function topicAt(path: string): Topic | null {
  if (path === '/') return { page: 'overview' };
  if (path === '/cluster') return { page: 'cluster' };
  const [, name = ''] = /^\/services\/([\w-]+)$/.exec(path) ?? [];
  return isServiceName(name) ? { page: 'service', name } : null;
}

/** A snapshot from before the user arrived may lack the topic. */
function partsOf(topic: Topic, snapshot: PageSnapshot, access: Access | null): Parts {
  if (topic.page !== 'service')
    return topic.page === 'cluster' ? clusterParts(snapshot, access) : overviewParts(snapshot);
  const reading = snapshot.services.byName.get(topic.name);
  return reading === undefined ? {} : serviceParts(topic.name, reading, access);
}

const partMessage = (id: string, tree: Tree): string =>
  `event: part\ndata: ${JSON.stringify({ id, tree: withCode(tree) })}\n\n`;

/** Users of a role share the rendered sections, except those whose buttons carry the CSRF token. */
function messagesFor(topic: Topic, snapshot: PageSnapshot, access: Access | null): Record<string, string> {
  // The log has a stream of its own.
  const { logs: _, ...parts } = partsOf(topic, snapshot, access);
  const message = ([id, part]: [string, () => Tree]): [string, string] => {
    const key = JSON.stringify([topic, id, id === 'update' || id === 'deployment' ? access?.token : access !== null]);
    const known = snapshot.rendered.getOrInsertComputed(key, () => partMessage(id, part()));
    return [id, known];
  };
  return Object.fromEntries(Object.entries(parts).map(message));
}

export function createSite(client: PageClient, clock: Clock, options: SiteOptions): Site {
  const { control } = client;
  const { who, local, mayLeave = false } = options;
  const own = createLiveFeed(client, clock);
  const live = options.live ?? own;
  /** When the cluster last answered for this user, ISO 8601. */
  let answeredAt: string | undefined;

  const needLocal = (access: Access | null, command: string): Session => {
    if (access === null) throw new ClusterError('denied', `${who} has read-only access`, { next: 'ask an operator' });
    if (local !== undefined) return local;
    throw new ClusterError('denied', "a voter's page starts nothing", { next: `run \`claudecluster ${command}\`` });
  };

  /** Returns the path of the page that shows the effect. */
  const handleForm = async (path: string, form: URLSearchParams, access: Access | null): Promise<string> => {
    const field = (name: string): string => form.get(name) ?? '';
    if (access === null || field('token') !== access.token) throw csrfError();
    const [release, planHash, action] = [field('release'), field('plan'), field('action')];
    if (path === '/start') {
      await needLocal(access, 'update').control.start({ buildHash: release, planHash, by: who });
      return '/cluster';
    }
    if (path === '/rollback') {
      const request = { service: field('service'), action: 'rollback', release, planHash, by: who } as const;
      return `/services/${(await needLocal(access, 'rollback').services.start(request)).service}`;
    }
    if (path !== '/steer' || !isControlAction(action)) throw csrfError();
    await control.controlUpdate(field('update'), action, who, 'on the page');
    const service = serviceOfId(field('update'));
    return service === null ? '/cluster' : `/services/${service}`;
  };

  const stream = (path: string, access: Access | null, response: ServerResponse): void => {
    const topic = path.startsWith(`${livePath}/`) ? topicAt(path.slice(livePath.length)) : null;
    response.writeHead(200, { 'content-type': 'text/event-stream' });
    if (topic === null) return void response.end(reloadMessage);
    const render = (polled: PageSnapshot | ClusterError): Record<string, string> => {
      if (polled instanceof ClusterError) return { outage: partMessage('outage', outageNotice(polled, answeredAt)) };
      answeredAt = polled.at;
      return { ...messagesFor(topic, polled, access), outage: partMessage('outage', null) };
    };
    live.follow(response, topic, render, options.isOver);
    if (topic.page !== 'service' || access === null || local === undefined) return;
    const left = new AbortController();
    response.once('close', () => left.abort());
    void streamLogs(local, clock, topic.name, left.signal, (tree) => {
      if (response.writableEnded || response.writableNeedDrain) return false;
      response.write(partMessage('logs', tree));
      return true;
    });
  };

  const framed = (frame: Omit<Frame, 'who' | 'mayLeave'>, parts: Parts): string =>
    framedPage({ ...frame, who, mayLeave }, parts);
  const still = (under: Frame['under'], title: string, body: Tree): string =>
    framed({ title, under }, { page: () => html`<div class="title"><h1>${title}</h1></div>${body}` });
  const boxed = (body: Tree): Tree => html`<div class="card">${body}</div>`;

  const livePage = async (topic: Topic, access: Access | null): Promise<string> => {
    const under = topic.page === 'cluster' ? 'Cluster' : 'Services';
    const title = topic.page === 'service' ? topic.name : under;
    try {
      // A page load uses the user's own certificate, so that the leader authorises it.
      const snapshot = await own.poll([topic]);
      const [failure] = [...snapshot.services.byName.values()].filter((one) => one instanceof Error);
      if (failure !== undefined) throw failure;
      answeredAt = snapshot.at;
      const parts = { outage: () => null, ...partsOf(topic, snapshot, access) };
      return framed({ title, under, liveIn: snapshot.status.cluster.id }, parts);
    } catch (thrown) {
      const error = asClusterError(thrown);
      if (!isOutage(error)) throw error;
      const waiting = html`<h1>${title}</h1>`;
      return framed({ title, under, liveIn: '' }, { outage: () => outageNotice(error), waiting: () => waiting });
    }
  };

  const report = async (id: string): Promise<string> => {
    const record = await control.getUpdate(id);
    const events = await readUpdateEvents({ control }, record);
    const timeline = card('Timeline', timelineSection(record, timelineOf(record, events)), html`<small>${id}</small>`);
    if (record.deployment === undefined)
      return still('Cluster', `Update ${id}`, [boxed(updateSection(record)), timeline]);
    const head = html`<div class="title"><h1>Deployment of <a href="/services/${record.service}">${record.service}</a></h1></div>`;
    return framed(
      { title: `Deployment ${id}`, under: 'Services' },
      { page: () => [head, deploymentCard(record), timeline] },
    );
  };

  /** Returns null for an unknown path. */
  const pageAt = async (path: string, access: Access | null): Promise<string | null> => {
    const topic = topicAt(path);
    if (topic !== null) return livePage(topic, access);
    const [, service, release] = /^\/services\/([\w-]+)\/rollback\/([0-9a-f]{64})$/.exec(path) ?? [];
    if (service !== undefined && release !== undefined) {
      const plan = await needLocal(access, 'rollback').services.plan({ service, action: 'rollback', release, by: who });
      const question = rollbackQuestion(plan, access?.token ?? '');
      return framed({ title: `Roll back ${service}`, under: 'Services' }, { page: () => question });
    }
    const [, kind, id = ''] = /^\/(updates|plan)\/([\w-]+)$/.exec(path) ?? [];
    if (kind === 'updates') return report(id);
    if (access === null) return null;
    if (path === '/changes')
      return still('Cluster', 'Audit log', boxed(auditSection(await lastChanges(client, changesShown))));
    if (kind !== 'plan') return null;
    const plan = await control.plan({ buildHash: id, by: who });
    return still('Cluster', 'Update plan', boxed(planSection(plan, access.isLocal ? access.token : null)));
  };

  return {
    run: async (signal) => (live === own ? own.run(signal) : undefined),
    async answer({ path, form, token }, response) {
      const access =
        token === null ? null : { token, isOperator: who.startsWith('operator/'), isLocal: local !== undefined };
      if (form !== null)
        return send(response, 303, 'text/plain', '', { location: await handleForm(path, form, access) });
      if (path.startsWith('/live')) return stream(path, access, response);
      const text = await pageAt(path, access);
      send(response, text === null ? 404 : 200, 'text/html', text ?? errorPage('Page not found', null));
    },
  };
}

const csrfError = (): ClusterError => new ClusterError('denied', 'the request did not come from this page');
