/** Decides what a proposal does with a variable of another platform's file. It copies only what it knows to be harmless. Pure. */
import { isWithin } from '../../../base/paths.ts';
import type { Neighbour, Statement, Value } from './image-statement.ts';

export type Judgement =
  | { kind: 'copied'; value: string | { expand: string } }
  /** Its user must set it. */
  | { kind: 'required' }
  | { kind: 'debug' }
  | { kind: 'unknown' };

export interface Surroundings extends Pick<Statement, 'variables' | 'neighbours'> {
  /** The port on which the image listens. */
  port: number;
  /** The absolute paths of `data`. */
  data: string[];
  /** The first name of `domain`. */
  domain: string | undefined;
}

export const secretName = /SECRET|(PASS(WORD|WD|PHRASE)|TOKEN|_KEY|APIKEY|SALT|CREDENTIALS|(^|_)(PASS|PWD?|PIN|DSN))$/i;
const loginInUrl = /:\/\/[^/\s]*@/;

const debugName = /DEBUG|RELOAD|POLLING|INSPECT|PROFILER|(^|_)(DEV|DEVELOPMENT|TESTING)(_|$)/i;
const modeName = /(ENV|ENVIRONMENT|MODE|LEVEL|PROFILES?(_ACTIVE)?|SETTINGS(_MODULE)?)$/i;
const debugMode = /(^|[._,])(dev(el(opment)?)?|local|test(ing)?|debug|trace|verbose)$/i;
const isOff = (text: string): boolean => /^(0|false|no|off)$/i.test(text);

/** A developer's file often turns off a protection, or opens a door. */
const protectionName =
  /AUTH|SSL|TLS|HTTPS|SECUR|SAFE|CSRF|CORS|VERIF|LOGIN|SIGN_?UP|REGIST|ALLOW|TRUST|PUBLIC|ANON|GUEST|ADMIN|PASS|DEMO|SEED|RESET|DROP|SKIP|DISABLE(?!D$)|BYPASS|MOCK|FAKE/i;

/** A setting is harmless if its name and its value fit one row. */
const harmless: [name: RegExp, value: RegExp][] = [
  [/(^|_)(TZ|TIME_?ZONE)$/i, /^[A-Za-z][\w+/-]{1,40}$/],
  [/^LC_|(^|_)(LANG|LANGUAGE|LOCALE)$/i, /^(C|POSIX|[a-z]{2,3}([_-][A-Za-z]{2,4})?)(\.[\w-]{1,10})?$/],
  [/(ENV|ENVIRONMENT|PROFILES?(_ACTIVE)?)$/i, /^prod(uction)?$/i],
  [/^DJANGO_SETTINGS_MODULE$/, /^[\w.]{1,80}$/],
  [/LOG_?LEVEL$/i, /^(info|notice|warn(ing)?|error)$/i],
  [
    /(^|_)(DB|DATABASE)(_?(TYPE|CLIENT|DRIVER|ENGINE|CONNECTION))?$/i,
    /^(pg|pgsql|postgres(ql|db)?|mysql2?|mariadb|(better-)?sqlite3?)$/,
  ],
  [/(HOST|HOSTNAME|ADDR|ADDRESS|BIND)$/i, /^0\.0\.0\.0$/],
  [/(WORKERS|THREADS|CONCURRENCY|TIMEOUT|INTERVAL|SIZE|POOL)$/i, /^\d{1,9}[a-z]{0,3}$/i],
  [/./, /^(true|false|yes|no|on|off|0|1)$/i],
];

/** Returns the neighbour that a value names as its host, as in `db`, `db:5432` or `redis://db/1`. */
function neighbourIn(name: string, text: string, neighbours: Neighbour[]): Neighbour | undefined {
  const inAddresses = [
    ...text
      .slice(0, 1_000)
      .matchAll(
        /(?:\/\/(?:[^/\s]*@)?|@(?:tcp\()?|\b(?:host|server)=)([\w.-]+)|(?<![\w./-])([\w.-]+):\d+\b(?![^/\s]*@)/gi,
      ),
  ];
  // A user or a driver often has the name of its server, such as postgres.
  const whole = /(HOST|HOSTNAME|HOSTS|SERVER|ADDR|ADDRESS|ENDPOINT|URL|URI)$/i.test(name) ? [text] : [];
  const hosts = [...whole, ...inAddresses.map(([, inUrl, withPort]) => inUrl ?? withPort)].map((host) =>
    host?.toLowerCase(),
  );
  return neighbours.find((neighbour) => neighbour.hosts.some((host) => hosts.includes(host.toLowerCase())));
}

const replacements = {
  database: {
    url: 'DATABASE_URL',
    scheme: /^postgres(ql)?:\/\//,
    prefix: /^POSTGRES_$/,
    parts: 'CLAUDECLUSTER_DATABASE',
  },
  redis: { url: 'REDIS_URL', scheme: /^redis:\/\/[^/]*(\/0?)?$/, prefix: /^REDIS_$/, parts: 'CLAUDECLUSTER_REDIS' },
};
const partOfName = /^(.*?)(?:(HOST|HOSTNAME|SERVER)|(PORT)|(USER|USERNAME)|(PASSWORD|PASSWD|PASS)|(NAME|DB|DATABASE))$/;
const partNames = ['HOST', 'PORT', 'USER', 'PASSWORD', 'NAME'];

/** Returns the host's own variables for a setting of a server that `database` or `redis` replaces. */
function referenceFor(name: string, { text }: Value, { variables, neighbours }: Surroundings): string | undefined {
  const named = neighbourIn(name, text, neighbours)?.replacement;
  if (named && replacements[named].scheme.test(text)) return `$${replacements[named].url}`;
  const [, prefix = '', ...endings] = partOfName.exec(name) ?? [];
  const part = partNames[endings.findIndex(Boolean)];
  if (part === undefined || prefix === '') return undefined;
  // DB_USER belongs to the server that DB_HOST names.
  const hostName = ['HOST', 'HOSTNAME', 'SERVER'].map((ending) => prefix + ending).find((one) => one in variables);
  const server = hostName
    ? neighbourIn(hostName, variables[hostName]?.text ?? '', neighbours)
    : neighbours.find(({ replacement }) => replacement && replacements[replacement].prefix.test(prefix));
  if (!server?.replacement || (server.replacement === 'redis' && part === 'NAME')) return undefined;
  const { parts } = replacements[server.replacement];
  if (part !== 'HOST') return `$${parts}_${part}`;
  if (text.includes('/')) return undefined;
  return text.includes(':') ? `$${parts}_HOST:$${parts}_PORT` : `$${parts}_HOST`;
}

/** Returns the public form of a value that names the application itself on localhost, from which it makes its links. */
export function ownAddressFor(
  name: string,
  text: string,
  { port, domain }: Pick<Surroundings, 'port' | 'domain'>,
): string | undefined {
  const isPublicName = /(DOMAIN|URL|ORIGIN|SITE_ROOT)$/i.test(name) && !/INTERNAL|LISTEN|BIND|HEALTH/i.test(name);
  const [, scheme, ownPort, path = ''] = /^(https?:\/\/)?(?:localhost|127\.0\.0\.1):(\d+)(\/?)$/.exec(text) ?? [];
  if (!isPublicName || domain === undefined || domain.includes('*') || Number(ownPort) !== port) return undefined;
  return scheme === undefined ? domain + path : `https://${domain}${path}`;
}

function isHarmless(name: string, text: string, { port, data }: Surroundings): boolean {
  if (debugName.test(name)) return isOff(text);
  if (protectionName.test(name)) return false;
  if (/PORT$/i.test(name) && text === String(port)) return true;
  // Without such a path, the application would keep its files outside `data`.
  const path = /^(?:(?:file|sqlite3?):\/{0,3})?(\/[\w./-]{1,200})$/.exec(text)?.[1];
  if (path !== undefined) return data.some((directory) => isWithin(path, directory));
  return harmless.some((row) => row[0].test(name) && row[1].test(text));
}

export function judgeVariable(name: string, value: Value, surroundings: Surroundings): Judgement {
  const { text, origin } = value;
  const expand = referenceFor(name, value, surroundings);
  if (expand !== undefined) return { kind: 'copied', value: { expand } };
  const address = ownAddressFor(name, text, surroundings);
  if (address !== undefined) return { kind: 'copied', value: address };
  const isSwitch = /^(true|false)$/i.test(text);
  if (text === '') return { kind: 'unknown' };
  if (secretName.test(name) && !isSwitch) return { kind: 'required' };
  if (origin === 'literal' && isHarmless(name, text, surroundings)) return { kind: 'copied', value: text };
  if (
    (debugName.test(name) && !isOff(text)) ||
    (modeName.test(name) && debugMode.test(text)) ||
    /--inspect\b/.test(text)
  )
    return { kind: 'debug' };
  const isAddress = loginInUrl.test(text) || neighbourIn(name, text, surroundings.neighbours) !== undefined;
  return { kind: origin !== 'literal' || isAddress ? 'required' : 'unknown' };
}
