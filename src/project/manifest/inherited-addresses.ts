/** Finds the addresses that an environment inherits, such as production's database. Their values may hold passwords. */

import { isRecord } from '../../base/strict-fields.ts';
import type { Manifest, Variant } from './manifest.ts';

const addressName =
  /(URL|URI|DSN|HOST(NAME)?|ADDR(ESS)?|ENDPOINT|(^|_)(SERVER|BROKER|BUCKET|DOMAIN|ORIGIN)|DATABASE|(DB|DATABASE|BUCKET)_?NAME|_DB)(E?S)?$|CONNECTION_?STRING/i;
const addressValues = [
  /\w:\/\//,
  /(^|[\s,@(])([a-z][\w.-]*|\[[\da-f:]+\]):\d{2,5}($|[\s,/:)])/i,
  /(^|[\s,@=])\d{1,3}(\.\d{1,3}){3}($|[\s,/:])/,
  /(^|[\s;:])(host|server|data source|dbname)=/i,
  /\w\.(com|net|org|io|cloud|internal|local|localhost|lan|svc|consul|test|example|sock)($|[\s,/:])/i,
];
/** Switches, the address that the service itself listens on, and paths in its own release. */
const harmless =
  /^\w+=(|\*|true|false|on|off|yes|no|(0\.0\.0\.0|::|\[::\])?(:\d+)?|file:\.\/.*|sqlite3?:\/\/\/[^/].*)$|^(HOST(NAME)?|\w*(BIND|LISTEN)\w*)=(127\.0\.0\.1|localhost|::1)$|^\w+_UR[LI]=\/[\w/]*$/i;
/** These differ between the services. */
const ownVariable = /\$\{?(PORT|STATE_DIRECTORY|CLAUDECLUSTER_(SERVICE|(DATABASE|REDIS)_[A-Z]+))\b/;

const isAddress = (name: string, value: string): boolean =>
  !harmless.test(`${name}=${value}`) && (addressName.test(name) || addressValues.some((one) => one.test(value)));

const fieldOf = (value: unknown, name: string): unknown =>
  isRecord(value) && Object.hasOwn(value, name) ? value[name] : undefined;

/** @param written the part of the environment's section that may have an `env` for these variables */
function inheritedAddresses({ env, expand = {} }: NonNullable<Manifest['web']>, written: unknown): string[] {
  return [...Object.entries(env ?? {}), ...Object.entries(expand).filter(([, value]) => !ownVariable.test(value))]
    .filter(([name, value]) => fieldOf(fieldOf(written, 'env'), name) === undefined && isAddress(name, value))
    .map(([name]) => name);
}

export function notesOnInherited({ environment, manifest, section }: Omit<Variant, 'written'>): string[] {
  if (environment === undefined) return [];
  const names = [
    ...inheritedAddresses(manifest, section),
    ...Object.entries({ web: manifest.web, ...manifest.processes }).flatMap(([process, own = {}]) =>
      inheritedAddresses(own, fieldOf(section?.processes, process)).map((name) => `processes.${process}.env.${name}`),
    ),
  ];
  if (names.length === 0) return [];
  const [looks, it] = names.length === 1 ? ['looks like an address', 'it'] : ['look like addresses', 'them'];
  const also = manifest.releaseCommand === undefined ? '' : ', also in its `releaseCommand`';
  const base = manifest.name.slice(0, -environment.length - 1);
  return [
    `${manifest.name} inherits ${names.join(', ')}, which ${looks}. It may use the same database or server as ${base}${also}. Set ${it} in \`environments.${environment}\`.`,
  ];
}
