/** Decides who reaches the ports of an image. A port that the project keeps private stays private. */
import { commented, type Section } from '../proposal-yaml.ts';
import { accessSection } from '../propose-access.ts';
import { listText, type Statements } from './image-statement.ts';

interface AccessInput extends Pick<Statements, 'statements' | 'unreadFile'> {
  service: string;
  domain: string[];
  /** Why strangers must not reach it. */
  exposure: string | undefined;
  /** The port on which the image serves HTTP. */
  port: number;
  /** The entries of its EXPOSE, such as 22 or 53/udp. */
  exposed: string[];
}

/** The host's proxy needs ports 80 and 443 as soon as any service has a domain, and its own ssh has 22. */
function publicPortFor(port: number): number {
  if (port === 22) return 2222;
  return port < 1024 ? 8000 + port : port;
}

/** PHP's images expose it. It has no login, and runs any file that its client names. */
const fastCgiPort = 9000;

/** Suggests a line only for a port that the project does not keep private. */
function notesOnClosedPorts(input: AccessInput): string[] {
  const { port, exposed, statements } = input;
  const stated = statements.flatMap(({ ports }) => ports.map(String));
  const entries = [...exposed, ...stated].map((entry) => entry.toLowerCase().replace(/\/tcp$/, ''));
  const closed = [...new Set(entries)].filter((entry) => /^\d/.test(entry) && entry !== String(port));
  if (closed.length === 0) return [];
  const fact = `The proposal leaves the image's ${closed.length > 1 ? 'ports' : 'port'} ${listText(closed)} closed.`;
  const tcp = closed.filter((entry) => !entry.includes('/')).map((entry) => Number.parseInt(entry, 10));
  if (tcp.length === 0) return [`${fact} UDP needs the host's network: write \`port: false\` under \`image\`.`];
  const suitable = tcp.filter((one) => one !== fastCgiPort && findPrivacy({ ...input, port: one }) === undefined);
  const example = suitable.find((one) => one === 22 || one === 2222) ?? suitable[0];
  if (example === undefined) return [fact];
  const line = `\`publicPorts: [${publicPortFor(example)}:${example}]\``;
  return [`${fact} If other machines need a TCP port, write a line such as ${line}, with the host's port first.`];
}

/** Returns why the port counts as private, or undefined. */
function findPrivacy({ port, statements: [statement], unreadFile }: AccessInput): string | undefined {
  if (statement === undefined) return unreadFile && `${unreadFile} may keep other machines from port ${port}`;
  const isPublic = statement.publicPorts === 'all' || statement.publicPorts.includes(port);
  return isPublic ? undefined : `${statement.file} does not open port ${port} to other machines`;
}

function mainPortSection(input: AccessInput): Section {
  const { service, domain, exposure, port } = input;
  // A host publishes an image's top-level `port` on all addresses.
  if (domain.length > 0 || exposure !== undefined)
    return accessSection({ service, domain, exposure, loopbackPort: undefined });
  const reason = findPrivacy(input);
  if (reason !== undefined) {
    const note = `${reason}, so the proposal keeps them out. To publish it, replace \`internal\` with a \`domain\`, or with \`port: ${publicPortFor(port)}\`.`;
    return { fields: { internal: commented(true, reason) }, notes: [note] };
  }
  const note = `Other machines reach the image on port ${publicPortFor(port)} of its hosts, without HTTPS.`;
  return { fields: { port: publicPortFor(port) }, notes: [note] };
}

export function findImageAccess(input: AccessInput): Section & { isBehindProxy: boolean } {
  const { fields, notes } = mainPortSection(input);
  const isBehindProxy = fields.port === undefined;
  return { fields, notes: [...notes, ...notesOnClosedPorts(input)], isBehindProxy };
}
