/** Knows which sites the hosts should have. It reads the cluster, and keeps what plan-sites.ts computes from it. */
import { createHash } from 'node:crypto';
import { generationOfEpoch } from '../../cluster/complete-recovery.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { Site } from '../../ports/proxy.ts';
import { publicNames } from '../../release/parts.ts';
import { type DeploymentsDeps, readMembers } from '../hosts.ts';
import { type Definition, newDefinition } from '../model/definition.ts';
import { servesHttps } from './addresses.ts';
import { type Layout, layoutKeyOf, layoutOf, portRuleOf, readsPortRules, sharedOf, sitesOf } from './plan-sites.ts';
import type { CertificateLookup, Certificates, WantedDomain } from './ports.ts';
import { domainsOf, gateOf, needsSite } from './rules.ts';
import { chooseSite, type ServiceSites, type SiteChoice } from './site-rules.ts';

export interface SitesDeps extends DeploymentsDeps {
  definitions(): Promise<Definition[]>;
  certificates: Certificates;
}

/** The cluster at one moment. */
export interface View {
  epoch: number;
  definitions: Map<string, Definition>;
  members: NodeInfo[];
  /** A hash of everything about the members that a layout depends on. */
  topology: string;
}

/** The sites of one service. They are computed once, because an idle leader compares them in every round (P12). */
interface Plan {
  /** While these and the topology stay the same, not even the hash is computed again. */
  definition: Definition;
  lookup: CertificateLookup;
  topology: string;
  layoutKey: string;
  layout: Layout;
  sharedHash: number;
  sites: Map<string, Site>;
}

/** `deliver` announces each change of a certificate. This poll finds a write whose response was lost, ms. */
const certificatesPollMs = 60_000;

export function viewOf(definitions: Definition[], members: NodeInfo[], epoch: number): View {
  const facts = members.map((node) => [
    node.nodeId,
    node.address,
    node.role,
    node.labels,
    node.proxy,
    readsPortRules(node),
  ]);
  const byName = new Map(definitions.map((one) => [one.name, one]));
  return {
    epoch,
    definitions: byName,
    members,
    topology: createHash('sha256').update(JSON.stringify(facts)).digest('hex'),
  };
}

export class WantedSites {
  /** Only `load` sets it. The arguments of `tend` may be older than a deployment that has begun since. */
  latest: View = viewOf([], [], 0);
  private lookup: CertificateLookup = () => ({});
  private loadedAtMs = Number.NEGATIVE_INFINITY;
  private readonly plans = new Map<string, Plan>();
  private readonly deps: SitesDeps;

  constructor(deps: SitesDeps) {
    this.deps = deps;
  }

  /** Throws ClusterError. */
  async load(epoch: number): Promise<void> {
    const { deps } = this;
    const [definitions, members] = await Promise.all([deps.definitions(), readMembers(deps)]);
    // They are read afterwards, so that a name that has just moved has its certificate.
    this.lookup = await deps.certificates.read();
    this.latest = viewOf(definitions, members, epoch);
    this.loadedAtMs = deps.clock.nowMs();
  }

  isOutdated(epoch: number): boolean {
    return this.latest.epoch !== epoch || this.deps.clock.nowMs() - this.loadedAtMs >= certificatesPollMs;
  }

  /** Gathers the facts for `chooseSite`. */
  ofService(service: string, view: View): ServiceSites {
    const definition = view.definitions.get(service) ?? newDefinition(service, '', null);
    const sites = needsSite(definition) ? this.planOf(definition, view).sites : null;
    const { access } = gateOf(definition);
    const portRule = portRuleOf(definition, view.members);
    return {
      definition,
      sites,
      portRule,
      hasAccess: access !== undefined,
      generation: generationOfEpoch(view.epoch),
    };
  }

  /** Chooses by the latest view. */
  choose(service: string, node: NodeInfo): SiteChoice {
    return chooseSite(this.ofService(service, this.latest), node);
  }

  /** Returns the domains that need a certificate. */
  domains(served: Definition[], view: View): WantedDomain[] {
    return served.flatMap((definition) => {
      const { layout } = this.planOf(definition, view);
      const hosts = view.members.filter(({ nodeId }) => layout.has(nodeId));
      const domains = hosts.some(servesHttps) ? publicNames(domainsOf(definition)) : [];
      return domains.map((domain) => ({ domain, service: definition.name, hosts }));
    });
  }

  isPlanned(service: string): boolean {
    return this.plans.has(service);
  }

  isEmpty(): boolean {
    return this.plans.size === 0;
  }

  keepOnly(served: Definition[]): void {
    for (const name of this.plans.keys()) if (!served.some((one) => one.name === name)) this.plans.delete(name);
  }

  private planOf(definition: Definition, { members, topology }: View): Plan {
    const { lookup } = this;
    const known = this.plans.get(definition.name);
    if (known?.definition === definition && known.lookup === lookup && known.topology === topology) return known;
    const shared = sharedOf(definition, lookup, members);
    const layoutKey = layoutKeyOf(definition);
    const fits = (one: Plan): boolean => one.topology === topology && one.layoutKey === layoutKey;
    if (known !== undefined && fits(known) && known.sharedHash === shared.hash)
      return Object.assign(known, { definition, lookup });
    const layout = [...this.plans.values()].find(fits)?.layout ?? layoutOf(definition, members);
    const sites = sitesOf(layout, shared);
    const plan = { definition, lookup, topology, layoutKey, layout, sharedHash: shared.hash, sites };
    this.plans.set(definition.name, plan);
    return plan;
  }
}
