/**
 * Brings each host's site up to date (design/traffic.md). The leader computes the sites from the definitions, compares
 * their digests with the heartbeats, and sends those that differ.
 * - rules.ts: which service has which domain (pure)
 * - access.ts, targets.ts: who may visit a service, and which other services it reaches (pure)
 * - move.ts: names that one service takes from another (pure)
 * - plan-sites.ts: the site of each host (pure)
 * - former-targets.ts: when the target of former redirects may redirect itself
 * - share-keys.ts: keys of certificates, from host to host
 * - certificates/: obtains and renews certificates
 * - addresses.ts, views.ts: what clients see
 */
import { createHash } from 'node:crypto';
import pMap from 'p-map';
import { createKeyedQueue, createQueue } from '../../base/queue.ts';
import { generationOfEpoch } from '../../cluster/complete-recovery.ts';
import { outdatedPart } from '../../cluster/control/targets.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { SealedCertificate, Site } from '../../ports/proxy.ts';
import type { SiteSummary } from '../../ports/services.ts';
import { publicNames } from '../../release/parts.ts';
import { protocol6Needs } from '../../release/service-spec.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import { isRestricted } from '../../services/site.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { concurrency, type DeploymentsDeps, hasInstance, isOnline, readMembers, summaryOf } from '../hosts.ts';
import { type Definition, newDefinition } from '../model/definition.ts';
import { servesHttps } from './addresses.ts';
import { hostsBehind } from './former-targets.ts';
import { takersOf } from './move.ts';
import { knowsBetter, type Layout, layoutKeyOf, layoutOf, noSite, sharedOf, sitesOf } from './plan-sites.ts';
import type { CertificateLookup, Certificates, Sites, WantedDomain } from './ports.ts';
import { domainsOf, gateOf, needsSite } from './rules.ts';
import { shareKeys } from './share-keys.ts';

export interface SitesDeps extends DeploymentsDeps {
  definitions(): Promise<Definition[]>;
  certificates: Certificates;
}

/** The cluster at one moment. */
interface View {
  epoch: number;
  definitions: Map<string, Definition>;
  members: NodeInfo[];
  /** A hash of everything about the members that a layout depends on. */
  topology: string;
}

/** The sites of one service. They are computed once, because an idle leader compares them in every round (P12). */
interface Plan {
  topology: string;
  layoutKey: string;
  layout: Layout;
  sharedHash: number;
  sites: Map<string, Site>;
}

/** The last site that was sent to a host, until its heartbeat shows it. */
interface Attempt {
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

interface SendOptions {
  /** Also sends a site that the node is known to have. */
  again?: boolean;
  keys?: SealedCertificate[];
}

/** null if the node is left alone. */
type Sent = (Attempt & { site: Site }) | null;

/** The delay before a site is sent again, by the number of attempts, ms. */
const retryMs = [5_000, 10_000, 30_000, 60_000, 300_000];
/** `deliver` announces each change of a certificate. This poll finds a write whose response was lost, ms. */
const certificatesPollMs = 60_000;
/** A key counts as lost after this time, even if a host that may have it is still offline, ms. */
const lostAfterMs = 10 * 60_000;
/** A peer certificate is renewed when less than this is left, ms. */
const peerRenewalMs = 120 * 86_400_000;
/** A heartbeat shows a new peer certificate within this time, ms. */
const peerRestMs = 60_000;
const limits = { timeoutMs: 60_000 };

const keyOf = (service: string, nodeId: string): string => `${service} ${nodeId}`;

function viewOf(definitions: Definition[], members: NodeInfo[], epoch: number): View {
  const facts = members.map(({ nodeId, address, role, labels, proxy }) => [nodeId, address, role, labels, proxy]);
  const byName = new Map(definitions.map((one) => [one.name, one]));
  return {
    epoch,
    definitions: byName,
    members,
    topology: createHash('sha256').update(JSON.stringify(facts)).digest('hex'),
  };
}

export function createSites(deps: SitesDeps): Sites {
  const { clock, certificates } = deps;
  const plans = new Map<string, Plan>();
  const attempts = new Map<string, Attempt>();
  /** When each node last got a peer certificate. */
  const issuedMs = new Map<string, number>();
  const reads = createQueue();
  /** A host gets the sites of a service in order, each computed when its turn has come. */
  const sends = createKeyedQueue();
  /** The services that are due, by nodeId, and the nodes that are being served. */
  const waiting = new Map<string, Set<string>>();
  const working = new Set<string>();
  /** Only `load` sets these. The arguments of `tend` may be older than a deployment that has begun since. */
  let latest = viewOf([], [], 0);
  let lookup: CertificateLookup = () => ({});
  let loadedAtMs = Number.NEGATIVE_INFINITY;

  const load = async (epoch: number): Promise<void> => {
    const [definitions, members] = await Promise.all([deps.definitions(), readMembers(deps)]);
    // They are read afterwards, so that a name that has just moved has its certificate.
    const read = await certificates.read();
    [latest, lookup, loadedAtMs] = [viewOf(definitions, members, epoch), read, clock.nowMs()];
  };

  const planOf = (definition: Definition, { members, topology }: View): Plan => {
    const known = plans.get(definition.name);
    const shared = sharedOf(definition, lookup);
    const layoutKey = layoutKeyOf(definition);
    const fits = (one: Plan): boolean => one.topology === topology && one.layoutKey === layoutKey;
    if (known !== undefined && fits(known) && known.sharedHash === shared.hash) return known;
    const layout = [...plans.values()].find(fits)?.layout ?? layoutOf(definition, members);
    const plan = { topology, layoutKey, layout, sharedHash: shared.hash, sites: sitesOf(layout, shared) };
    plans.set(definition.name, plan);
    return plan;
  };

  /** Returns a function that gives the site of a node, or null if the leader leaves the node alone. */
  const chooseSites = (service: string, view: View): ((node: NodeInfo) => Site | null) => {
    const definition = view.definitions.get(service) ?? newDefinition(service, '', null);
    const sites = needsSite(definition) ? planOf(definition, view).sites : null;
    const { access } = gateOf(definition);
    const isPrivate = isRestricted({ domains: domainsOf(definition), ...(access && { access }) });
    const generation = generationOfEpoch(view.epoch);
    return (node) => {
      if (outdatedPart(node) !== undefined || knowsBetter(definition, node, generation)) return null;
      if (isPrivate && outdatedPart(node, protocol6Needs) !== undefined) return noSite;
      // A former host serves until its instance is retired, which waits for other hosts. It gets no new key.
      const isRetiring =
        sites !== null &&
        // It would not learn of a new password.
        access === undefined &&
        // A deployment may be giving it an instance that no heartbeat shows yet.
        (definition.running !== null || hasInstance(node, service) || summaryOf(node, service)?.onTrial === true);
      return sites?.get(node.nodeId) ?? (isRetiring ? null : noSite);
    };
  };

  /** A peer certificate that ends before this time is renewed, ISO 8601. */
  const renewalHorizon = (): string => new Date(Date.parse(clock.wallIso()) + peerRenewalMs).toISOString();

  const needsPeer = ({ forwardTo, acceptFrom }: Site, reported: SiteSummary | undefined, horizon: string): boolean => {
    if (forwardTo.length + acceptFrom.length === 0) return false;
    const { ca, until = '' } = reported?.peer ?? {};
    return ca !== certificates.peerCa() || until < horizon;
  };

  const isDue = (service: string, node: NodeInfo, site: Site, horizon: string): boolean => {
    const reported = summaryOf(node, service)?.site;
    const isCurrent =
      (reported?.digest ?? noSite.digest) === site.digest &&
      !site.certificates.some(({ domain }) => reported?.missing?.includes(domain)) &&
      !needsPeer(site, reported, horizon);
    const attempt = attempts.size === 0 ? undefined : attempts.get(keyOf(service, node.nodeId));
    // After another site was sent, a heartbeat that shows this one may be out of date.
    if (attempt?.digest !== site.digest) return !isCurrent || attempt !== undefined;
    if (isCurrent) attempts.delete(keyOf(service, node.nodeId));
    return !isCurrent && clock.nowMs() >= attempt.nextMs;
  };

  const issuePeer = async (service: string, node: NodeInfo, peerKey: string, epoch: number): Promise<void> => {
    if (clock.nowMs() - (issuedMs.get(node.nodeId) ?? Number.NEGATIVE_INFINITY) < peerRestMs) return;
    const peer = await certificates.issuePeer(node.nodeId, peerKey, epoch);
    await deps.agents(node).call(service, 'peerCertificate', { epoch, peer }, limits);
    issuedMs.set(node.nodeId, clock.nowMs());
  };

  /** The services that have taken names which the node may still have in its site of this one. */
  const takersOn = (service: string, node: NodeInfo): string[] => {
    const definition = latest.definitions.get(service);
    if (definition?.movedOut === undefined) return [];
    const takers = takersOf(definition, [...latest.definitions.values()]);
    // A heartbeat may be older than the last site that was sent.
    return attempts.has(keyOf(service, node.nodeId)) || hostsBehind(definition, [node]).length > 0 ? takers : [];
  };

  /** A host gets a name in its new site before the old site loses it, or the name would be offline in between. */
  const send = async (
    service: string,
    node: NodeInfo,
    options: SendOptions = {},
    later: string[] = [],
  ): Promise<Sent> => {
    const done = [...later, service];
    for (;;) {
      const result = await sends.run(keyOf(service, node.nodeId), async () => {
        const taker = takersOn(service, node).find((name) => !done.includes(name));
        return taker ?? sendNow(service, node, options);
      });
      if (typeof result !== 'string') return result;
      await send(result, node, {}, done);
      done.push(result);
    }
  };

  const sendNow = async (service: string, node: NodeInfo, { again = false, keys = [] }: SendOptions): Promise<Sent> => {
    const { epoch } = latest;
    const site = chooseSites(service, latest)(node);
    if (site === null) return null;
    const key = keyOf(service, node.nodeId);
    const reported = summaryOf(node, service)?.site;
    const last = attempts.get(key);
    const nowMs = clock.nowMs();
    const fresh = { digest: site.digest, isStored: false, missing: [], count: 0, firstMs: nowMs, nextMs: 0 };
    const attempt: Attempt = last?.digest === site.digest ? last : fresh;
    const hasIt =
      last === undefined ? (reported?.digest ?? noSite.digest) === site.digest : attempt.isStored && !attempt.closed;
    if (hasIt && !again) return { ...attempt, site };
    if (keys.length === 0) attempt.nextMs = nowMs + (retryMs[Math.min(attempt.count++, retryMs.length - 1)] ?? 0);
    attempts.set(key, attempt);
    const withKeys = site.certificates.map(
      (one) => keys.find(({ domain, id }) => domain === one.domain && id === one.id) ?? one,
    );
    const request = { epoch, site: { ...site, v: 2 as const, certificates: withKeys } };
    const { missing, peerKey, closed } = await deps.agents(node).call(service, 'site', request, limits);
    Object.assign(attempt, { isStored: true, missing, closed });
    // The site serves without a peer certificate, and the heartbeat will show that it lacks one.
    if (needsPeer(site, reported, renewalHorizon()))
      await issuePeer(service, node, peerKey, epoch).catch(warn(service, node, 'peer certificate'));
    return { ...attempt, site };
  };

  const warn =
    (service: string, { nodeId }: NodeInfo, what: string) =>
    (thrown: unknown) =>
      deps.logger.warn(
        { service, nodeId, err: asClusterError(thrown).toJSON() },
        `${what} not delivered, retrying later`,
      );

  /** Sends the site, and then the keys that the host lacks. Throws ClusterError only if the site was not stored. */
  const update = async (service: string, node: NodeInfo, again: boolean): Promise<Site | null> => {
    const sent = await send(service, node, { again });
    const missing = sent?.site.certificates.filter(({ domain }) => sent.missing.includes(domain)) ?? [];
    if (sent === null || missing.length === 0) return sent?.site ?? null;
    try {
      const unshared = await shareKeys(deps, {
        service,
        node,
        missing,
        epoch: latest.epoch,
        members: latest.members,
        async prepare(source) {
          if (chooseSites(service, latest)(source) !== noSite) await send(service, source);
        },
        store: async (keys) => (await send(service, node, { again: true, keys }))?.missing ?? [],
      });
      if (unshared.isCertain || clock.nowMs() - sent.firstMs >= lostAfterMs)
        for (const { domain, id } of unshared.certificates) certificates.reportLost(domain, id);
    } catch (thrown) {
      warn(service, node, 'certificate')(thrown);
    }
    return sent.site;
  };

  /** One node gets its sites one after another, so a silent node takes only one of the places. */
  const work = (signal: AbortSignal): void => {
    for (const [nodeId, services] of waiting) {
      if (working.size >= concurrency) return;
      if (working.has(nodeId)) continue;
      waiting.delete(nodeId);
      working.add(nodeId);
      void updateNode(nodeId, services, signal).finally(() => {
        working.delete(nodeId);
        work(signal);
      });
    }
  };

  const updateNode = async (nodeId: string, services: Set<string>, signal: AbortSignal): Promise<void> => {
    for (const service of services) {
      const node = latest.members.find((one) => one.nodeId === nodeId);
      if (node === undefined || !isOnline(node) || signal.aborted || !deps.raft.isLeader()) return;
      const site = chooseSites(service, latest)(node);
      if (site !== null && isDue(service, node, site, renewalHorizon()))
        await update(service, node, true).catch(warn(service, node, 'site'));
    }
  };

  /** A host shows its site only together with its instance, so a node without one waits for `beforeChange`. */
  const findDue = (view: View): [string, string][] => {
    const horizon = renewalHorizon();
    const byService = new Map<string, ReturnType<typeof chooseSites>>();
    const due: [string, string][] = [];
    const served = new Set([...view.definitions.values()].filter(needsSite).map(({ name }) => name));
    for (const node of view.members) {
      for (const service in node.services) {
        if (!served.has(service) && node.services[service]?.site === undefined) continue;
        const siteFor = byService.get(service) ?? chooseSites(service, view);
        byService.set(service, siteFor);
        const site = siteFor(node);
        if (site !== null && isDue(service, node, site, horizon)) due.push([node.nodeId, service]);
      }
    }
    return due;
  };

  const wantedDomains = (served: Definition[], view: View): WantedDomain[] =>
    served.flatMap((definition) => {
      const { layout } = planOf(definition, view);
      const hosts = view.members.filter(({ nodeId }) => layout.has(nodeId));
      return (hosts.some(servesHttps) ? publicNames(domainsOf(definition)) : []).map((domain) => ({
        domain,
        service: definition.name,
        hosts,
      }));
    });

  const forgetUnused = (view: View, served: Definition[]): void => {
    const nodes = new Map(view.members.map((node) => [node.nodeId, node]));
    for (const name of plans.keys()) if (!served.some((one) => one.name === name)) plans.delete(name);
    for (const nodeId of issuedMs.keys()) if (!nodes.has(nodeId)) issuedMs.delete(nodeId);
    for (const [key, { nextMs }] of attempts) {
      const [service = '', nodeId = ''] = key.split(' ');
      const node = nodes.get(nodeId);
      if (clock.nowMs() >= nextMs && (node === undefined || !isOnline(node))) attempts.delete(key);
      else if (clock.nowMs() >= nextMs && !plans.has(service) && node && !summaryOf(node, service)?.site)
        attempts.delete(key);
    }
  };

  return {
    tend(definitions, members, epoch, signal) {
      const served = definitions.filter(needsSite);
      const hasSite = ({ services = {} }: NodeInfo): boolean => Object.values(services).some(({ site }) => site);
      if (served.length + plans.size + attempts.size === 0 && !members.some(hasSite))
        return certificates.tend([], members, epoch, signal);
      const view = viewOf(definitions, members, epoch);
      forgetUnused(view, served);
      certificates.tend(wantedDomains(served, view), members, epoch, signal);
      const isOutdated = latest.epoch !== epoch || clock.nowMs() - loadedAtMs >= certificatesPollMs;
      if (reads.size() > 0 || (!isOutdated && findDue(view).length === 0)) return;
      reads
        .run(async () => {
          await load(epoch);
          for (const [nodeId, service] of findDue(latest))
            waiting.set(nodeId, (waiting.get(nodeId) ?? new Set<string>()).add(service));
          work(signal);
        })
        .catch((thrown) => deps.logger.debug({ error: asClusterError(thrown).message }, 'cannot read the sites'));
    },

    async beforeChange({ service, id, epoch, deployment }, { nodeId, to }) {
      if ((deployment.domains ?? deployment.settings?.uses) === undefined || to === emptyRelease) return;
      // All hosts of a deployment share one read.
      await reads.run(async () => {
        if (latest.epoch !== epoch || latest.definitions.get(service)?.running?.id !== id) await load(epoch);
      });
      const node = latest.members.find((one) => one.nodeId === nodeId);
      if (node === undefined) return;
      const sent = await update(service, node, false);
      const attempt = attempts.get(keyOf(service, nodeId));
      const hasSite = sent === null ? attempt?.isStored || summaryOf(node, service)?.site : sent !== noSite;
      // The former hosts would retire in favour of this one, and the domain would be offline.
      if (
        !hasSite &&
        !hasInstance(node, service) &&
        !latest.members.some((one) => matchesPlacement(deployment.hosts, one))
      ) {
        const next = 'check the labels with `claudecluster nodes`, then deploy again';
        throw new ClusterError('refused', 'no node matches `hosts` any more', { next });
      }
      return attempt?.closed;
    },

    async deliver(service, epoch) {
      await reads.run(() => load(epoch));
      const siteFor = chooseSites(service, latest);
      const hosts = latest.members.filter((node) => summaryOf(node, service) && siteFor(node)?.domains.length);
      const deliverTo = (node: NodeInfo): Promise<boolean> =>
        update(service, node, false).then(Boolean, (thrown) => {
          warn(service, node, 'site')(thrown);
          return false;
        });
      const delivered = await pMap(hosts, deliverTo, { concurrency });
      return hosts.filter((_, at) => delivered[at]).map(({ nodeId }) => nodeId);
    },
  };
}
