/** Gathers all that the plan needs: the hosts, the cluster that they belong to, and what this computer has saved. */
import { X509Certificate } from 'node:crypto';
import { basename } from 'node:path';
import pMap from 'p-map';
import { z } from 'zod';
import { loadTls } from '../../api/tls.ts';
import { isUnsupportedVersion, upgradeThroughError } from '../../base/previous-release.ts';
import { savedClusterNames } from '../../client/cluster-directory.ts';
import { type Context, withSession } from '../../client/context.ts';
import { listSavedClusters, type SavedCluster } from '../../client/saved-clusters.ts';
import { loadClientConfig } from '../../config/client.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { Labels, Placement } from '../../ports/services.ts';
import { findManifest, parseVariants, readManifestFile, type Variant } from '../../project/manifest/manifest.ts';
import { proposeBuild } from '../../project/proposals/propose-build.ts';
import { specPatterns } from '../../release/service-spec.ts';
import { enginesOf, packagesOf } from '../../services/databases.ts';
import { nodeIdOf } from '../host/host-check.ts';
import type { HostFacts } from './host-facts.ts';
import { concurrency } from './probe.ts';
import { retirementFile } from './retirement-mark.ts';
import { askHost, type RootShell } from './root-shell.ts';

const role = z.enum(['voter', 'worker']);
const labels = z.record(z.string(), z.string());
const release = z.object({ version: z.string(), buildHash: z.string() });

/** The part of `status --json` that setup uses. */
export const statusSchema = z.object({
  nodes: z.array(
    z.object({
      nodeId: z.string(),
      role,
      status: z.string(),
      address: z.string(),
      publicAddresses: z.array(z.string()).optional(),
      release: release.nullable(),
      healthy: z.boolean(),
      reasons: z.array(z.string()),
    }),
  ),
  update: z.object({ id: z.string(), kind: z.string().optional(), state: z.string(), target: release }).nullable(),
});
export type StatusView = z.infer<typeof statusSchema>;
export type NodeView = StatusView['nodes'][number];

const servicesSchema = z.object({
  services: z.array(
    z.object({
      name: z.string(),
      release: z.object({}).nullable(),
      stopped: z.boolean(),
      urls: z.array(z.string()).default([]),
      data: z
        .object({
          hosts: z.array(z.string()),
          pinned: z.boolean(),
          database: z.string().optional(),
          redis: z.boolean().optional(),
        })
        .optional(),
      nodes: z.array(
        z.object({ nodeId: z.string(), adopted: z.object({}).optional(), unplaced: z.object({}).optional() }),
      ),
      hosts: z.object({ names: z.array(z.string()), roles: z.array(role), labels: z.array(labels).default([]) }),
      packages: z.array(z.string().regex(specPatterns.debianPackage)).default([]),
    }),
  ),
});
export type ListedService = z.infer<typeof servicesSchema>['services'][number];
const labelsSchema = z.object({ nodes: z.array(z.object({ nodeId: z.string(), labels: labels.nullable() })) });

/** The hosts of a service, and the Debian packages that it needs there. */
export interface Need {
  hosts: Placement;
  packages: string[];
  /** The packages that come from `database` and `redis`. Otherwise they mean Debian's own server. Default: none. */
  ofDatabases?: string[];
}

export interface Problem {
  /** A destination for ssh. Null if it concerns no single host. */
  host: string | null;
  seen: string;
  next: string;
}

export interface Survey {
  /** The name under which the cluster is or will be saved. */
  name: string;
  /** Only the selection or the manifest says that the hosts belong to this cluster. */
  isAssumed: boolean;
  /** The ID that a new cluster must have. Default: a generated one. */
  clusterId?: string | undefined;
  /** A saved cluster of this name has no node left on its hosts. */
  replacesSaved: boolean;
  saved: (Pick<SavedCluster, 'addresses' | 'ssh' | 'hosts' | 'until'> & { isRejected: boolean }) | null;
  /** Null if there is none yet. */
  cluster: (StatusView & { labels: Record<string, Labels> }) | null;
  hosts: HostFacts[];
  needs: Need[];
  /** Those of the cluster. Default: none. */
  services?: ListedService[];
  problems: Problem[];
  notes: string[];
}

export interface Hosts {
  /** Throws ClusterError. */
  facts(destination: string): Promise<HostFacts>;
  /** For a host whose facts were read. */
  shell(destination: string): RootShell;
}

/**
 * Throws ClusterError 'usage' without any host, 'config' for an invalid manifest, and 'refused' for hosts that are too
 * old to upgrade. The rest are `problems`.
 */
export async function survey(
  ctx: Context,
  access: Hosts,
  named: string[],
  given: { name?: string; clusterId?: string },
): Promise<Survey> {
  const { name: givenName, clusterId: lostId } = given;
  const variants = readVariants(ctx.cwd);
  if (named.length === 0 && givenName === undefined) refuseAmbiguity(ctx, variants);
  const all = listSavedClusters(ctx.env);
  const wantedName = givenName ?? variants[0]?.cluster;
  const meant = all.find((one) => {
    if (lostId !== undefined && givenName === undefined) return one.clusterId === lostId;
    return wantedName === undefined ? one.selected : one.name === wantedName;
  });
  if (named.length === 0 && Object.keys(meant?.hosts ?? {}).length === 0) throw noHosts(meant?.name ?? wantedName);

  const { hosts, problems } = await readNamed(access, named);
  const namedId = hosts.find(({ node }) => node !== null)?.node?.clusterId;
  const byId = all.find(({ clusterId }) => clusterId === namedId);
  const saved = namedId === undefined || meant?.clusterId === namedId || givenName !== undefined ? meant : byId;
  const clusterId = saved?.clusterId ?? namedId;
  const { more, notes } = await readSaved(access, saved, named, hosts);
  for (const { destination: host, node } of hosts.filter(({ node }) => node !== null && node.clusterId !== clusterId)) {
    const seen = `it is a node of another cluster, ${node?.clusterId}`;
    problems.push({ host, seen, next: 'omit it or change --name; to move it, first run there: claudecluster leave' });
  }
  const own = [...more, ...hosts].filter(({ node }) => node === null || node.clusterId === clusterId);
  const nodes = own.filter(({ node }) => node !== null);
  // Its servers were installed again. Any doubt keeps the file, which may be the only access to a cluster.
  const wereWiped = (one: SavedCluster): boolean =>
    Object.values(one.hosts).length > 0 &&
    Object.values(one.hosts).every((place) =>
      hosts.some(({ destination, node, retirement }) => destination === place && !node && !retirement),
    );
  const replacesSaved = saved !== undefined && nodes.length === 0 && (wereWiped(saved) || saved.clusterId === lostId);
  const current = replacesSaved ? undefined : saved;
  const name = saved?.name ?? givenName ?? freeName(ctx, wantedName, hosts[0]);
  const isRejected = current !== undefined && nodes.length > 0 && rejectsCertificate(ctx, current, nodes);
  // Only the rest of an interrupted run may find a cluster.
  if (lostId !== undefined && (current !== undefined || nodes.length > 0) && namedId !== lostId) {
    const seen = `--cluster-id creates a cluster, but ${name} exists`;
    problems.push({ host: null, seen, next: 'omit --cluster-id, or use a bare host and an unused --name' });
  }
  const found = nodes.length > 0 || current !== undefined ? await readCluster(access, nodes, name) : null;
  if (found !== null && 'problem' in found) problems.push(found.problem);
  const cluster = found !== null && 'cluster' in found ? found : null;
  // A saved host that the cluster has removed joins again only if it is named.
  const isMember = ({ node }: HostFacts): boolean =>
    cluster?.cluster.nodes.some((one) => one.nodeId === node?.nodeId) === true;
  const isRetired = (host: HostFacts): boolean =>
    host.retirement !== null && host.retirement.clusterId === clusterId && !isMember(host);
  const included = own.filter((host) => isMember(host) || !(more.includes(host) || isRetired(host)));
  const savedView = current === undefined ? null : { ...current, isRejected: await isRejected };
  // An old release may be the reason why the cluster cannot be read.
  refuseUnsupported(cluster === null ? own : included, cluster?.cluster.nodes ?? []);
  const ofServices = (cluster?.services ?? []).map((one) => ({ ...one, ofDatabases: packagesOf(enginesOf(one.data)) }));
  const needs = variants
    .filter((one) => (one.cluster ?? name) === name)
    .map(({ manifest }) => ({
      hosts: manifest.hosts,
      packages: manifest.packages ?? [],
      ofDatabases: packagesOf(enginesOf(manifest)),
    }));
  return {
    name,
    isAssumed: current !== undefined && namedId === undefined && named.length > 0 && givenName === undefined,
    clusterId: lostId,
    replacesSaved,
    saved: savedView,
    cluster: cluster?.cluster ?? null,
    hosts: found !== null && cluster === null ? [] : included,
    needs: [...needs, ...(variants.length === 0 ? proposedNeeds(ctx.cwd) : []), ...ofServices],
    services: cluster?.services ?? [],
    problems,
    notes: [...notes, ...(cluster === null ? [] : [...cluster.notes, ...hosts.filter(isRetired).map(retiredNote)])],
  };
}

/** An offline node that ssh does not reach may be lost, as after the recovery from an old backup. */
function refuseUnsupported(hosts: HostFacts[], nodes: NodeView[]): void {
  const unreached = nodes.filter(
    ({ nodeId, status }) =>
      !['offline', 'pending_approval'].includes(status) && !hosts.some(({ node }) => node?.nodeId === nodeId),
  );
  const versions = [
    ...hosts.flatMap(({ destination, package: installed, node }) => [
      { what: `${destination} has the package`, version: installed?.version },
      { what: `${destination} runs`, version: node?.release?.version },
    ]),
    ...unreached.map(({ nodeId, release }) => ({ what: `${nodeId} runs`, version: release?.version })),
  ];
  const unsupported = versions.filter(({ version = '' }) => isUnsupportedVersion(version));
  if (unsupported.length > 0)
    throw upgradeThroughError(unsupported.map(({ what, version }) => `${what} ${version}`).join('; '));
}

const retiredNote = ({ destination }: HostFacts): string =>
  `${destination} was retired from this cluster, and is left out. To add it again, first delete ${retirementFile} there.`;

/** A refusal of `deploy` names `setup` as its remedy, and that must not go to another cluster. */
function refuseAmbiguity({ env }: Context, variants: Variant[]): void {
  const differ = new Set(variants.map(({ cluster }) => cluster)).size > 1;
  if (!differ && !env.CLAUDECLUSTER_CONFIG) return;
  throw new ClusterError('usage', 'name the cluster or one of its hosts', {
    seen: differ
      ? "the manifest's environments use different clusters"
      : 'CLAUDECLUSTER_CONFIG is set, which setup does not use',
    next: 'claudecluster setup --name NAME; claudecluster clusters lists the names',
  });
}

function readVariants(dir: string): Variant[] {
  const file = findManifest(dir);
  return file === null ? [] : parseVariants(readManifestFile(file), basename(file));
}

/** Without a manifest, the first `deploy` proposes one. */
function proposedNeeds(dir: string): Need[] {
  const packages = proposeBuild(dir, { isUnattended: false })?.packages ?? [];
  return packages.length === 0 ? [] : [{ hosts: { names: [], roles: [] }, packages }];
}

const noHosts = (name: string | undefined): ClusterError =>
  new ClusterError(
    'usage',
    name === undefined ? 'name at least one host' : `no hosts are saved for the cluster ${name}`,
    {
      next: 'claudecluster setup root@203.0.113.7',
    },
  );

/** The manifest's name for the cluster, or else that of the first host. */
function freeName({ env }: Context, wanted: string | undefined, host: HostFacts | undefined): string {
  const taken = savedClusterNames(env);
  const base =
    wanted ??
    (nodeIdOf(host?.hostname ?? '')
      .slice(0, 50)
      .replace(/^-+|-+$/g, '') ||
      'cluster');
  let name = base;
  for (let number = 2; taken.includes(name); number++) name = `${base}-${number}`;
  return name;
}

const readAll = (access: Hosts, destinations: string[]): Promise<(HostFacts | ClusterError)[]> =>
  pMap(destinations, (one) => access.facts(one).catch((thrown: unknown) => asClusterError(thrown)), { concurrency });

const errorText = ({ message, detail }: ClusterError): string => [message, detail.seen].filter(Boolean).join('\n');

async function readNamed(access: Hosts, named: string[]): Promise<{ hosts: HostFacts[]; problems: Problem[] }> {
  const [hosts, problems]: [HostFacts[], Problem[]] = [[], []];
  for (const [at, found] of (await readAll(access, named)).entries()) {
    const host = named[at] ?? '';
    if (found instanceof ClusterError) {
      problems.push({ host, seen: errorText(found), next: found.detail.next ?? 'run setup again' });
      continue;
    }
    const same = hosts.find(({ machine }) => machine === found.machine);
    if (same === undefined) hosts.push(found);
    else problems.push({ host, seen: `it is the same machine as ${same.destination}`, next: 'name each host once' });
  }
  return { hosts, problems };
}

/** Reads the saved hosts that were not named. One that is down must not prevent its replacement. */
async function readSaved(
  access: Hosts,
  saved: SavedCluster | undefined,
  named: string[],
  known: HostFacts[],
): Promise<{ more: HostFacts[]; notes: string[] }> {
  const destinations = Object.entries(saved?.hosts ?? {}).flatMap(([nodeId, destination]) =>
    named.includes(destination) || known.some(({ node }) => node?.nodeId === nodeId) ? [] : destination,
  );
  const found = await readAll(access, destinations);
  return {
    more: found.flatMap((one) => (one instanceof ClusterError || one.node?.clusterId !== saved?.clusterId ? [] : one)),
    notes: found.flatMap((one) => (one instanceof ClusterError ? `A saved host is left out: ${errorText(one)}` : [])),
  };
}

/** The file may be revoked, or from before a recovery or a rotation. With another CA, no node even answers it. */
async function rejectsCertificate(ctx: Context, { file }: SavedCluster, nodes: HostFacts[]): Promise<boolean> {
  const trusted =
    String(loadTls(loadClientConfig(file).tls).ca).match(/-----BEGIN[\s\S]+?-----END CERTIFICATE-----/g) ?? [];
  const current = nodes.flatMap(({ node }) => (node?.role === 'voter' ? new X509Certificate(node.certificate) : []));
  if (!current.some((one) => trusted.some((ca) => one.verify(new X509Certificate(ca).publicKey)))) return true;
  return withSession(ctx, { config: file }, ({ control }) => control.status()).then(
    () => false,
    (thrown: unknown) => asClusterError(thrown).code === 'denied',
  );
}

async function readCluster(
  access: Hosts,
  nodes: HostFacts[],
  name: string,
): Promise<
  { cluster: NonNullable<Survey['cluster']>; services: ListedService[]; notes: string[] } | { problem: Problem }
> {
  const voters = nodes.filter(({ node }) => node?.role === 'voter');
  let problem: Problem = {
    host: null,
    seen: `no host that setup reaches is a voter of the cluster ${name}`,
    next: 'name one of its voters too; or create a separate cluster with --name NEW',
  };
  for (const { destination: host } of voters) {
    const shell = access.shell(host);
    const [status, listed, labelled] = await Promise.allSettled([
      askHost(shell, ['status'], statusSchema),
      askHost(shell, ['services', 'list'], servicesSchema),
      askHost(shell, ['nodes', 'list'], labelsSchema),
    ]);
    if (status.status === 'rejected') {
      const seen = `its cluster does not respond: ${errorText(asClusterError(status.reason))}`;
      problem = {
        host,
        seen,
        next: 'on its voters: systemctl enable --now claudecluster; journalctl -u claudecluster',
      };
      continue;
    }
    const byNode = labelled.status === 'fulfilled' ? labelled.value.nodes : [];
    const failure = listed.status === 'rejected' ? asClusterError(listed.reason) : null;
    return {
      cluster: { ...status.value, labels: Object.fromEntries(byNode.map((one) => [one.nodeId, one.labels ?? {}])) },
      services: listed.status === 'fulfilled' ? listed.value.services : [],
      notes:
        failure === null
          ? []
          : [
              `The running services are unknown. They may need packages, and start on a new host without data: ${failure.message}`,
            ],
    };
  }
  return { problem };
}
