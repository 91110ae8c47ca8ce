/** Finds the port on which the image of a Dockerfile serves HTTP. */
import { likelyHttpPort } from '../../../services/http-port.ts';
import { ifWorker } from '../../../services/image-advice.ts';
import { baseImageOf, expand, lastOf, type Stage, variablesOf, wordsOf } from '../../image/dockerfile.ts';
import type { Framework } from '../proposal-parts.ts';
import { findPort } from '../propose-port.ts';
import type { Statement } from './image-statement.ts';
import { checkedPortOf } from './propose-image-health.ts';

/** The EXPOSE of well-known base images, for a machine that has not pulled them yet. The first match counts. */
const knownBases: [RegExp, string][] = [
  [/(^|\/)(nginx-unprivileged|tomcat|jetty|dotnet\/aspnet)([:@]|$)/, '8080'],
  [/(^|\/)(nginx|openresty|httpd|caddy|frankenphp)([:@]|$)|:.*\bapache\b|(^|\/)wordpress(:[\d.]+|:latest)?$/, '80'],
];

/** Takes entries of EXPOSE. A range counts as its first port. */
function httpPortOf(entries: (string | undefined)[]): number | undefined {
  const ports = entries.map((entry = '') => Number(/^(\d+)(-\d+)?(\/tcp)?$/i.exec(entry)?.[1]));
  return likelyHttpPort(ports.filter((port) => port >= 1 && port <= 65_535));
}

function inheritedPort(base: string, exposed: string[] | undefined): number | undefined {
  const entries = exposed ?? [knownBases.find(([name]) => name.test(base))?.[1]];
  // PHP-FPM speaks no HTTP, so the Dockerfile has added another server.
  return /\bfpm\b/.test(base) ? (httpPortOf(entries.filter((one) => one !== '9000/tcp')) ?? 80) : httpPortOf(entries);
}

interface PortInput {
  dir: string;
  stage: Stage;
  /** What the image runs: its CMD, or the `run` that replaces it. */
  command: string;
  framework: Framework | null;
  /** The EXPOSE of the base image. Undefined if no builder has that image. */
  baseExposes: string[] | undefined;
  statements: Statement[];
}

/** The entries of the stage's own EXPOSE, such as 80 or 53/udp. */
export function exposedBy(stage: Stage): string[] {
  const variables = variablesOf(stage);
  return wordsOf(stage, 'EXPOSE').map((word) => expand(word, variables));
}

/** Returns undefined if the Dockerfile, its command and the project do not name the port. */
function findNamedPort({ dir, stage, command, statements }: PortInput): { port: number; notes: string[] } | undefined {
  const variables = variablesOf(stage);
  const line = `${lastOf(stage, 'ENTRYPOINT')} ${command}`;
  // Thruster ignores PORT, and sets it for the server behind it.
  if (/\bthrust\b/.test(line))
    return { port: httpPortOf([variables.get('THRUSTER_HTTP_PORT') ?? variables.get('HTTP_PORT')]) ?? 80, notes: [] };
  // Servers name the option for an address differently.
  const address = /[\s=](0\.0\.0\.0|\[::\]):|\s\d+(\.\d+){3}:|\shttp\.server (?=\d)/;
  const found = findPort(dir, line.replace(address, ' --bind :'), undefined);
  if (found.isFixed && found.port !== undefined) return { port: found.port, notes: [] };
  const exposed = httpPortOf(exposedBy(stage));
  const stated = statements.find(({ ports }) => ports.length > 0);
  const published = likelyHttpPort(stated?.ports ?? []);
  if (stated !== undefined && published !== undefined) {
    if (exposed === undefined || stated.ports.includes(exposed)) return { port: exposed ?? published, notes: [] };
    const conflict = `${stated.file} has the port ${published}, and the Dockerfile exposes ${exposed}.`;
    return {
      port: published,
      notes: [`${conflict} If the image listens on ${exposed}, correct \`port\` under \`image\`.`],
    };
  }
  const named =
    exposed ?? httpPortOf([variables.get('PORT')]) ?? found.port ?? httpPortOf([checkedPortOf(stage, statements)]);
  return named === undefined ? undefined : { port: named, notes: [] };
}

function guessPort({ stage, framework, baseExposes, statements }: PortInput): { port: number; notes: string[] } {
  const inherited = inheritedPort(baseImageOf(stage), baseExposes);
  const doubtful = likelyHttpPort(statements.flatMap(({ doubtfulPorts }) => doubtfulPorts));
  const port = inherited ?? doubtful ?? framework?.port ?? 3000;
  if (inherited === undefined && framework?.inImage !== undefined) return { port, notes: [] };
  const like = inherited === undefined ? 'or reads PORT' : 'as is usual with its base image';
  const guess = `The Dockerfile has no EXPOSE, so the proposal assumes that the image listens on ${port}, ${like}.`;
  const note = `${guess} If it does not, correct \`port\` under \`image\`.`;
  return { port, notes: [inherited === undefined ? `${note} ${ifWorker}` : note] };
}

export function findImagePort(input: PortInput): { port: number; isGuessed: boolean; notes: string[] } {
  const named = findNamedPort(input);
  return { ...(named ?? guessPort(input)), isGuessed: named === undefined };
}
