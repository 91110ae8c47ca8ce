import { expect, it } from 'vitest';
import { parseVariants } from '../../project/manifest/manifest.ts';
import { refuseOnAnyCluster } from './any-cluster.ts';

function codesOf(fields: object): string[] {
  const [{ manifest }] = parseVariants(JSON.stringify({ name: 'shop', run: 'node a.js', ...fields }));
  return refuseOnAnyCluster({ v: 2, version: '1', ...manifest }).map(({ code }) => code);
}

const on = (web: unknown, worker: unknown): object => ({
  processes: { web: { hosts: web }, worker: { run: 'node b.js', hosts: worker } },
});
const workerOn = (hosts: unknown): object => ({ processes: { worker: { run: 'node b.js', hosts } } });
const database = { database: 'postgres' };

it.each<[string, object, string]>([
  ['a database on two hosts', { ...database, hosts: ['n1', 'n2'] }, 'database'],
  ['Redis on two hosts', { redis: true, hosts: ['n1', 'n2'] }, 'database'],
  ['a database with processes on two hosts', { ...database, ...on(['n1'], ['n2']) }, 'no-hosts'],
  ['a process outside the named hosts', { hosts: ['n1'], ...workerOn(['n2']) }, 'no-hosts'],
  [
    'a process with another role than its service',
    { hosts: { role: 'voter' }, ...workerOn({ role: 'worker' }) },
    'no-hosts',
  ],
  ['a process with another label than its service', { hosts: 'tier=a', ...workerOn('tier=b') }, 'no-hosts'],
  ['a private name without `access`', { domain: 'wiki.internal' }, 'domain'],
])('every cluster refuses %s', (_, fields, code) => {
  expect(codesOf(fields)).toEqual([code]);
});

it.each<[string, object]>([
  ['a database without `hosts`', database],
  ['a database on one host', { ...database, hosts: ['n2'] }],
  ['a database on a role', { ...database, hosts: { role: 'worker' } }],
  ['a database on a name or a role', { ...database, hosts: ['n1', { role: 'voter' }] }],
  ['a database with a process that names two hosts', { ...database, ...workerOn(['n1', 'n2']) }],
  ['a database with processes on two labels', { ...database, ...on('a=1', 'b=1') }],
  ['data on two hosts', { data: ['uploads'], hosts: ['n1', 'n2'] }],
  ['data with processes on two roles', { data: ['uploads'], ...on({ role: 'voter' }, { role: 'worker' }) }],
  ['processes on the roles of two named hosts', { hosts: ['n1', 'n2'], ...on({ role: 'voter' }, { role: 'worker' }) }],
  ['a named process within a label', { hosts: 'tier=a', ...workerOn(['n2']) }],
  [
    'a variable, a package and a password',
    { requires: ['A'], packages: ['git'], domain: 'a.internal', access: { password: 'P' } },
  ],
  ['a service that uses another', { uses: ['api'] }],
  ['a migration', { ...database, releaseCommand: 'node m.js', rehearse: true }],
  ['a quorum', { hosts: ['n1', 'n2'], port: 2379, quorum: { status: 'node s.js' } }],
  ['only a schedule', { run: undefined, schedule: { a: { at: '0 3 * * *', run: 'node a.js' } } }],
])('some cluster deploys %s', (_, fields) => {
  expect(codesOf(fields)).toEqual([]);
});
