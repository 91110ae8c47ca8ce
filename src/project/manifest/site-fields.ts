/** The fields of a manifest that make the hosts answer requests themselves, or change a response (design/traffic.md). */
import { posix } from 'node:path';
import { isRecord } from '../../base/strict-fields.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { assetPrefixesMax, domainsMax, findNestedPath, isDataPath, specPatterns } from '../../release/service-spec.ts';
import {
  described,
  type Field,
  inside,
  mapping,
  orEmpty,
  type Place,
  refuse,
  type ValueOf,
  yesOrNo,
} from './field-types.ts';
import { domain as domainNames, readImagePath } from './manifest-values.ts';

type SiteSettings = Pick<ServiceSpec, 'static' | 'assets' | 'redirect' | 'compress'>;

const pathSchema = { type: 'string', minLength: 1 };
const pathRule = 'with letters, digits and . _ @ + -';

/** Reads `./dist/` and `dist\assets` too. Returns '' for anything but text. */
function normalPath(value: unknown): string {
  const text = typeof value === 'string' ? value.trim().replaceAll('\\', '/') : '';
  return text && posix.normalize(text).replace(/(?<=.)\/$/, '');
}

const siteDirectory: Field<string> = {
  schema: pathSchema,
  read(value, at) {
    const path = normalPath(value);
    if (path === '.' || (isDataPath(path) && !/^(true|false|yes|no|null)$/i.test(String(value)))) return path;
    return refuse(value, at, `one directory inside the project, such as dist or ., ${pathRule}`);
  },
};

const fallbackFile: Field<string> = {
  schema: pathSchema,
  read(value, at) {
    // Other tools write it as a URL.
    const path = normalPath(value).replace(/^\//, '');
    if (isDataPath(path) && !/(^|\/)\.|^(true|false|yes|no)$/i.test(path)) return path;
    return refuse(value, at, 'a file in `dir` that is not hidden, such as index.html');
  },
};

const siteSettings = mapping(
  {
    dir: described('The directory, inside any `buildOutput`.', siteDirectory),
    fallback: described('The file in `dir` for pages that do not exist. Default: they get 404.', orEmpty(fallbackFile)),
  },
  {
    required: ['dir'],
    synonyms: { directory: 'dir', root: 'dir', path: 'dir', publish: 'dir', spa: 'fallback', try_files: 'fallback' },
    unsupported: { assets: '`assets` belongs at the top level', index: 'the index file is always index.html' },
  },
);

const site: Field<NonNullable<ServiceSpec['static']>> = {
  schema: { anyOf: [siteDirectory.schema, siteSettings.schema] },
  read(value, at) {
    const { dir, ...others } = isRecord(value)
      ? (siteSettings.read(value, at) ?? {})
      : { dir: siteDirectory.read(value, at) };
    return dir === undefined ? undefined : { dir, ...others };
  },
};

/** Reads `assets`, `/assets/` and `/assets/*` too. */
export const normalPrefix = (written: string): string => `/${written.trim().replace(/^\/|\/\**$/g, '')}`;

function readPrefix(written: string, at: Place): string | undefined {
  const prefix = normalPrefix(written);
  if (specPatterns.assetPrefix.test(prefix)) return prefix;
  if (/^\/\**$/.test(prefix)) return refuse(written, at, 'a prefix such as /assets; for a whole site, use `static`');
  return refuse(written, at, `a URL prefix such as /assets: up to 4 parts that are not hidden, ${pathRule}`);
}

function readAssetDirectory(value: unknown, at: Place): string | undefined {
  const path = normalPath(value);
  if (path === '.') return refuse(value, at, "a subdirectory, because this one would publish the application's code");
  if (at.inImage) return readImagePath(path, at);
  if (isDataPath(path)) return path;
  return refuse(value, at, `one directory inside the project, such as dist/assets, ${pathRule}`);
}

const assets: Field<Record<string, string>> = {
  schema: { type: 'object', maxProperties: assetPrefixesMax, additionalProperties: pathSchema },
  read(value, at) {
    if (!isRecord(value)) return refuse(value, at, 'a directory for each URL prefix, as in {/assets: dist/assets}');
    const entries = Object.entries(value).flatMap(([key, given]): [string, string][] => {
      const [prefix, dir] = [readPrefix(key, inside(at, key)), readAssetDirectory(given, inside(at, key))];
      return prefix === undefined || dir === undefined ? [] : [[prefix, dir]];
    });
    const prefixes = entries.map(([prefix]) => prefix);
    if (prefixes.length > assetPrefixesMax) return refuse(prefixes, at, `at most ${assetPrefixesMax} prefixes`);
    const nested = findNestedPath(prefixes);
    if (nested !== undefined) return refuse(nested, at, 'each prefix once, and none inside another one');
    return entries.length > 0 ? Object.fromEntries(entries.sort()) : undefined;
  },
};

const redirect: Field<string[]> = {
  schema: domainNames.schema,
  read: (value, at) =>
    [value].flat().some((one) => isRecord(one) || String(one).startsWith('/'))
      ? refuse(value, at, 'only names such as www.example.com; each redirects to the first name of `domain`')
      : domainNames.read(value, at),
};

export const siteFields = {
  static: described('Instead of `run`: a directory that the hosts serve, or {dir: dist, fallback: index.html}.', site),
  assets: described(
    'With `domain`: directories by URL prefix, such as {/assets: dist/assets}. Their files outlive the release.',
    orEmpty(assets),
  ),
  redirect: described('Further names. They redirect to the first name of `domain`.', orEmpty(redirect)),
  compress: described("With `domain`: gzip for the application's own responses. Default: false.", yesOrNo),
};

type SiteFields = { [Name in keyof typeof siteFields]?: ValueOf<(typeof siteFields)[Name]> };

/** The directories whose files are public, each with the path of its field. */
export const servedDirectories = (
  settings: Pick<SiteSettings, 'static' | 'assets'>,
): { field: string[]; dir: string }[] => [
  ...(settings.static ? [{ field: ['static'], dir: settings.static.dir }] : []),
  ...Object.entries(settings.assets ?? {}).map(([prefix, dir]) => ({ field: ['assets', prefix], dir })),
];

/** Checks the fields against the others. `written` has all fields as typed. processes.ts makes `static` the `web`. */
export function resolveSite(
  fields: SiteFields & Pick<ServiceSpec, 'domain' | 'data'>,
  written: Record<string, unknown>,
  at: Place,
): SiteSettings {
  const { domain = [], data = [], redirect: names = [] } = fields;
  for (const field of ['assets', 'redirect', 'compress'] as const)
    if (fields[field] && !written.domain)
      refuse(written[field], inside(at, field), '`domain` as well, because its proxy applies this field');
  const repeated = names.find((name) => domain.includes(name));
  if (repeated !== undefined) refuse(repeated, inside(at, 'redirect'), 'this name in `domain` or here, but not both');
  if (domain.length + names.length > domainsMax)
    refuse(names, inside(at, 'redirect'), `at most ${domainsMax} names together with \`domain\``);
  for (const { field, dir } of servedDirectories(fields))
    if (data.some((top) => `${dir}/`.startsWith(`${top}/`)))
      refuse(
        dir,
        field.reduce(inside, at),
        "a directory outside `data`, because only a release's own files are served",
      );
  return {
    ...(fields.static && { static: fields.static }),
    ...(fields.assets && { assets: fields.assets }),
    ...(fields.redirect && { redirect: fields.redirect }),
    ...(fields.compress && { compress: true }),
  };
}
