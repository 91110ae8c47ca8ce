/** The fields of a manifest that connect the services of one application, and that keep strangers out. */
import { isNetwork } from '../../base/address.ts';
import { isWithin } from '../../base/paths.ts';
import { isServiceName } from '../../base/service-names.ts';
import { isRecord } from '../../base/strict-fields.ts';
import type { Access } from '../../ports/proxy.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { internalName, isInternalName } from '../../release/parts.ts';
import { networksMax, specPatterns, targetsMax } from '../../release/service-spec.ts';
import {
  described,
  type Field,
  inside,
  listOf,
  mapping,
  orEmpty,
  type Place,
  refuse,
  type ValueOf,
  yesOrNo,
} from './field-types.ts';
import { publicPorts } from './public-ports-field.ts';
import { normalPrefix } from './site-fields.ts';

type Written = Record<string, unknown>;
const text = { type: 'string' };

const target: Field<string> = {
  schema: text,
  read: (value, at) => (isServiceName(value) ? value : refuse(value, at, 'the `name` of another service, such as api')),
};

const prefix: Field<string> = {
  schema: text,
  read(value, at) {
    const path = typeof value === 'string' ? normalPrefix(value) : '';
    if (specPatterns.pathPrefix.test(path)) return path;
    return refuse(value, at, 'a path prefix such as /api, with letters, digits and . _ @ ~ + -');
  },
};

const network: Field<string> = {
  schema: text,
  read: (value, at) =>
    isNetwork(value) ? value : refuse(value, at, 'an address, or a network such as 203.0.113.0/24'),
};

const secretName: Field<string> = {
  schema: text,
  read(value, at) {
    if (typeof value === 'string' && specPatterns.variable.test(value)) return value;
    // It may be the password itself, so it is not quoted.
    const expected =
      'the name of a secret, such as STAGING_PASSWORD; `claudecluster secrets set` gives it user:password';
    at.problems.push({ path: at.path, actual: value === '' ? 'nothing' : 'something else', expected });
  },
};

function sortedList(item: Field<string>, max: number): Field<string[]> {
  const list = listOf(item);
  return orEmpty({
    schema: list.schema,
    read(value, at) {
      const items = list.read(value, at) ?? [];
      if (items.length > max) return refuse(value, at, `at most ${max} entries`);
      return items.length === 0 ? undefined : items.sort();
    },
  });
}

const routes: Field<Record<string, string>> = {
  schema: { type: 'object', maxProperties: targetsMax, additionalProperties: text },
  read(value, at) {
    if (!isRecord(value)) return refuse(value, at, 'a service for each path prefix, as in {/api: api}');
    const entries = Object.entries(value).flatMap(([key, given]): [string, string][] => {
      const [path, service] = [prefix.read(key, inside(at, key)), target.read(given, inside(at, key))];
      return path === undefined || service === undefined ? [] : [[path, service]];
    });
    if (entries.length > targetsMax || new Map(entries).size < entries.length)
      return refuse(Object.keys(value), at, `at most ${targetsMax} prefixes, each of them once`);
    return entries.length > 0 ? Object.fromEntries(entries.sort()) : undefined;
  },
};

const accessSettings = mapping(
  {
    password: described('The name of a secret with user:password, for HTTP Basic.', secretName),
    allow: described('The networks that need no password.', sortedList(network, networksMax)),
    except: described('The path prefixes that stay public.', sortedList(prefix, targetsMax)),
  },
  { synonyms: { secret: 'password', user: 'password', ips: 'allow', networks: 'allow', exclude: 'except' } },
);

/** An empty one is a mistake, because its site would be public. */
const access: Field<Access | 'public'> = {
  schema: { anyOf: [{ enum: ['public'] }, accessSettings.schema] },
  read(value, at) {
    if (value === 'public') return value;
    const problems = at.problems.length;
    const read = isRecord(value) ? accessSettings.read(value, at) : undefined;
    if ((read?.password ?? read?.allow) !== undefined || at.problems.length > problems) return read;
    const expected = '`password`, `allow` or both, as in {password: STAGING_PASSWORD}; or `public`';
    at.problems.push({ path: at.path, actual: 'nothing that admits a visitor', expected });
  },
};

export const partFields = {
  internal: described('Instead of `domain`: behind the proxy, but without a public name. Default: false.', yesOrNo),
  uses: described('The services that this one calls. [api] sets API_URL.', sortedList(target, targetsMax)),
  routes: described('Other services by path prefix, such as {/api: api}. The prefix is not stripped.', orEmpty(routes)),
  access: described('With `domain`: who may visit, such as {password: STAGING_PASSWORD}, or `public`.', access),
  publicPorts: described(
    "The TCP ports that other machines reach around the proxy, such as [2222]. With `image.port`, 2222:22 leads the host's port to the image's. Default: none.",
    orEmpty(publicPorts),
  ),
};

type PartFields = { [Name in keyof typeof partFields]?: ValueOf<(typeof partFields)[Name]> };
type Others = Partial<Pick<ServiceSpec, 'name' | 'domain' | 'smoke' | 'assets'>>;

export const isYes = (value: unknown): boolean => yesOrNo.read(value, { path: [], problems: [] }) === true;

/** Returns both with the `domain` that stands for `internal`, so that the rules for a domain apply. */
export function withInternalName<Fields extends PartFields & Others>(
  fields: Fields,
  written: Written,
  at: Place,
): [Fields, Written] {
  if (fields.domain?.some(isInternalName)) refuse(written.domain, inside(at, 'domain'), 'a name that is not reserved');
  if (!fields.internal) return [fields, written];
  for (const field of ['domain', 'redirect', 'access'].filter((one) => written[one]))
    refuse(written.internal, inside(at, 'internal'), `this line or \`${field}\`; an internal service has no visitors`);
  const domain = internalName(fields.name ?? '');
  return [
    { ...fields, domain: [domain] },
    { ...written, domain },
  ];
}

/**
 * Checks the fields against the others.
 * @param environment its services reach only each other
 * @param taken the variables that the manifest sets in other ways
 */
export function resolveParts(
  fields: PartFields & Others,
  written: Written,
  at: Place,
  { environment, taken }: { environment: string | undefined; taken: string[] },
): Pick<ServiceSpec, Exclude<keyof PartFields, 'publicPorts'> | 'isPublic'> {
  const serviceOf = (name: string, field: 'uses' | 'routes'): string => {
    const service = environment === undefined ? name : `${name}-${environment}`;
    if (!isServiceName(service)) refuse(service, inside(at, field), 'a service name of at most 27 characters');
    // A worker may call its own `web`.
    if (service === fields.name && field === 'routes') refuse(name, inside(at, field), 'another service than this one');
    return service;
  };
  for (const field of ['routes', 'access'] as const)
    if (fields[field] && !written.domain)
      refuse(written[field], inside(at, field), '`domain` as well, because its proxy applies this field');
  const routed = Object.entries(fields.routes ?? {}).map(([path, name]) => [path, serviceOf(name, 'routes')] as const);
  for (const [field, paths] of Object.entries({ smoke: fields.smoke || [], assets: Object.keys(fields.assets ?? {}) }))
    for (const path of paths)
      if (routed.some(([top]) => isWithin(path.replace(/\?.*/, ''), top)))
        refuse(path, inside(at, field), 'a path outside `routes`; list this one in the service that answers it');
  const used = (fields.uses ?? []).map((name) => {
    const variable = `${name.toUpperCase().replaceAll('-', '_')}_URL`;
    if (taken.includes(variable)) refuse(name, inside(at, 'uses'), `no other line that sets ${variable}`);
    return [variable, serviceOf(name, 'uses')] as const;
  });
  return {
    ...(fields.internal && { internal: true }),
    ...(used.length > 0 && { uses: Object.fromEntries(used) }),
    ...(routed.length > 0 && { routes: Object.fromEntries(routed) }),
    ...(fields.access === 'public' ? { isPublic: true } : fields.access && { access: fields.access }),
  };
}
