import type { NodeInfo } from '../../ports/membership.ts';
import type { PortRule, SealedCertificate, Site } from '../../ports/proxy.ts';
import type { SiteSummary } from '../../ports/services.ts';
import { hasInstance, isOnline, summaryOf } from '../hosts.ts';
import type { Definition } from '../model/definition.ts';
import { knowsBetter, noSite } from './plan-sites.ts';

/** What the choice of a site needs to know about a service. It is the same for all nodes. */
export interface ServiceSites {
  definition: Definition;
  /** By nodeId. null if the service needs no site. */
  sites: Map<string, Site> | null;
  /** A host that loses its site still needs it until its process has stopped. */
  portRule: PortRule | null;
  hasAccess: boolean;
  /** That of the leader's epoch. */
  generation: number;
}

export type SiteChoice = { kind: 'leave-alone' } | { kind: 'serve' | 'remove'; site: Site };

export function chooseSite(service: ServiceSites, node: NodeInfo): SiteChoice {
  const { definition, sites, portRule, hasAccess, generation } = service;
  const remove: SiteChoice = { kind: 'remove', site: portRule ? { ...noSite, portRule } : noSite };
  if (knowsBetter(definition, node, generation)) return { kind: 'leave-alone' };
  if (sites === null) return remove;
  const site = sites.get(node.nodeId);
  if (site !== undefined) return { kind: 'serve', site };

  // A former host would not learn of a new password.
  if (hasAccess) return remove;
  // Otherwise it serves until its instance is retired, which waits for other hosts. It gets no new key.
  if (hasInstance(node, definition.name)) return { kind: 'leave-alone' };
  // A deployment may be giving it an instance that no heartbeat shows yet.
  const mayGetInstance = definition.running !== null || summaryOf(node, definition.name)?.onTrial === true;
  return mayGetInstance ? { kind: 'leave-alone' } : remove;
}

/** The last site that was sent to a host, until its heartbeat shows it. */
export interface Attempt {
  digest: string;
  isStored: boolean;
  /** The domains whose key the host lacked. */
  missing: string[];
  /** Why the host cannot enforce its `access`. */
  closed?: string | undefined;
  count: number;
  firstMs: number;
  nextMs: number;
}

/** One site of one host. */
export interface SiteFacts {
  wanted: Site;
  /** From the host's heartbeat. */
  reported: SiteSummary | undefined;
  attempt: Attempt | undefined;
  nowMs: number;
}

/** A peer certificate is renewed unless this CA has issued it and it is valid until this time, ISO 8601. */
export interface WantedPeer {
  ca: string | null;
  until: string;
}

/** The delay before a site is sent again, by the number of attempts, ms. */
const retryMs = [5_000, 10_000, 30_000, 60_000, 300_000];

export function needsPeer(site: Site, reported: SiteSummary | undefined, wanted: WantedPeer): boolean {
  if (site.forwardTo.length + site.acceptFrom.length === 0) return false;
  const { ca, until = '' } = reported?.peer ?? {};
  return ca !== wanted.ca || until < wanted.until;
}

const showsSite = ({ wanted, reported }: SiteFacts): boolean => (reported?.digest ?? noSite.digest) === wanted.digest;

/** 'confirmed': the heartbeat shows the site of the last attempt, which thus ends. */
type SiteVerdict = { kind: 'current' | 'confirmed' | 'due' | 'retry-later' };

/** Compares a host's heartbeat with the site that it should have. */
export function judgeSite(facts: SiteFacts, peer: WantedPeer): SiteVerdict {
  const { wanted, reported, attempt, nowMs } = facts;
  const lacksKey = wanted.certificates.some(({ domain }) => reported?.missing?.includes(domain));
  const isCurrent = showsSite(facts) && !lacksKey && !needsPeer(wanted, reported, peer);
  if (attempt === undefined) return { kind: isCurrent ? 'current' : 'due' };
  // After another site was sent, a heartbeat that shows this one may be out of date.
  if (attempt.digest !== wanted.digest) return { kind: 'due' };
  if (isCurrent) return { kind: 'confirmed' };
  return { kind: nowMs >= attempt.nextMs ? 'due' : 'retry-later' };
}

export interface SendOptions {
  /** Also sends a site that the node is known to have. */
  again?: boolean;
  keys?: SealedCertificate[];
}

/** With 'send', the caller records `attempt` before it sends `site`, which includes the keys. */
type SendPlan = { kind: 'has-it'; attempt: Attempt } | { kind: 'send'; attempt: Attempt; site: Site };

export function planSend(facts: SiteFacts, { again = false, keys = [] }: SendOptions): SendPlan {
  const { wanted, attempt: last, nowMs } = facts;
  const fresh = { digest: wanted.digest, isStored: false, missing: [], count: 0, firstMs: nowMs, nextMs: 0 };
  const attempt: Attempt = last?.digest === wanted.digest ? { ...last } : fresh;
  // The response to an attempt is newer than the heartbeat.
  const hasIt = last === undefined ? showsSite(facts) : attempt.isStored && !attempt.closed;
  if (hasIt && !again) return { kind: 'has-it', attempt };

  // The keys complete an attempt, so they do not delay the next one.
  if (keys.length === 0) {
    attempt.nextMs = nowMs + (retryMs[Math.min(attempt.count, retryMs.length - 1)] ?? 0);
    attempt.count += 1;
  }
  const certificates = wanted.certificates.map(
    (one) => keys.find(({ domain, id }) => domain === one.domain && id === one.id) ?? one,
  );
  return { kind: 'send', attempt, site: { ...wanted, certificates } };
}

export interface AttemptFacts {
  service: string;
  /** undefined if it has left the cluster. */
  node: NodeInfo | undefined;
  /** The service has sites on some hosts. */
  isPlanned: boolean;
  nowMs: number;
}

/** Whether the leader forgets an attempt, because no heartbeat will confirm it. */
export function isAbandoned({ nextMs }: Attempt, { service, node, isPlanned, nowMs }: AttemptFacts): boolean {
  if (nowMs < nextMs) return false;
  if (node === undefined || !isOnline(node)) return true;
  return !isPlanned && !summaryOf(node, service)?.site;
}
