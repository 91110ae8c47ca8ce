/**
 * Finds the addresses that an environment inherits, such as production's database. `deploy` refuses that environment
 * until its section sets them. No text has their values, which may hold passwords.
 */

import { isRecord } from '../../base/strict-fields.ts';
import { ClusterError } from '../../errors.ts';
import type { Manifest, Variant } from './manifest.ts';

export interface InheritedAddresses {
  environment: string;
  /** Where the section has to set each of them, such as ['env', 'DATABASE_URL']. Never empty. */
  paths: string[][];
}

const addressName =
  /((?<!(^|_)C)URL|URI|DSN|(?<!(^|_)G)HOST(NAME)?|ADDR(ESS)?|ENDPOINT|(^|_)(SERVER|BROKER|BUCKET|DOMAIN|ORIGIN)|DATABASE|(DB|DATABASE|BUCKET)_?NAME|_DB)(E?S)?$|CONNECTION_?STRING/i;
const addressValues = [
  /\w:\/\//,
  /(^|[\s,@(])([a-z][\w.-]*|\[[\da-f:]+\]):\d{2,5}($|[\s,/:)])/i,
  /(^|[\s,@=])\d{1,3}(\.\d{1,3}){3}($|[\s,/:])/,
  /(^|[\s;:])(host|server|data source|dbname)=/i,
  /\w\.(com|net|org|io|cloud|internal|local|localhost|lan|svc|consul|test|example|sock)($|[\s,/:])/i,
];

/** These match NAME=VALUE. None of them leads to another service's data. */
const harmlessVariables = [
  // A switch.
  /^\w+=(|\*|true|false|on|off|yes|no)$/i,
  /^(\w+_)?(USE|TRUST|ENABLE|DISABLE|SKIP|FORCE)_\w+=[01]$/i,
  // The address that the service itself listens on, and the proxies that it trusts.
  /^\w+=(0\.0\.0\.0|::|\[::\])?(:\d+)?$/,
  /^\w+=((https?|tcp):\/\/(0\.0\.0\.0|\[::\]|[+*])(:\d+)?\/?(;|$))+$/,
  /^(HOST(NAME)?|ADDR(ESS)?|(\w+_)?HTTP_(HOST|ADDR(ESS)?)|\w*(BIND|LISTEN)\w*)=(127\.0\.0\.1|localhost|::1|\[::1\])(:\d+)?$/i,
  /^\w*(TRUST(ED)?_PROX(Y|IES)|FORWARDED_ALLOW_IPS)=/i,
  // A path of its own site, and a file in its own release.
  /^\w+_UR[LI]=\/[\w/-]*$/i,
  /^\w+=(file:\.\/|sqlite3?:\/\/\/[^/]|(file:|sqlite3?:)?\w[\w./-]*\.(db|sqlite3?)($|\?)|\.\/|(sqlite3?:)?:memory:)/i,
  // The sender or the recipient of its mail, and a version with four parts.
  /^\w*(MAIL|FROM|SENDER|CONTACT|REPLY)\w*=([^<>:]*<)?[\w.+-]+@[\w.-]+>?$/i,
  /^\w*VERSION=[\d.]+$/i,
];
/** Each service of an image has its own file system. */
const fileInImage = /^(file:|sqlite3?:)?\//;

/** These differ between the services. */
const ownVariable = /\$\{?(PORT|STATE_DIRECTORY|CLAUDECLUSTER_(SERVICE|(DATABASE|REDIS)_[A-Z]+))\b/;
/** A value such as `postgres://$DB_HOST:5432/$DB_NAME`. Those variables are secrets, or are judged themselves. */
const onlyReferences = /^(\w+:\/\/)?\$(\w+|\{\w+\})(\$\w+|\$\{\w+\}|[\d:/@])*(\?.*)?$/;
/** Commands have many harmless URLs, so only those of databases and queues count, with a literal host. */
const addressInCommand =
  /\b(postgres(ql)?|mysql2?|mariadb|mongodb|rediss?|amqps?)(\+\w+)?:\/\/([^\s/]*@)?[\w[][^\s/@]*(\/|\s|$)/;

/** For a secret, whose value is unknown. */
export const isAddressName = (name: string): boolean => addressName.test(name);

function isAddress(name: string, value: string, isImage: boolean): boolean {
  if (harmlessVariables.some((one) => one.test(`${name}=${value}`))) return false;
  if (isImage && fileInImage.test(value)) return false;
  return isAddressName(name) || addressValues.some((one) => one.test(value));
}

function addressVariables({ env, expand = {} }: NonNullable<Manifest['web']>, isImage: boolean): string[] {
  const expanded = Object.entries(expand).filter(
    ([, value]) => !ownVariable.test(value) && !onlyReferences.test(value),
  );
  return [...Object.entries(env ?? {}), ...expanded]
    .filter(([name, value]) => isAddress(name, value, isImage))
    .map(([name]) => name);
}

function addressPaths({ manifest, image }: Variant): string[][] {
  const isImage = image !== undefined;
  const buildArguments = image?.source.kind === 'dockerfile' ? image.source.args : undefined;
  const processes = Object.entries({ web: manifest.web ?? {}, ...manifest.processes });
  const commands: [string[], string[] | undefined][] = [
    [['run'], manifest.run],
    [['releaseCommand'], manifest.releaseCommand],
    [['afterCommand'], manifest.afterCommand],
  ];
  for (const field of ['processes', 'schedule'] as const)
    for (const [name, { run }] of Object.entries(manifest[field] ?? {})) commands.push([[field, name, 'run'], run]);
  return [
    ...addressVariables(manifest, isImage).map((name) => ['env', name]),
    ...processes.flatMap(([process, own]) =>
      addressVariables(own, isImage).map((name) => ['processes', process, 'env', name]),
    ),
    ...addressVariables({ env: { ...buildArguments } }, isImage).map((name) => ['image', 'args', name]),
    ...commands.filter(([, words = []]) => addressInCommand.test(words.join(' '))).map(([path]) => path),
  ];
}

function isSet(written: unknown, [step, ...rest]: string[]): boolean {
  if (step === undefined) return true;
  // `worker: node worker.js` is short for `worker: {run: node worker.js}`.
  if (!isRecord(written)) return step === 'run' && Boolean(written);
  return Object.hasOwn(written, step) && isSet(written[step], rest);
}

/** Returns undefined for the service itself, and for an environment that inherits no address. */
export function findInheritedAddresses(variant: Variant): InheritedAddresses | undefined {
  const { environment, section = {} } = variant;
  if (environment === undefined) return undefined;
  // The manifest may have the command of `web` in either place.
  const isOwn = (path: string[]): boolean =>
    isSet(section, path) || (path[0] === 'run' && isSet(section, ['processes', 'web', 'run']));
  const paths = addressPaths(variant).filter((path) => !isOwn(path));
  return paths.length === 0 ? undefined : { environment, paths };
}

const namesOf = ({ paths }: InheritedAddresses): string =>
  paths.map((path) => (path[0] === 'env' ? path[1] : path.join('.'))).join(', ');

/** Returns YAML such as `env: {DATABASE_URL: VALUE}`. */
function fieldsText(paths: string[][]): string {
  const fields = [...Map.groupBy(paths, ([step]) => step)].map(([step, group]) => {
    const below = group.map((path) => path.slice(1)).filter((path) => path.length > 0);
    return `${step}: ${below.length === 0 ? 'VALUE' : `{${fieldsText(below)}}`}`;
  });
  return fields.join(', ');
}

const remedyOf = ({ environment, paths }: InheritedAddresses): string =>
  `in \`environments.${environment}\`, set \`${fieldsText(paths)}\`. Repeat a value to share it on purpose, or write \`null\` for a variable that a secret sets`;

/** Throws ClusterError 'refused' if the environment would use the addresses of the service itself. */
export function refuseInheritedAddresses(service: string, inherited: InheritedAddresses | undefined): void {
  if (inherited === undefined) return;
  const base = service.slice(0, -inherited.environment.length - 1);
  const message = `${service} inherits ${namesOf(inherited)}, so it would use the same database or server as ${base}`;
  throw new ClusterError('refused', message, { next: remedyOf(inherited) });
}

/** For `services check`, which also runs before the deployments of the other environments. */
export const announceRefusal = (inherited: InheritedAddresses): string =>
  `\`deploy --env ${inherited.environment}\` is refused, because it inherits ${namesOf(inherited)}: ${remedyOf(inherited)}`;
