/** The manifest's `image.port` and `image.hostPorts`, which give each process of an image its own network. */
import { isRecord } from '../../base/strict-fields.ts';
import type { NetworkSpec } from '../../ports/services.ts';
import { hostPortsMax, specRanges } from '../../release/service-spec.ts';
import {
  described,
  type Field,
  inside,
  listOf,
  orEmpty,
  type Place,
  refuse,
  wholeNumber,
  yesOrNo,
} from './field-types.ts';

type Written = Record<string, unknown>;

const anyPort = wholeNumber(specRanges.port);
const readQuietly = (value: unknown): number | undefined => anyPort.read(value, { path: [], problems: [] });

/** Docker's forms of a port: 80/tcp, 8080:80 and 127.0.0.1:8080:80. */
function readDockerForm(value: unknown): { outer: number | undefined; inner: number; isUdp: boolean } | undefined {
  const parts = typeof value === 'string' ? /^(?:(?:.*:)?([^:]*):)?(\d+)(?:\/(tcp|udp))?$/i.exec(value.trim()) : null;
  const inner = readQuietly(parts?.[2]);
  if (inner === undefined) return undefined;
  return { outer: readQuietly(parts?.[1]), inner, isUdp: parts?.[3]?.toLowerCase() === 'udp' };
}

/** Returns what to write instead of a value of `image.port` that is no port. */
function expectedPort(value: unknown): string {
  if (Array.isArray(value))
    return 'one port, such as 80; list further ones at the top level, as in `publicPorts: [2222:22]`';
  const form = readDockerForm(value);
  if (form === undefined) return 'the port on which the image listens, a whole number from 1 to 65535';
  if (form.isUdp) return "a TCP port; an image that serves UDP needs the host's network, so write `port: false`";
  if (form.outer === undefined) return `only the number: \`port: ${form.inner}\``;
  return `only the image's own port: \`port: ${form.inner}\`; at the top level, write a \`domain\` or the host's \`port: ${form.outer}\``;
}

function expectedHostPort(value: unknown): string {
  const form = readDockerForm(value);
  if (form === undefined) return "a port on the host's loopback, a whole number from 1 to 65535";
  if (form.isUdp) return 'a TCP port';
  if (form.outer === undefined) return `only the number: ${form.inner}`;
  return 'one number for each port of the host that the image connects to; `port` and `publicPorts` at the top level publish the image';
}

const portField = (expected: (value: unknown) => string): Field<number> => ({
  schema: anyPort.schema,
  read: (value, at) => readQuietly(value) ?? refuse(value, at, expected(value)),
});

const hostPort = portField(expectedHostPort);
const hostPortList = listOf(hostPort);

const imagePort = portField(expectedPort);
const isOff = (value: unknown): boolean => yesOrNo.read(value, { path: [], problems: [] }) === false;

const portOrOff: Field<number | false> = {
  schema: { anyOf: [imagePort.schema, { enum: [false, 'false', 'no'] }] },
  read: (value, at) => (isOff(value) ? false : imagePort.read(value, at)),
};

const hostPorts: Field<number[]> = {
  schema: {
    anyOf: [
      { type: 'array', items: hostPort.schema, maxItems: hostPortsMax, uniqueItems: true },
      hostPort.schema,
      { type: 'string', pattern: ',' },
    ],
  },
  read(value, at) {
    const ports = hostPortList.read(value, at);
    if (ports === undefined) return undefined;
    if (ports.length > hostPortsMax) return refuse(value, at, `at most ${hostPortsMax} ports`);
    const typed = String(value).split(',').map(Number);
    const repeated = typed.find((port, index) => typed.indexOf(port) !== index);
    if (repeated !== undefined) return refuse(value, at, `each port once, but ${repeated} is repeated`);
    return ports.toSorted((one, other) => one - other);
  },
};

export const networkFields = {
  port: described(
    'The image listens on this port, and gets it as PORT. Each process then has a network of its own. false shares that of the host.',
    portOrOff,
  ),
  hostPorts: described("Further ports on the host's loopback that the image may connect to.", orEmpty(hostPorts)),
};

/** `written` has the settings of `image` as typed, and `at` is their place. */
export function resolveNetwork(
  { port, hostPorts = [] }: { port?: number | false; hostPorts?: number[] },
  written: Written,
  at: Place,
): NetworkSpec | undefined {
  const place = inside(at, 'hostPorts');
  if (hostPorts.length > 0 && (!('port' in written) || port === false))
    refuse(
      written.hostPorts,
      place,
      "the image's own `port` under `image` as well; on the host's network, it reaches every port",
    );
  if (port === undefined || port === false) return undefined;
  if (hostPorts.includes(port))
    refuse(written.hostPorts, place, `a list without ${port}, because the image itself listens there (\`image.port\`)`);
  return { port, ...(hostPorts.length > 0 && { hostPorts }) };
}

/** Whether the manifest as typed has a port as `image.port`, valid or not. */
export const hasImagePort = (written: Written): written is Written & { image: Written } =>
  isRecord(written.image) && 'port' in written.image && !isOff(written.image.port);
