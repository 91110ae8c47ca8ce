/** Keeps a domain with one service. Each transaction that gives a definition a new domain compares and writes one key. */
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import type { Deployment, DomainMove } from '../../ports/deployment.ts';
import type { Compare, Op, Store } from '../../ports/store.ts';
import {
  createDefinitionReader,
  type Definition,
  definitionOp,
  findRelease,
  readDefinition,
} from '../model/definition.ts';
import { readRecord, recordOp } from './certificates/stored.ts';
import { afterMoves } from './move.ts';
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
  { domains = [], moves = [] }: Pick<Deployment, 'domains' | 'moves'>,
): Promise<Claim> {
  const added = domains.filter((domain) => !definition?.domains?.includes(domain));
  if (added.length === 0) return noClaim;
  const { others, ...claim } = await readOthers(store, service);
  const [taken] = refuseTaken(
    added,
    others.map((one) => afterMoves(one, moves)),
  );
  if (taken === undefined) return claim;
  const { seen, wanted, next } = taken;
  throw new ClusterError('refused', `${service} cannot be deployed: ${seen}`, { seen, wanted, next });
}

/**
 * For the successful end of a deployment: the former owners lose the names, and `taker` gets their certificates. The old
 * records stay and expire as unused. Without them, a round that has read the old definitions would order new ones.
 */
export async function moveDomains(
  store: Store,
  taker: Definition,
  moves: DomainMove[] = [],
): Promise<Claim & { definition: Definition }> {
  const { compares, ops }: Claim = { compares: [], ops: [] };
  const targets = new Set(taker.formerTargets);
  for (const { from, domains } of moves) {
    const { definition: owner, unchanged } = await readDefinition(store, from);
    compares.push(unchanged);
    if (owner !== null) ops.push(definitionOp(afterMoves(owner, moves)));
    for (const domain of domains) {
      if (owner?.formerTargets?.includes(domain) || (owner?.redirects && owner.domains?.[0] === domain))
        targets.add(domain);
      const { record, unchanged } = await readRecord(store, from, domain);
      compares.push(unchanged);
      if (record.certificate === undefined) continue;
      const certificate = { ...record.certificate, sealedFor: record.certificate.sealedFor ?? from };
      // The key of an open order is bound to the former owner.
      ops.push(recordOp({ ...record, service: taker.name, certificate, order: undefined }));
    }
  }
  return { compares, ops, definition: targets.size === 0 ? taker : { ...taker, formerTargets: [...targets] } };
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
  const { domain = [], redirect = [], ...settings } = release?.settings ?? {};
  // A release without `publicPorts` has closed them all, or has left them as they were.
  const gate = { ...(before.publicPorts && { publicPorts: [] }), ...settings };
  if (!isNewer || release?.fromWorkers || haveSameNames(namesOfRelease({ ...gate, domain, redirect }), before))
    return { ...noClaim, definition: after };
  const { others, ...claim } = await readOthers(store, after.name);
  const isFree = (name: string): boolean => ownerOf(name, others) === undefined;
  const names = namesOfRelease({ ...gate, domain: domain.filter(isFree), redirect: redirect.filter(isFree) });
  return { ...claim, definition: withNames(before, after, names) };
}
