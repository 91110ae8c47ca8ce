/** Keeps a domain with one service. Each transaction that gives a definition a new domain compares and writes one key. */
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import type { Compare, Op, Store } from '../../ports/store.ts';
import { createDefinitionReader, type Definition, findRelease } from '../model/definition.ts';
import { haveSameNames, namesOfRelease, ownerOf, refuseTaken, withNames } from './rules.ts';

/** Parts of the transaction that writes the definition. */
interface Claim {
  compares: Compare[];
  ops: Op[];
}

const noClaim: Claim = { compares: [], ops: [] };

async function readOthers(store: Store, service: string): Promise<Claim & { others: Definition[] }> {
  // The key is read first, so that it has changed if these definitions lack a claim.
  const { modRevision = 0 } = (await store.get(keys.domainClaims)) ?? {};
  const others = (await createDefinitionReader(store)()).filter(({ name }) => name !== service);
  const ops = [{ put: keys.domainClaims, value: JSON.stringify(service) }];
  return { others, compares: [{ key: keys.domainClaims, modRevision }], ops };
}

/** For the beginning of a deployment. Throws ClusterError 'refused' if another service has taken a domain since the plan. */
export async function claimDomains(
  store: Store,
  service: string,
  definition: Definition | null,
  domains: string[] = [],
): Promise<Claim> {
  const added = domains.filter((domain) => !definition?.domains?.includes(domain));
  if (added.length === 0) return noClaim;
  const { others, ...claim } = await readOthers(store, service);
  const [taken] = refuseTaken(added, others);
  if (taken === undefined) return claim;
  const { seen, wanted, next } = taken;
  throw new ClusterError('refused', `${service} cannot be deployed: ${seen}`, { seen, wanted, next });
}

/**
 * For a definition that takes over the release on its hosts. If that release was deployed after the definition was
 * stored, it brings its domains, except those of other services. A rollback to an older one has changed no domain.
 * Workers alone cannot vouch for a domain, because they would get its certificate (P9).
 */
export async function followDomains(
  store: Store,
  before: Definition,
  after: Definition,
): Promise<Claim & { definition: Definition }> {
  const older = before.releases.slice(1).map(({ version }) => version.buildHash);
  const isNewer = ![before.current, ...older].includes(after.current);
  const release = findRelease(after, after.current);
  const { domain = [], redirect = [], ...gate } = release?.settings ?? {};
  if (!isNewer || release?.fromWorkers || haveSameNames(namesOfRelease({ ...gate, domain, redirect }), before))
    return { ...noClaim, definition: after };
  const { others, ...claim } = await readOthers(store, after.name);
  const isFree = (name: string): boolean => ownerOf(name, others) === undefined;
  const names = namesOfRelease({ ...gate, domain: domain.filter(isFree), redirect: redirect.filter(isFree) });
  return { ...claim, definition: withNames(before, after, names) };
}
