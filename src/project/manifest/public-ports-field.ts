/** The manifest's `publicPorts`. It keeps ports open in the host's firewall, and publishes those of an image's own network. */
import { defaultProxySettings } from '../../ports/proxy.ts';
import type { NetworkSpec, PortPair, ServiceSpec } from '../../ports/services.ts';
import { loopbackPortOf } from '../../release/parts.ts';
import { publicPortsMax, specRanges } from '../../release/service-spec.ts';
import { type Field, inside, listOf, type Place, refuse, wholeNumber } from './field-types.ts';
import { hasImagePort } from './image-network.ts';

type Written = Record<string, unknown>;

const anyPort = wholeNumber(specRanges.port);
const readQuietly = (value: unknown): number | undefined => anyPort.read(value, { path: [], problems: [] });

const textOf = ({ host, image }: PortPair): string => (host === image ? `${host}` : `${host}:${image}`);

function expectedEntry(value: unknown): string {
  const text = typeof value === 'string' ? value : '';
  if (/\/udp$/i.test(text))
    return "a TCP port from 1 to 65535; UDP is open on the host's network, and closed with `image.port`";
  if (/^\d+(:\d+)?\/tcp$/i.test(text)) return `it without the protocol: ${text.slice(0, -4)}`;
  if (/[.\]]/.test(text))
    return 'ports without an address, such as 2222:22; a public port is open on all addresses of the host';
  return "a port from 1 to 65535, or the host's port and the image's without a space, such as 2222:22";
}

const entry: Field<PortPair> = {
  schema: { anyOf: [anyPort.schema, { type: 'string', pattern: '^\\d+:\\d+$' }] },
  read(value, at) {
    const ports = (typeof value === 'string' ? value.split(':') : [value]).map(readQuietly);
    const [host, image] = [ports[0], ports.at(-1)];
    if (host === undefined || image === undefined || ports.length > 2) return refuse(value, at, expectedEntry(value));
    return { host, image };
  },
};

const entries = listOf(entry);

/** `[]` differs from a missing field: it confirms that a port of the running service is closed. */
export const publicPorts: Field<PortPair[]> = {
  schema: entries.schema,
  read(value, at) {
    const read = entries.read(value, at);
    if (read === undefined) return undefined;
    const pairs = [...new Map(read.map((pair) => [textOf(pair), pair])).values()];
    if (pairs.length > publicPortsMax) return refuse(value, at, `at most ${publicPortsMax} ports`);
    const repeated = pairs.find((pair) => pairs.some((other) => other !== pair && other.host === pair.host));
    if (repeated) return refuse(value, at, `each port of the host once, but ${repeated.host} is repeated`);
    return pairs.sort((one, two) => one.host - two.host);
  },
};

interface Fields {
  publicPorts?: PortPair[];
  port?: number;
  overlap?: boolean;
  image?: { network?: NetworkSpec | undefined };
}

const { http, https, peer } = defaultProxySettings;
const proxyPorts = [http, https, peer].flatMap((address) => (address ? loopbackPortOf(address) : []));

/** Returns what to write instead, or null if the image's network can publish the pair. */
function objectionTo({ host, image }: PortPair, { port, image: settings }: Fields, written: Written): string | null {
  if (host === port) return `another port of the host, because the top-level \`port\` has ${port}`;
  if (written.domain && proxyPorts.includes(host)) return `another port of the host, because the proxy has ${host}`;
  if (settings?.network?.hostPorts?.includes(image))
    return `another port of the image, because \`image.hostPorts\` has ${image}`;
  return null;
}

/** Checks the field against the others. `written` has the `domain` that stands for `internal`. */
export function resolvePublicPorts(
  fields: Fields,
  written: Written,
  top: Place,
  hasWeb: boolean,
): Pick<ServiceSpec, 'publicPorts' | 'publishedPorts'> {
  const { publicPorts: pairs, port } = fields;
  if (pairs === undefined) return {};
  const at = inside(top, 'publicPorts');
  const ofFirewall = written.domain ? { publicPorts: pairs.map(({ host }) => host) } : {};
  if (!hasImagePort(written)) {
    const mapped = pairs.find(({ host, image }) => host !== image);
    if (mapped)
      refuse(
        textOf(mapped),
        at,
        "`port` under `image` as well; only an image's own network can change a port's number",
      );
    else if (!written.domain)
      refuse(written.publicPorts, at, '`domain` or `internal` as well; without them, every port is public');
    return ofFirewall;
  }
  // The top-level `port` leads to `image.port` already.
  const isMain = ({ host, image }: PortPair): boolean =>
    host === port && [port, fields.image?.network?.port].includes(image);
  const publishedPorts = pairs.filter((pair) => !isMain(pair));
  if (publishedPorts.length === 0) return ofFirewall;
  for (const pair of publishedPorts) {
    const objection = objectionTo(pair, fields, written);
    if (objection !== null) refuse(textOf(pair), at, objection);
  }
  if (fields.overlap && written.domain && port === undefined)
    refuse(
      written.overlap,
      inside(top, 'overlap'),
      'either this line or `publicPorts`, because only one release can have a port',
    );
  if (!hasWeb) refuse(written.publicPorts, at, '`web` in `processes` as well, because these ports lead to it');
  return { ...ofFirewall, publishedPorts };
}
