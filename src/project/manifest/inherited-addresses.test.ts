import { expect, it } from 'vitest';
import { notesOnInherited } from './inherited-addresses.ts';
import { parseVariants } from './manifest.ts';

const notesOf = (fields: object, staging: object = { soak: '1s' }): string =>
  parseVariants(JSON.stringify({ name: 'shop', run: 'app', ...fields, environments: { staging } }))
    .flatMap(notesOnInherited)
    .join('\n');

it.each([
  ['DATABASE_URL', 'postgres://ann:hunter2@db/live'],
  ['PGHOST', 'db1'],
  ['DB_HOST', 'localhost'],
  ['DB_NAME', 'live'],
  ['CACHE', 'cache:6379'],
  ['KAFKA', '10.0.0.5,10.0.0.6'],
  ['PEER', '[fd00::1]:5432'],
  ['MAIL', 'smtp.example.com'],
  ['SQL', 'Server=db;Password=hunter2'],
  ['MYSQL', 'ann:hunter2@tcp(db:3306)/live'],
])('an environment that inherits %s=%s gets a note without the value', (name, value) => {
  for (const written of [value, { expand: value }]) {
    const notes = notesOf({ env: { [name]: written } });
    expect(notes).toContain(`shop-staging inherits ${name}, which looks like an address`);
    expect(notes).not.toContain(value);
  }
});

it('an environment inherits other variables without a note', () => {
  const own = { DATABASE_URL: { expand: 'sqlite://$STATE_DIRECTORY/db' }, HOST: '127.0.0.1', ADDR: '0.0.0.0' };
  const env = {
    ...own,
    TZ: 'Europe/Berlin',
    AT: '12:30',
    SETTINGS: 'shop.settings',
    V: '1.2.3',
    STATIC_URL: '/static/',
  };
  expect(notesOf({ env })).toBe('');
});

it.each(['redis://other', 'redis://live', null])('an environment that sets an address to %s gets no note', (value) => {
  expect(notesOf({ env: { QUEUE: 'redis://live' } }, { env: { QUEUE: value } })).toBe('');
});

it("a process inherits its own address, whatever the environment's `env` says", () => {
  const processes = { worker: { run: 'work', env: { QUEUE: 'redis://live' } } };
  const env = { QUEUE: 'redis://other' };
  expect(notesOf({ processes }, { env })).toContain('inherits processes.worker.env.QUEUE,');
  expect(notesOf({ processes }, { processes: { worker: { env } } })).toBe('');
});
