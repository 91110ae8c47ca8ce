/** What an image with `image.port` and its host can reach of each other (design/images.md#its-own-network). */
import { lstatSync, readFileSync, readlinkSync } from 'node:fs';
import { join } from 'node:path';
import { orElse } from '../base/files.ts';
import type { PortPair, ServiceSpec } from '../ports/services.ts';
import { loopbackAddressOf, loopbackPortOf, publicNames } from '../release/parts.ts';
import { type Accesses, databaseAddress } from './database-access.ts';

/** A port on the image's loopback that leads to the same address on the host. */
export interface Passage {
  address: string;
  port: number;
  hostPort: number;
}

/** The network of one command. It has no secret, because it travels as an argument. */
export interface NetworkPlan {
  /** Starts network/keeper.ts. */
  keeper: string[];
  /** `image.port`. */
  port: number;
  /** The port on the host's loopback that leads to `port`. */
  door: number | null;
  /** They are open on all addresses of the host. */
  published: PortPair[];
  /** `dev up` has these on the host's loopback instead. Of its nodes, the first one gets each port. */
  furtherDoors: PortPair[];
  passages: Passage[];
  /** A copy of the service reaches neither other machines nor name servers. A probe waits to see that pasta lasts. */
  reach: 'outside' | 'copy' | 'probe';
  /** The service's own. */
  domains: string[];
}

export interface NetworkInput
  extends Pick<NetworkPlan, 'keeper'>,
    Partial<Pick<NetworkPlan, 'door' | 'published' | 'furtherDoors'>> {
  access: Accesses;
  /** Where the host's proxy listens for HTTP. Default: port 80. */
  proxyHttp?: string | undefined;
  /** In addition to `image.hostPorts`. */
  furtherPorts?: number[];
  /** Default: 'outside'. */
  reach?: NetworkPlan['reach'];
}

/** As `ps` shows it. The kernel keeps the first 15 characters as the command's name. */
export const keeperName = 'claudecluster-network';

export const pastaProgram = '/usr/bin/pasta';
/** Debian's builds print no version, so a text in the program tells its age. False if pasta is missing. */
export const pastaLacks = (text: string): boolean => orElse(() => !readFileSync(pastaProgram).includes(text), false);
/**
 * Whether it is from before February 2025, as in Debian 12 and Ubuntu 24.04. It then damages what arrives after the image
 * has closed its sending side. This option came in the same month as the repair.
 */
export const hasOldPasta = (): boolean => pastaLacks('repair-path');
/** The keeper of a probe prints it, and the probe passes it on. */
export const bypassWorks = 'TCP bypasses pasta';
/** A change of these may keep pasta from starting. */
export const pastaFiles = [
  pastaProgram,
  '/dev/net/tun',
  ...['usr.bin.pasta', 'usr.bin.passt', 'abstractions/pasta'].map((name) => `/etc/apparmor.d/${name}`),
];

/**
 * The keeper of an installed host. V8's flags keep its heap small, and leave it one optimizing compiler, on the main
 * thread. Under many new connections they save about 7 MB. They cost 15 ms at the start, because Node.js then compiles
 * its own modules.
 */
export const packagedKeeper = (packageDir: string): string[] => [
  join(packageDir, 'node'),
  '--v8-pool-size=1',
  '--max-semi-space-size=1',
  '--optimize-for-size',
  '--no-maglev',
  '--no-concurrent-recompilation',
  join(packageDir, 'image-network.js'),
];

/** The image itself may listen on port 80, which is the proxy's on the host. */
function targetPortIn({ network, publishedPorts = [] }: ServiceSpec): number {
  const taken = [network?.port, ...(network?.hostPorts ?? []), ...publishedPorts.map(({ image }) => image)];
  let free = 7080;
  while (taken.includes(free)) free += 1;
  return free;
}

/** The URLs of `uses`, as the image sees them. */
export function innerTargetVariables(spec: ServiceSpec): Record<string, string> {
  const { uses = {} } = spec;
  const urlOf = (service: string): string => `http://${loopbackAddressOf(service)}:${targetPortIn(spec)}`;
  return Object.fromEntries(Object.entries(uses).map(([variable, service]) => [variable, urlOf(service)]));
}

/** The public ports that lead into the network of `web`. A held socket already belongs to the host's network. */
export const publishedPortsOf = ({ port, socket, network, publishedPorts = [] }: ServiceSpec): PortPair[] =>
  port === null || socket || network === undefined
    ? publishedPorts
    : [{ host: port, image: network.port }, ...publishedPorts];

/** Returns undefined for a release that shares the host's network. */
export function planNetwork(spec: ServiceSpec, input: NetworkInput): NetworkPlan | undefined {
  const { network, uses = {}, domain } = spec;
  if (network === undefined) return undefined;
  const {
    keeper,
    access,
    door = null,
    published = [],
    furtherDoors = [],
    proxyHttp = ':80',
    furtherPorts = [],
  } = input;
  const { reach = 'outside' } = input;
  const ofDatabases = Object.values(access).flatMap((one) => (one ? [one.port] : []));
  const ofHost = reach === 'outside' ? [...(network.hostPorts ?? []), ...furtherPorts] : [];
  const targets = reach === 'outside' ? [...new Set(Object.values(uses))] : [];
  const passages = [
    ...[...new Set([...ofDatabases, ...ofHost])].map((port) => ({ address: databaseAddress, port, hostPort: port })),
    ...targets.map((service) => ({
      address: loopbackAddressOf(service),
      port: targetPortIn(spec),
      hostPort: loopbackPortOf(proxyHttp),
    })),
  ];
  return { keeper, port: network.port, door, published, furtherDoors, passages, reach, domains: publicNames(domain) };
}

/**
 * Whether the proxy reaches `web` through a port that the host assigns. pasta accepts every connection to a published
 * port, so the proxy could not tell there whether the image listens.
 */
export const hasAssignedPort = (spec: Pick<ServiceSpec, 'port' | 'domain' | 'network' | 'socket'>): boolean =>
  spec.domain !== undefined && (spec.port === null || (spec.network !== undefined && !spec.socket));

/** The ports that the keeper opens on the image's loopback, apart from those of the service's databases. */
export const keepersPorts = (spec: ServiceSpec): number[] => [
  53,
  targetPortIn(spec),
  ...(spec.network?.hostPorts ?? []),
];

/** A link to the name of the release whose pasta has last failed. It is no part of the service's data. */
export const lossMarkOf = (state: string): string => join(state, '.claudecluster-network');

/** The checks and the restarts that a loss can spoil are over after this time. */
const lossCountsMs = 120_000;

/** Whether pasta has just failed for a process of this release. Never throws. */
export function hasLostNetwork(state: string, release: string): boolean {
  const mark = lossMarkOf(state);
  const isRecent = (): boolean => Math.abs(Date.now() - lstatSync(mark).mtimeMs) < lossCountsMs;
  return orElse(() => readlinkSync(mark) === release && isRecent(), false);
}
