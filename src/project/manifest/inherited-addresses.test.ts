import { expect, it } from 'vitest';
import { parse } from 'yaml';
import { asClusterError } from '../../errors.ts';
import { findInheritedAddresses, refuseInheritedAddresses } from './inherited-addresses.ts';
import { parseVariants } from './manifest.ts';

/** Returns the refusal of staging, or ''. The service itself is never refused. */
function refusalOf(fields: object, staging: object = { soak: '1s' }): string {
  const manifest = { name: 'shop', run: 'app', ...fields, environments: { staging } };
  const [production, inherited] = parseVariants(JSON.stringify(manifest)).map(findInheritedAddresses);
  expect(production).toBeUndefined();
  try {
    refuseInheritedAddresses('shop-staging', inherited);
    return '';
  } catch (thrown) {
    const { code, message, detail } = asClusterError(thrown);
    return `${code}: ${message}; ${detail.next}`;
  }
}

it.each([
  ['DATABASE_URL', 'postgres://ann:hunter2@db/live'],
  ['DATABASE_URL', 'sqlite:////srv/live.db'],
  ['PGHOST', 'db1'],
  ['PGDATABASE', 'live'],
  ['DBHOST', 'db1'],
  ['DB_HOST', 'localhost'],
  ['DB_NAME', 'live'],
  ['REDIS_ADDR', '127.0.0.1:6379'],
  ['CACHE', 'cache:6379'],
  ['KAFKA', '10.0.0.5,10.0.0.6'],
  ['PEER', '[fd00::1]:5432'],
  ['MAIL', 'smtp.example.com'],
  ['MAIL_URL', 'smtp://ann@mail.example.com'],
  ['SQL', 'Server=db;Password=hunter2'],
  ['MYSQL', 'ann:hunter2@tcp(db:3306)/live'],
])('an environment that inherits %s=%s is refused without the value', (name, value) => {
  for (const written of [value, { expand: value }]) {
    const refusal = refusalOf({ env: { [name]: written } });
    expect(refusal).toContain(`refused: shop-staging inherits ${name}, so`);
    expect(refusal).toContain(`in \`environments.staging\`, set \`env: {${name}: VALUE}\``);
    expect(refusal).not.toContain(value);
  }
});

it.each(
  Object.entries({
    DATABASE_URL: { expand: 'sqlite://$STATE_DIRECTORY/db' },
    DB_URL: { expand: '$DATABASE_URL' },
    CELERY_BROKER_URL: { expand: '$REDIS_URL/1' },
    DSN: { expand: 'postgres://$DB_USER:$DB_PASSWORD@$DB_HOST:5432/$DB_NAME?sslmode=require' },
    HOST: '127.0.0.1',
    ADDR: '0.0.0.0',
    ASPNETCORE_URLS: 'http://+:80;https://0.0.0.0:443',
    LISTEN_ADDR: '127.0.0.1:8080',
    TRUSTED_PROXIES: '127.0.0.1',
    AUTH_TRUST_HOST: '1',
    GHOST: 'casper',
    TZ: 'Europe/Berlin',
    AT: '12:30',
    SETTINGS: 'shop.settings',
    APP_VERSION: '1.2.3.4',
    STATIC_URL: '/static/',
    DATABASE: 'db/shop.sqlite3',
    SQLITE_URL: 'file:data/shop.db',
    MAIL_FROM_ADDRESS: 'Shop <hello@example.com>',
  }),
)('an environment may inherit %s=%j', (name, value) => expect(refusalOf({ env: { [name]: value } })).toBe(''));

it('a password from a secret does not excuse an inherited server', () =>
  expect(refusalOf({ env: { DSN: { expand: 'postgres://ann:$PASSWORD@db/live' } } })).toContain('inherits DSN'));

it("an environment may inherit a path in its image's own file system", () =>
  expect(refusalOf({ image: 'example.com/shop:1', env: { DATABASE_URL: 'sqlite:////data/shop.db' } })).toBe(''));

it("an image's build argument counts, because a page may have the address compiled in", () => {
  const args = { VITE_API_URL: 'https://api.example.com' };
  const image = { dockerfile: 'Dockerfile', args };
  expect(refusalOf({ image })).toContain('`image: {args: {VITE_API_URL: VALUE}}`');
  expect(refusalOf({ image }, { image: { args } })).toBe('');
});

it.each(['redis://other', 'redis://live', null])('an environment may set an address to %s', (value) => {
  expect(refusalOf({ env: { QUEUE: 'redis://live' } }, { env: { QUEUE: value } })).toBe('');
});

it("a process inherits its own address, whatever the environment's `env` says", () => {
  const processes = { worker: { run: 'work', env: { QUEUE: 'redis://live' } } };
  const env = { QUEUE: 'redis://other' };
  expect(refusalOf({ processes }, { env })).toContain('inherits processes.worker.env.QUEUE,');
  expect(refusalOf({ processes }, { processes: { worker: { env } } })).toBe('');
  expect(refusalOf({ processes }, { processes: { worker: null } })).toBe('');
});

it('a command counts if it names a database, and not for another URL', () => {
  const worker = 'work --queue redis://live:6379';
  expect(refusalOf({ processes: { worker } })).toContain('inherits processes.worker.run,');
  expect(refusalOf({ processes: { worker } }, { processes: { worker } })).toBe('');
  expect(refusalOf({ releaseCommand: 'migrate postgres://ann@db/live' })).toContain('inherits releaseCommand,');
  expect(refusalOf({ releaseCommand: ['sh', '-c', 'migrate postgres://ann@$DB_HOST/$DB_NAME'] })).toBe('');
  expect(refusalOf({ run: 'app --bind http://127.0.0.1:8000' })).toBe('');
});

it('the fields that a refusal names end it', () => {
  const fields = {
    env: { DB_HOST: 'db', QUEUE: 'redis://live' },
    processes: { worker: { run: 'work redis://live', env: { API_URL: 'https://example.com' } } },
    schedule: { bill: { at: '@daily', run: 'bill mysql://db/live' } },
  };
  const [, line] = /set `(.*?)`/.exec(refusalOf(fields)) ?? [];
  expect(refusalOf(fields, parse(`{${line}}`))).toBe('');
});
