/** The services of a story of moves: their manifests, and their state at its start. */
import { keys } from '../../src/base/store-keys.ts';
import { pinnedTo } from '../../src/deploy/1-gather/data-hosts.ts';
import type { Placement } from '../../src/ports/services.ts';
import { type Flaw, pickAccess, pickParts, type Release, releaseFiles, timing } from '../services/applications.ts';
import { everywhere, provision } from '../services/story.ts';
import type { Host, World } from '../services/types.ts';
import type { SimMoves } from './moves.ts';

/** What all releases of a service have in common. */
export interface Manifest extends Pick<Release, 'parts' | 'access'> {
  name: string;
  uses?: Record<string, string>;
  /** Otherwise the leader keeps it on the host that has its data. */
  namesHost: boolean;
}

/** Behind the proxy, the second service calls the first. Otherwise it only shares the host. */
export function pickManifests({ random, features, services }: World): Manifest[] {
  return services.map((name, at) => ({
    name,
    parts: pickParts(random, features),
    access: features.domains ? pickAccess(random, name, { ...features, oneServer: true }) : {},
    ...(at > 0 && features.domains && { uses: { API_URL: services[0] ?? '' } }),
    namesHost: !features.domains || random.chance(0.5),
  }));
}

export function addRelease(world: World, manifest: Manifest, host: Host): Release {
  const { name, parts, access, uses, namesHost } = manifest;
  const version = `v${[...world.releases.values()].filter(({ spec }) => spec.name === name).length + 1}`;
  const hosts: Placement = namesHost ? { names: [host.id], roles: [] } : everywhere;
  const files = releaseFiles({
    ...{ name, version, hosts, atOnce: 1, soakMs: timing.soakMs, data: ['uploads'] },
    ...(world.features.jobs && { releaseCommand: ['migrate'] }),
    ...(uses && { uses }),
    ...parts,
    ...access,
  });
  const stopping = { slowToStop: world.random.chance(0.1), slowReplicas: world.random.chance(0.2) };
  const release = { ...files, parts, access, flaw: null, flawIn: 'web', onlyOn: null, ...stopping };
  world.releases.set(release.hash, release);
  world.trace.line(`${name} ${version} for [${hosts.names}]: ${JSON.stringify({ ...parts, ...access, uses })}`);
  return release;
}

/** Makes the committed release of the service fail on one host. */
export function spoilOn(world: World, service: string, { id }: Host): void {
  const release = world.release(world.definition(service)?.current ?? '');
  if (release.spec.run.length === 0) return;
  release.flaw = world.random.pick<Flaw>(['crashes', 'never listens']);
  release.onlyOn = id;
  world.trace.line(`${service} ${release.spec.version}: ${release.flaw} on ${id}`);
}

/** Every host has the label that single processes may ask for. */
export function provisionOn({ world, data }: SimMoves, manifests: Manifest[], host: Host): void {
  const { store } = world;
  store.put(keys.notices.state, JSON.stringify({ next: 1, update: { id: '', after: 0, ended: true }, told: {} }));
  for (const { id } of world.hosts) {
    store.put(keys.member(id), '{}');
    store.put(keys.labelsOf(id), JSON.stringify({ tier: 'jobs' }));
  }
  for (const manifest of manifests) {
    const previous = addRelease(world, manifest, host);
    const current = addRelease(world, manifest, host);
    provision(world, previous, current, { ...(!manifest.namesHost && { hosts: pinnedTo([host.id]) }) });
    data.provision(host.instance(manifest.name));
  }
}
