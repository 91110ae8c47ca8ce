/** Reads the values of claudecluster.yaml that have a syntax of their own, such as a command or a health check. */
import { isIP } from 'node:net';
import { posix } from 'node:path';
import { domainToASCII } from 'node:url';
import { isServiceName, serviceNameRule } from '../../base/service-names.ts';
import { isRecord } from '../../base/strict-fields.ts';
import { imageRoot } from '../../ports/images.ts';
import type { HealthCheckSpec, ServiceSpec, StopSignal } from '../../ports/services.ts';
import {
  dataPathsMax,
  domainsMax,
  findNestedPath,
  headersMax,
  isDataPath,
  isDomain,
  packagesMax,
  specPatterns,
  specRanges,
  stopSignals,
} from '../../release/service-spec.ts';
import { splitCommand } from './command-line.ts';
import {
  anyText,
  described,
  type Field,
  inside,
  listOf,
  mapping,
  matching,
  orEmpty,
  type Place,
  quantity,
  refuse,
  wholeNumber,
} from './field-types.ts';

/** The sandbox of a service hides these directories. */
export const isInHome = (path: string): boolean => /^(\/home|\/root|\/Users|~)\//.test(posix.normalize(path));
export const homeExplained = 'services cannot read /home or /root, so nvm and pyenv there do not work';

export const name: Field<string> = {
  schema: { type: 'string', pattern: '^[a-z]([a-z0-9-]{0,25}[a-z0-9])?$', not: { const: 'claudecluster' } },
  read: (value, at) => (isServiceName(value) ? value : refuse(value, at, serviceNameRule)),
};

export const command: Field<string[]> = {
  schema: { type: ['string', 'array'], minLength: 1, minItems: 1, items: anyText.schema },
  read(value, at) {
    const split = typeof value === 'string' ? splitCommand(value) : { argv: Array.isArray(value) ? value : [] };
    const first: unknown = 'argv' in split ? split.argv[0] : value;
    if (typeof first === 'string' && isInHome(first) && !at.inImage)
      return refuse(value, at, `a program in the release or in /usr: ${homeExplained}`);
    if ('expected' in split) return refuse(value, at, split.expected);
    if (!first) return refuse(value, at, 'a command, or a list of arguments');
    if (
      /(?! )[\p{Zs}\p{Cf}\u2018-\u201f]/u.test(String(value).replace(/"[^"]*"|'[^']*'/g, '')) &&
      typeof value === 'string'
    ) {
      return refuse(value, at, 'normal spaces and straight quotes: type the line again');
    }
    const argv = split.argv.map((word, index) => anyText.read(word, inside(at, index)));
    return argv.every((word) => word !== undefined) ? argv : undefined;
  },
};

const execCheck = mapping(
  { exec: command },
  { required: ['exec'], synonyms: { command: 'exec', cmd: 'exec', test: 'exec' } },
);

function httpCheck(text: string): Extract<HealthCheckSpec, { kind: 'http' }> | null {
  const url = text.startsWith('/') ? `http://localhost${text}` : text;
  const parts = /^http:\/\/([\w.]+|\[::1\])(?::(\d+)|:\$PORT|:\$\{PORT\})?(\/.*)?$/.exec(url);
  const [, written = '', digits, path = '/'] = parts ?? [];
  const host = written === 'localhost' ? '127.0.0.1' : written.replace(/[[\]]/g, '');
  const port = digits === undefined ? null : Number(digits);
  if (port !== null && (port < specRanges.port[0] || port > specRanges.port[1])) return null;
  return specPatterns.loopback.test(host) && specPatterns.path.test(path) ? { kind: 'http', host, port, path } : null;
}

const healthPath = (expected: string): Field<Extract<HealthCheckSpec, { kind: 'http' }>> => ({
  schema: { type: 'string', pattern: '^(/|http://)' },
  read: (value, at) => (typeof value === 'string' && httpCheck(value)) || refuse(value, at, expected),
});

const headerValue = matching(specPatterns.headerValue, 'one line of at most 1000 ASCII characters');

const headers: Field<Record<string, string>> = {
  schema: { type: 'object', maxProperties: headersMax - 1, additionalProperties: anyText.schema },
  read(value, at) {
    if (!isRecord(value) || Object.keys(value).length >= headersMax)
      return refuse(value, at, `up to ${headersMax - 1} lines of the form \`Name: value\``);
    const expected =
      'the name of a header other than Connection, Content-Length, Transfer-Encoding, Upgrade and Expect';
    const names = Object.keys(value).filter((key) => matching(specPatterns.headerName, expected).read(key, at));
    return Object.fromEntries(names.map((key) => [key, headerValue.read(value[key], inside(at, key)) ?? '']));
  },
};

const httpRequest = mapping(
  {
    path: healthPath('a path such as /healthz, or a loopback URL such as http://127.0.0.1:9000/up'),
    host: described(
      'The Host header. The check still connects to this machine.',
      matching(/^([A-Za-z0-9_.-]{1,253}|\[[0-9A-Fa-f:.]{2,45}\])(:\d{1,5})?$/, 'a name such as shop.example.com'),
    ),
    headers: described('Further headers. An empty value removes a default one.', orEmpty(headers)),
  },
  { required: ['path'], synonyms: { url: 'path', hostname: 'host', domain: 'host', header: 'headers' } },
);

const plainHealth = healthPath(
  'a path such as /healthz, a loopback URL such as http://127.0.0.1:9000/up, {path: /up, host: shop.example.com}, or {exec: [bin/check]}',
);

export const health: Field<HealthCheckSpec> = {
  schema: { anyOf: [plainHealth.schema, httpRequest.schema, execCheck.schema] },
  read(value, at) {
    if (!isRecord(value)) return plainHealth.read(value, at);
    if (!['path', 'url', 'host', 'headers'].some((key) => key in value)) {
      const argv = execCheck.read(value, at)?.exec;
      return argv && { kind: 'exec', argv };
    }
    const { path, host, headers: given = {} } = httpRequest.read(value, at) ?? {};
    const all = [...(host === undefined ? [] : [['Host', host] as const]), ...Object.entries(given)];
    const names = all.map(([key]) => key.toLowerCase());
    const repeated = all.find((_, index) => names.indexOf(names[index] ?? '') !== index);
    if (repeated !== undefined)
      return refuse(repeated[0], inside(at, 'headers'), 'each header once, also beside `host`');
    return path && { ...path, ...(all.length > 0 && { headers: Object.fromEntries(all) }) };
  },
};

export const stopSignal: Field<StopSignal> = {
  schema: { enum: stopSignals.flatMap((signal) => [signal, signal.slice(3)]) },
  read: (value, at) =>
    stopSignals.find(
      (signal) => typeof value === 'string' && signal === value.toUpperCase().replace(/^(SIG)?/, 'SIG'),
    ) ?? refuse(value, at, `one of ${stopSignals.join(', ')}`),
};

export const atOnce: Field<Pick<ServiceSpec, 'atOnce' | 'atOncePercent'>> = {
  schema: { ...wholeNumber(specRanges.atOnce).schema, pattern: '^\\d+\\s*%?$' },
  read(value, at) {
    const [, digits, percent] = (typeof value === 'string' && /^(\d+)\s*(%?)$/.exec(value.trim())) || [];
    const [min, max] = percent ? specRanges.atOncePercent : specRanges.atOnce;
    const number = Number(digits);
    if (number >= min && number <= max) return percent ? { atOnce: 1, atOncePercent: number } : { atOnce: number };
    return refuse(value, at, `a whole number from ${specRanges.atOnce.join(' to ')}, or a share from 1% to 100%`);
  },
};

/** An absolute path stays so until `withImagePaths`, so that problems show it as it was typed. */
export function readImagePath(path: unknown, at: Place): string | undefined {
  const isValid =
    typeof path === 'string' && path.split('/')[0] !== imageRoot && isDataPath(path.replace(/^\//, `${imageRoot}/`));
  const expected = 'a directory of the image, such as /var/lib/shop or storage, with letters, digits and . _ @ + -';
  return isValid ? path : refuse(path, at, expected);
}

const dataPaths = listOf<string>({
  schema: { type: 'string', pattern: '^/?[\\w.@+-][\\w.@+/-]*$' },
  read(value, at) {
    const path = typeof value === 'string' ? value.replace(/^\.\/|\/$/g, '') : value;
    if (at.inImage) return readImagePath(path || value, at);
    const expected = 'a directory inside the release, such as uploads or var/cache, with letters, digits and . _ @ + -';
    return isDataPath(path) ? path : refuse(value, at, expected);
  },
});

export const data: Field<string[]> = {
  schema: dataPaths.schema,
  read(value, at) {
    const paths = dataPaths.read(value, at);
    if (paths === undefined) return undefined;
    if (paths.length > dataPathsMax) return refuse(value, at, `at most ${dataPathsMax} directories`);
    const nested = findNestedPath(paths);
    return nested === undefined ? paths : refuse(nested, at, 'only the outer directory, which includes this one');
  },
};

export const unit: Field<string> = {
  schema: { type: 'string', pattern: '^\\w[\\w:.@-]*$' },
  read(value, at) {
    const name =
      typeof value === 'string' && !/\.(service|socket|timer|target)$/.test(value) ? `${value}.service` : value;
    return typeof name === 'string' && specPatterns.unit.test(name)
      ? name
      : refuse(value, at, 'the name of an adopted systemd service, such as shop.service');
  },
};

export const variableName = matching(specPatterns.variable, 'a variable name such as DATABASE_URL');

const expanded = mapping({ expand: anyText }, { required: ['expand'] });

export const env: Field<Required<Pick<ServiceSpec, 'env' | 'expand'>>> = {
  schema: {
    type: ['object', 'null'],
    propertyNames: variableName.schema,
    additionalProperties: { anyOf: [anyText.schema, expanded.schema] },
  },
  read(value, at) {
    const variables: { env: Record<string, string>; expand: Record<string, string> } = { env: {}, expand: {} };
    if ((value ?? '') === '') return variables;
    if (!isRecord(value)) return refuse(value, at, 'indented lines of the form `NAME: value`');
    const keys = Object.keys(value)
      .sort()
      .filter((key) => variableName.read(key, inside(at, key)));
    for (const key of keys) {
      const given = value[key];
      if (isRecord(given) && 'expand' in given)
        variables.expand[key] = expanded.read(given, inside(at, key))?.expand ?? '';
      else if (isRecord(given) && /^(staging|production|dev|development|test)$/.test(key))
        refuse(given, inside(at, key), 'the value of a variable; an environment belongs in `environments`');
      else variables.env[key] = anyText.read(given, inside(at, key)) ?? '';
    }
    return variables;
  },
};

const timeUnits = { ms: 1, 's|secs?|seconds?': 1_000, 'm|mins?|minutes?': 60_000, 'h|hours?': 3_600_000 };
const sizeUnits = Object.fromEntries([...'kmgt'].map((letter, index) => [`${letter}i?b?`, 1024 ** (index + 1)]));
export function duration([min, max]: readonly [number, number]): Field<number> {
  const longest = max > 3_600_000 ? `${max / 3_600_000}h` : `${max / 60_000}m`;
  const expected = `a duration with its unit, such as 10s or 2m, from ${min / 1_000}s to ${longest}`;
  return quantity(timeUnits, [min, max], expected);
}

export const memorySize = quantity(
  sizeUnits,
  specRanges.memoryBytes,
  'a size with its unit, such as 512M or 2G, at least 32M',
);

export const limits = mapping(
  {
    memory: described('Memory of a process and its children, such as 512M. K, M and G are powers of 1024.', memorySize),
    cpu: described(
      'Processor time. 100% is one core.',
      quantity({ '%': 1, 'cores?': 100 }, specRanges.cpuPercent, 'a share with its unit, such as 50% or 2 cores'),
    ),
    tasks: described('Processes and threads.', wholeNumber(specRanges.tasks)),
    openFiles: described('Open files of each process.', wholeNumber(specRanges.openFiles)),
  },
  {
    synonyms: {
      mem: 'memory',
      MemoryMax: 'memory',
      CPUQuota: 'cpu',
      TasksMax: 'tasks',
      pids: 'tasks',
      files: 'openFiles',
      nofile: 'openFiles',
    },
  },
);

const packageNames = listOf(
  matching(specPatterns.debianPackage, 'the name of a Debian package without a version, such as libvips42'),
);

export const packages: Field<string[]> = {
  schema: packageNames.schema,
  read(value, at) {
    // apt takes names with spaces between them.
    const names = packageNames.read(typeof value === 'string' ? value.trim().replace(/[\s,]+/g, ',') : value, at);
    return names && names.length > packagesMax ? refuse(value, at, `at most ${packagesMax} packages`) : names?.sort();
  },
};

export const clusterName = matching(
  /^[a-z0-9]([a-z0-9._-]{0,61}[a-z0-9])?$/,
  'the name of a saved cluster, as `claudecluster clusters` lists it',
);

const domainName: Field<string> = {
  schema: { type: 'string', pattern: '^[^\\s/:*]+\\.[^\\s/:*]+$' },
  read(value, at) {
    const text = typeof value === 'string' ? value.trim() : '';
    // URLs allow escapes and invisible characters in a name, and nobody means those.
    const ascii = /^[\p{L}\p{M}\p{N}.-]+$/u.test(text) ? domainToASCII(text).replace(/\.$/, '') : '';
    return isDomain(ascii) ? ascii : refuse(value, at, expectedDomain(text));
  },
};

function expectedDomain(text: string): string {
  const bare = /^(?:https?:\/\/)?([^/:]*)/i.exec(text)?.[1]?.toLowerCase();
  if (text.includes('*')) return 'each name on its own, because wildcards are not supported';
  if (isIP(text) !== 0) return 'a name instead of an address; for a first try, one such as shop.localhost';
  if (isDomain(bare)) return `only the name, without scheme, port or path: ${bare}`;
  return 'a name such as shop.example.com, or shop.localhost on your own machine';
}

const domainNames = listOf(domainName);
export const domain: Field<string[]> = {
  schema: domainNames.schema,
  read(value, at) {
    const names = domainNames.read(value, at);
    if (names !== undefined && names.length > domainsMax) return refuse(value, at, `at most ${domainsMax} names`);
    return names?.length === 0 ? undefined : names;
  },
};
