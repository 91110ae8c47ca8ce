/** Sends one site to one host, with the keys and the peer certificate that it needs, and remembers the attempt. */
import { createKeyedQueue } from '../../base/queue.ts';
import { asClusterError } from '../../errors.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { Site } from '../../ports/proxy.ts';
import { summaryOf } from '../hosts.ts';
import { deliverSecrets } from '../secrets/hosts.ts';
import { hostsBehind } from './former-targets.ts';
import { takersOf } from './move.ts';
import { guestsOf } from './plan-sites.ts';
import { shareKeys } from './share-keys.ts';
import {
  type Attempt,
  isAbandoned,
  judgeSite,
  needsPeer,
  planSend,
  type SendOptions,
  type SiteChoice,
  type SiteFacts,
  type WantedPeer,
} from './site-rules.ts';
import type { SitesDeps, WantedSites } from './wanted-sites.ts';

type Sent = { kind: 'leave-alone' } | { kind: 'serve' | 'remove'; site: Site; attempt: Attempt };
/** The site of another service must be sent before this one. */
type TakerFirst = { kind: 'taker-first'; taker: string };

/** A key counts as lost after this time, even if a host that may have it is still offline, ms. */
const lostAfterMs = 10 * 60_000;
/** A peer certificate is renewed when less than this is left, ms. */
const peerRenewalMs = 120 * 86_400_000;
/** A heartbeat shows a new peer certificate within this time, ms. */
const peerRestMs = 60_000;
const limits = { timeoutMs: 60_000 };

const keyOf = (service: string, nodeId: string): string => `${service} ${nodeId}`;

export class SiteSender {
  private readonly attempts = new Map<string, Attempt>();
  /** When each node last got a peer certificate. */
  private readonly issuedMs = new Map<string, number>();
  /** A host gets the sites of a service in order, each computed when its turn has come. */
  private readonly sends = createKeyedQueue();
  private readonly deps: SitesDeps;
  private readonly wanted: WantedSites;

  constructor(deps: SitesDeps, wanted: WantedSites) {
    this.deps = deps;
    this.wanted = wanted;
  }

  /** Sends the site, and then the keys that the host lacks. Throws ClusterError only if the site was not stored. */
  async update(service: string, node: NodeInfo, again: boolean): Promise<SiteChoice> {
    const { deps, wanted } = this;
    const sent = await this.send(service, node, { again });
    if (sent.kind === 'leave-alone') return sent;
    const missing = sent.site.certificates.filter(({ domain }) => sent.attempt.missing.includes(domain));
    if (missing.length === 0) return sent;
    try {
      const unshared = await shareKeys(deps, {
        service,
        node,
        missing,
        epoch: wanted.latest.epoch,
        members: wanted.latest.members,
        prepare: async (source) => {
          if (wanted.choose(service, source).kind !== 'remove') await this.send(service, source);
        },
        store: async (keys) => {
          const withKeys = await this.send(service, node, { again: true, keys });
          return withKeys.kind === 'leave-alone' ? [] : withKeys.attempt.missing;
        },
      });
      if (unshared.isCertain || deps.clock.nowMs() - sent.attempt.firstMs >= lostAfterMs)
        for (const { domain, id } of unshared.certificates) deps.certificates.reportLost(domain, id);
    } catch (thrown) {
      this.warn(service, node, 'certificate', thrown);
    }
    return sent;
  }

  /** Also ends an attempt that the node's heartbeat confirms. */
  isDue(service: string, node: NodeInfo, choice: SiteChoice, peer: WantedPeer): boolean {
    if (choice.kind === 'leave-alone') return false;
    const { kind } = judgeSite(this.factsOf(service, node, choice.site), peer);
    if (kind === 'confirmed') this.attempts.delete(keyOf(service, node.nodeId));
    return kind === 'due';
  }

  wantedPeer(): WantedPeer {
    const { clock, certificates } = this.deps;
    return { ca: certificates.peerCa(), until: new Date(Date.parse(clock.wallIso()) + peerRenewalMs).toISOString() };
  }

  attemptOf(service: string, nodeId: string): Attempt | undefined {
    // An idle leader asks for every site in every round, and need not build their keys.
    return this.isIdle() ? undefined : this.attempts.get(keyOf(service, nodeId));
  }

  isIdle(): boolean {
    return this.attempts.size === 0;
  }

  forgetUnused(members: NodeInfo[]): void {
    const nodes = new Map(members.map((node) => [node.nodeId, node]));
    for (const nodeId of this.issuedMs.keys()) if (!nodes.has(nodeId)) this.issuedMs.delete(nodeId);
    const nowMs = this.deps.clock.nowMs();
    for (const [key, attempt] of this.attempts) {
      const [service = '', nodeId = ''] = key.split(' ');
      const facts = { service, node: nodes.get(nodeId), isPlanned: this.wanted.isPlanned(service), nowMs };
      if (isAbandoned(attempt, facts)) this.attempts.delete(key);
    }
  }

  warn(service: string, { nodeId }: NodeInfo, what: string, thrown: unknown): void {
    const err = asClusterError(thrown).toJSON();
    this.deps.logger.warn({ service, nodeId, err }, `${what} not delivered, retrying later`);
  }

  /**
   * A host gets a name in its new site before the old site loses it, or the name would be offline in between.
   * @param later the services that wait for this one
   */
  private async send(service: string, node: NodeInfo, options: SendOptions = {}, later: string[] = []): Promise<Sent> {
    const done = [...later, service];
    for (;;) {
      const result = await this.sends.run(keyOf(service, node.nodeId), async (): Promise<Sent | TakerFirst> => {
        // The takers are read only in this turn, because a name may have moved during the wait for it.
        const taker = this.takersOn(service, node).find((name) => !done.includes(name));
        return taker === undefined ? this.sendNow(service, node, options) : { kind: 'taker-first', taker };
      });
      if (result.kind !== 'taker-first') return result;
      await this.send(result.taker, node, {}, done);
      done.push(result.taker);
    }
  }

  /** The services that have taken names which the node may still have in its site of this one. */
  private takersOn(service: string, node: NodeInfo): string[] {
    const { definitions } = this.wanted.latest;
    const definition = definitions.get(service);
    if (definition?.movedOut === undefined) return [];
    // A heartbeat may be older than the last site that was sent.
    const mayHaveNames = this.attempts.has(keyOf(service, node.nodeId)) || hostsBehind(definition, [node]).length > 0;
    return mayHaveNames ? takersOf(definition, [...definitions.values()]) : [];
  }

  private async sendNow(service: string, node: NodeInfo, options: SendOptions): Promise<Sent> {
    const { epoch } = this.wanted.latest;
    const choice = this.wanted.choose(service, node);
    if (choice.kind === 'leave-alone') return choice;
    const facts = this.factsOf(service, node, choice.site);
    const plan = planSend(facts, options);
    const { attempt } = plan;
    if (plan.kind === 'has-it') return { ...choice, attempt };

    // It is recorded first, because the host may store a site whose response is lost.
    this.attempts.set(keyOf(service, node.nodeId), attempt);
    await this.deliverPassword(service, node, plan.site);
    const request = { epoch, site: { ...plan.site, v: 2 as const } };
    const { missing, peerKey, closed } = await this.deps.agents(node).call(service, 'site', request, limits);
    Object.assign(attempt, { isStored: true, missing, closed });
    // The site serves without a peer certificate, and the heartbeat will show that it lacks one.
    if (needsPeer(choice.site, facts.reported, this.wantedPeer()))
      await this.issuePeer(service, node, peerKey, epoch).catch((thrown) =>
        this.warn(service, node, 'peer certificate', thrown),
      );
    return { ...choice, attempt };
  }

  /** No deployment brings new secrets to a host that only forwards, but its proxy checks the password too. */
  private async deliverPassword(service: string, node: NodeInfo, { secrets: revision }: Site): Promise<void> {
    const { epoch, definitions, members } = this.wanted.latest;
    const definition = definitions.get(service);
    if (!revision || definition === undefined || !guestsOf(definition).includes(node.nodeId)) return;
    // Without them, the host closes the site, and the leader sends it again.
    await deliverSecrets(this.deps, {
      service,
      revision,
      epoch,
      node,
      entitled: true,
      members: async () => members,
    }).catch((thrown) => this.warn(service, node, 'password', thrown));
  }

  private factsOf(service: string, node: NodeInfo, wanted: Site): SiteFacts {
    const reported = summaryOf(node, service)?.site;
    return { wanted, reported, attempt: this.attemptOf(service, node.nodeId), nowMs: this.deps.clock.nowMs() };
  }

  private async issuePeer(service: string, node: NodeInfo, peerKey: string, epoch: number): Promise<void> {
    const { deps, issuedMs } = this;
    if (deps.clock.nowMs() - (issuedMs.get(node.nodeId) ?? Number.NEGATIVE_INFINITY) < peerRestMs) return;
    const peer = await deps.certificates.issuePeer(node.nodeId, peerKey, epoch);
    await deps.agents(node).call(service, 'peerCertificate', { epoch, peer }, limits);
    issuedMs.set(node.nodeId, deps.clock.nowMs());
  }
}
