/**
 * Brings each host's site up to date (design/traffic.md). The leader computes the sites from the definitions, compares
 * their digests with the heartbeats, and sends those that differ.
 * - rules.ts: which service has which domain (pure)
 * - access.ts, targets.ts: who may visit a service, and which other services it reaches (pure)
 * - public-ports.ts: which of its ports other machines reach (pure)
 * - move.ts: names that one service takes from another (pure)
 * - plan-sites.ts: the site of each host (pure)
 * - wanted-sites.ts: the leader's view of the cluster, with those sites
 * - site-rules.ts: whether a host gets a site, and which one (pure)
 * - site-sender.ts: sends one site to one host
 * - former-targets.ts: when the target of former redirects may redirect itself
 * - share-keys.ts: keys of certificates, from host to host
 * - certificates/: obtains and renews certificates
 * - addresses.ts, views.ts: what clients see
 */
import pMap from 'p-map';
import { createQueue } from '../../base/queue.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { concurrency, hasInstance, isOnline, summaryOf } from '../hosts.ts';
import type { Definition } from '../model/definition.ts';
import type { DeploymentRecord, HostTask } from '../model/record.ts';
import { guestsOf } from './plan-sites.ts';
import type { Sites } from './ports.ts';
import { needsSite } from './rules.ts';
import { chooseSite, type ServiceSites } from './site-rules.ts';
import { SiteSender } from './site-sender.ts';
import { type SitesDeps, type View, viewOf, WantedSites } from './wanted-sites.ts';

interface SitesState {
  deps: SitesDeps;
  wanted: WantedSites;
  sender: SiteSender;
  /** The reads of the cluster run one after another. */
  reads: ReturnType<typeof createQueue>;
  /** The services that are due, by nodeId. */
  waiting: Map<string, Set<string>>;
  /** The nodes that are getting their sites. */
  working: Set<string>;
}

export function createSites(deps: SitesDeps): Sites {
  const wanted = new WantedSites(deps);
  const sender = new SiteSender(deps, wanted);
  const state: SitesState = { deps, wanted, sender, reads: createQueue(), waiting: new Map(), working: new Set() };
  return {
    tend: (definitions, members, epoch, signal) => tend(state, { definitions, members, epoch }, signal),
    beforeChange: (record, task) => beforeChange(state, record, task),
    deliver: (service, epoch) => deliver(state, service, epoch),
  };
}

function tend(
  state: SitesState,
  { definitions, members, epoch }: { definitions: Definition[]; members: NodeInfo[]; epoch: number },
  signal: AbortSignal,
): void {
  const { deps, wanted, sender, reads, waiting } = state;
  const served = definitions.filter(needsSite);
  const hasSite = ({ services = {} }: NodeInfo): boolean => Object.values(services).some(({ site }) => site);
  if (served.length === 0 && wanted.isEmpty() && sender.isIdle() && !members.some(hasSite)) {
    deps.certificates.tend([], members, epoch, signal);
    return;
  }
  const view = viewOf(definitions, members, epoch);
  wanted.keepOnly(served);
  sender.forgetUnused(members);
  deps.certificates.tend(wanted.domains(served, view), members, epoch, signal);
  if (reads.size() > 0) return;
  if (!wanted.isOutdated(epoch) && findDue(state, view).length === 0) return;
  reads
    .run(async () => {
      // The arguments only show that something may be due. A host gets nothing without a new read.
      await wanted.load(epoch);
      for (const { nodeId, service } of findDue(state, wanted.latest))
        waiting.getOrInsert(nodeId, new Set()).add(service);
      work(state, signal);
    })
    .catch((thrown) => deps.logger.debug({ error: asClusterError(thrown).message }, 'cannot read the sites'));
}

/** A host shows its site only together with its instance, so a node without one waits for `beforeChange`. */
function findDue({ wanted, sender }: SitesState, view: View): { nodeId: string; service: string }[] {
  const peer = sender.wantedPeer();
  const byService = new Map<string, ServiceSites>();
  const due: { nodeId: string; service: string }[] = [];
  const served = new Set([...view.definitions.values()].filter(needsSite).map(({ name }) => name));
  for (const node of view.members) {
    for (const service in node.services) {
      if (!served.has(service) && node.services[service]?.site === undefined) continue;
      const sites = byService.getOrInsertComputed(service, () => wanted.ofService(service, view));
      if (sender.isDue(service, node, chooseSite(sites, node), peer)) due.push({ nodeId: node.nodeId, service });
    }
  }
  return due;
}

/** One node gets its sites one after another, so a silent node takes only one of the places. */
function work(state: SitesState, signal: AbortSignal): void {
  const { waiting, working } = state;
  for (const [nodeId, services] of waiting) {
    if (working.size >= concurrency) return;
    if (working.has(nodeId)) continue;
    waiting.delete(nodeId);
    working.add(nodeId);
    void updateNode(state, nodeId, services, signal).finally(() => {
      working.delete(nodeId);
      work(state, signal);
    });
  }
}

async function updateNode(
  state: SitesState,
  nodeId: string,
  services: Set<string>,
  signal: AbortSignal,
): Promise<void> {
  const { deps, wanted, sender } = state;
  for (const service of services) {
    // Each site is judged again in its turn, because a deployment may have sent it or changed the view meanwhile.
    const node = wanted.latest.members.find((one) => one.nodeId === nodeId);
    if (node === undefined || !isOnline(node) || signal.aborted || !deps.raft.isLeader()) return;
    if (!sender.isDue(service, node, wanted.choose(service, node), sender.wantedPeer())) continue;
    await sender.update(service, node, true).catch((thrown) => sender.warn(service, node, 'site', thrown));
  }
}

async function beforeChange(
  { wanted, sender, reads }: SitesState,
  { service, id, epoch, deployment }: DeploymentRecord,
  { nodeId, from, to }: HostTask,
): Promise<string | undefined> {
  if ((deployment.domains ?? deployment.settings?.uses) === undefined || to === emptyRelease) return undefined;
  // All hosts of a deployment share one read.
  await reads.run(async () => {
    const { latest } = wanted;
    if (latest.epoch !== epoch || latest.definitions.get(service)?.running?.id !== id) await wanted.load(epoch);
  });
  const node = wanted.latest.members.find((one) => one.nodeId === nodeId);
  if (node === undefined) return undefined;

  // A host that retires a service deletes its site, so no earlier attempt or heartbeat counts for a first release.
  const { kind } = await sender.update(service, node, from?.buildHash === emptyRelease);
  const attempt = sender.attemptOf(service, nodeId);
  const hadSite = attempt?.isStored || Boolean(summaryOf(node, service)?.site);
  const hasSite = kind === 'serve' || (kind === 'leave-alone' && hadSite);
  if (hasSite || hasInstance(node, service)) return attempt?.closed;
  // The former hosts would retire in favour of this one, and the domain would be offline.
  if (!wanted.latest.members.some((one) => matchesPlacement(deployment.hosts, one))) {
    const next = 'check the labels with `claudecluster nodes`, then deploy again';
    throw new ClusterError('refused', 'no node matches `hosts` any more', { next });
  }
  return attempt?.closed;
}

async function deliver({ wanted, sender, reads }: SitesState, service: string, epoch: number): Promise<string[]> {
  await reads.run(() => wanted.load(epoch));
  const sites = wanted.ofService(service, wanted.latest);
  const servesDomain = (node: NodeInfo): boolean => {
    const choice = chooseSite(sites, node);
    return choice.kind === 'serve' && choice.site.domains.length > 0;
  };
  const mayStore = (node: NodeInfo): boolean =>
    summaryOf(node, service) !== undefined || (isOnline(node) && guestsOf(sites.definition).includes(node.nodeId));
  const hosts = wanted.latest.members.filter((node) => mayStore(node) && servesDomain(node));
  const deliverTo = (node: NodeInfo): Promise<boolean> =>
    sender.update(service, node, false).then(
      ({ kind }) => kind !== 'leave-alone',
      (thrown) => {
        sender.warn(service, node, 'site', thrown);
        return false;
      },
    );
  const delivered = await pMap(hosts, deliverTo, { concurrency });
  return hosts.filter((_, at) => delivered[at]).map(({ nodeId }) => nodeId);
}
