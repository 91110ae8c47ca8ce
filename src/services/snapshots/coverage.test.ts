import { expect, it } from 'vitest';
import { postgres, redis } from '../databases.ts';
import { type CoverageInput, coverageOf } from './coverage.ts';

const coverage = (input: Partial<CoverageInput>) => coverageOf({ spec: {}, engines: [], names: [], ...input });

it.each<[string, Partial<CoverageInput>]>([
  ['package php8.2-mysql', { spec: { packages: ['php-fpm', 'php8.2-mysql'] }, engines: [postgres] }],
  ['package postgresql-client', { spec: { packages: ['postgresql-client'] } }],
  ['variable WORDPRESS_DB_PASSWORD', { names: ['WORDPRESS_DB_PASSWORD', 'SMTP_PASSWORD'] }],
  ['variable DATABASE_URL', { names: ['DATABASE_URL'] }],
  ['variable PGHOST', { names: ['PGHOST'] }],
  ['variable database__connection__host', { names: ['database__connection__host'] }],
  ['variable MONGODB_URI', { names: ['MONGODB_URI'], engines: [postgres] }],
  ['variable DB_CONNECTION', { spec: { env: { DB_CONNECTION: 'mysql' } } }],
  ['variable STORE', { spec: { env: { STORE: 'postgres://app:pw@db.example.com/app' } }, engines: [postgres] }],
])('the %s suggests a database outside the snapshot', (sign, input) => {
  expect(coverage(input).warning).toContain(`(${sign})`);
});

it.each<Partial<CoverageInput>>([
  { spec: { packages: ['sqlite3'], env: { DATABASE_URL: 'file:db/app' } }, names: ['APP_URL', 'TMDB_URL'] },
  { spec: { packages: ['postgresql', 'libpq5', 'redis-server'] }, engines: [postgres, redis] },
  { spec: { env: { DB_CONNECTION: 'pgsql' }, expand: { DB_URL: '$DATABASE_URL' } }, engines: [postgres] },
])("a service's own databases raise no warning about its snapshots: $spec", (input) => {
  expect(coverage(input).warning).toBeUndefined();
});

it('a snapshot with a dump command names its parts, and warns that a restore does not load the dump', () => {
  const spec = {
    data: ['uploads'],
    packages: ['mariadb-server'],
    snapshots: { dump: ['x'], exclude: ['uploads/tmp'] },
  };
  expect(coverage({ spec, engines: [redis], sqliteFiles: 2 })).toEqual({
    holds: [
      'the state directory with uploads (without uploads/tmp)',
      'its Redis',
      '2 SQLite files',
      'the files of `snapshots.dump`',
      'release, secrets and settings',
    ],
    warning: expect.stringContaining('does not load that dump'),
  });
});

it('data in an overlay is named beside a database outside the snapshot', () => {
  expect(coverage({ inOverlays: ['/app'], names: ['PGHOST'] }).warning).toMatch(/written in \/app.*variable PGHOST/);
});
